package hint

import (
	"fmt"
	"slices"
	"strings"

	"ecs/internal/task"
)

// generalProxies are the variables, in lower case, with which most programs send HTTPS requests through a proxy.
var generalProxies = []string{"https_proxy", "all_proxy"}

// specialProxies are those that only some programs follow. Several programs of Node.js use http_proxy for HTTPS too.
var specialProxies = []string{"http_proxy", "grpc_proxy", "pip_proxy", "npm_config_https_proxy", "npm_config_proxy"}

// unknownValue stands for the value of a secret. It counts as a proxy, and as a NO_PROXY that covers every host.
const unknownValue = "*"

// CheckProxy refuses a task whose programs would ask a proxy for the hosts that are to get added headers. The agent
// cannot add a header to a request inside a proxy's tunnel. secretEnv has the task's secret variables as NAME=value.
func CheckProxy(s *task.Spec, secretEnv []string) error {
	message := hiddenByProxy(s, secretEnv, generalProxies)
	if message == "" {
		return nil
	}
	return &task.Error{Code: task.CodeInvalidTask, Message: message}
}

// ForProxy returns a warning if some of a task's programs may ask a proxy for such hosts, and otherwise "".
func ForProxy(s *task.Spec) string {
	var secretEnv []string
	for _, name := range s.SecretEnvNames {
		secretEnv = append(secretEnv, name+"="+unknownValue)
	}
	return hiddenByProxy(s, secretEnv, slices.Concat(generalProxies, specialProxies))
}

// hiddenByProxy says which hosts lose their headers because of one of the given variables, or returns "".
func hiddenByProxy(s *task.Spec, secretEnv, proxies []string) string {
	hosts := s.HeaderHosts()
	if len(hosts) == 0 {
		return ""
	}
	env := slices.Concat(s.Env, secretEnv)
	for _, use := range s.StoredSecrets {
		env = append(env, use.Variable+"="+unknownValue)
	}
	proxy := ""
	for _, variable := range env {
		name, _, _ := strings.Cut(variable, "=")
		switch lower := strings.ToLower(name); {
		case lower == "no_proxy":
			exceptions := valueOf(env, name)
			hosts = slices.DeleteFunc(hosts, func(host string) bool { return bypassesProxy(host, exceptions) })
		case proxy == "" && slices.Contains(proxies, lower) && valueOf(env, name) != "":
			proxy = name
		}
	}
	if proxy == "" || len(hosts) == 0 {
		return ""
	}
	list := strings.Join(hosts[:min(len(hosts), maxNamed)], ",")
	return fmt.Sprintf("requests to %s that follow %s through a proxy do not get their secret header; "+
		"leave out the proxy or the secret, or add these hosts to the variable NO_PROXY, as in NO_PROXY=%[1]s", list, proxy)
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
