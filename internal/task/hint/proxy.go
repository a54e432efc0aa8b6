package hint

import (
	"fmt"
	"slices"
	"strings"

	"ecs/internal/task"
)

// proxyVariables are the variables, in lower case, with which common programs send HTTPS requests through a proxy.
// Several programs of Node.js use http_proxy for HTTPS too.
var proxyVariables = []string{
	"https_proxy", "all_proxy", "http_proxy", "grpc_proxy", "pip_proxy", "npm_config_https_proxy", "npm_config_proxy",
}

// ForProxy returns a warning if a task's variables name a proxy for hosts that are to get added headers, and otherwise
// "". The agent cannot add a header to a request inside a proxy's tunnel.
func ForProxy(s *task.Spec) string {
	hosts := s.HeaderHosts()
	if len(hosts) == 0 {
		return ""
	}
	names := slices.Clone(s.SecretEnvNames)
	for _, use := range s.StoredSecrets {
		names = append(names, use.Variable)
	}
	for _, variable := range s.Env {
		name, value, _ := strings.Cut(variable, "=")
		if strings.EqualFold(name, "no_proxy") {
			hosts = slices.DeleteFunc(hosts, func(host string) bool { return bypassesProxy(host, value) })
		} else if value != "" {
			names = append(names, name)
		}
	}
	i := slices.IndexFunc(names, func(name string) bool { return slices.Contains(proxyVariables, strings.ToLower(name)) })
	if i < 0 || len(hosts) == 0 {
		return ""
	}
	list := strings.Join(hosts[:min(len(hosts), maxNamed)], ",")
	return fmt.Sprintf("requests to %s that follow %s through a proxy do not get their secret header; "+
		"leave out the proxy, or add these hosts to the variable NO_PROXY", list, names[i])
}

// bypassesProxy reports whether a value of NO_PROXY covers a host. An entry covers a domain with its subdomains.
func bypassesProxy(host, noProxy string) bool {
	for entry := range strings.SplitSeq(strings.ToLower(noProxy), ",") {
		entry = strings.TrimSuffix(strings.TrimSpace(entry), ":443")
		if entry == "*" || strings.HasSuffix("."+host, "."+strings.TrimLeft(entry, "*.")) {
			return true
		}
	}
	return false
}
