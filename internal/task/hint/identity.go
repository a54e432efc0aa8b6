package hint

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"ecs/internal/hostlist"
	"ecs/internal/task"
)

// Warnings returns the reasons why a task may not do what was meant, even if it succeeds.
func Warnings(s *task.Spec) []string {
	all := []string{ForProxy(s)}
	for _, id := range s.Identities {
		all = append(all, forTokenService(s, id))
	}
	return slices.DeleteFunc(all, func(warning string) bool { return warning == "" })
}

// forTokenService returns a warning if a task cannot reach the service at which a cloud's libraries exchange its
// token, and otherwise "". It is no reason for a refusal, because a program may only want to read the token.
func forTokenService(s *task.Spec, id task.Identity) string {
	if s.Network == task.NetworkEgress {
		return ""
	}
	var host string
	switch {
	case id.IsCloud(task.IdentityGoogle):
		host = unreachableHost(s, id.TokenURL)
	case id.IsCloud(task.IdentityAWS):
		host = unreachableAWSHost(s)
	}
	if host == "" {
		return ""
	}
	return fmt.Sprintf("the identity %s needs the token service %s, which the task cannot reach; allow it, and the "+
		"services that the program calls, with allow_hosts (--allow-host)", id.Name, host)
}

// unreachableAWSHost returns AWS's token service, unless the task may reach it.
func unreachableAWSHost(s *task.Spec) string {
	if endpoint := cmp.Or(valueOf(s.Env, "AWS_ENDPOINT_URL_STS"), valueOf(s.Env, "AWS_ENDPOINT_URL")); endpoint != "" {
		return unreachableHost(s, endpoint)
	}
	// The service has a host in each region, and the region may come from the image or the program.
	isService := func(entry string) bool {
		host, _, _ := strings.Cut(entry, ":")
		isAWSWildcard := strings.HasPrefix(host, "*.") && strings.Contains(host, ".amazonaws.com")
		return host == hostlist.Everything || isAWSWildcard || strings.HasPrefix(host, "sts")
	}
	if slices.ContainsFunc(s.AllowHosts, isService) {
		return ""
	}
	return "sts." + cmp.Or(valueOf(s.Env, "AWS_REGION"), "REGION") + ".amazonaws.com"
}

// unreachableHost returns the host of a URL, unless the task's allowlist has it.
func unreachableHost(s *task.Spec, service string) string {
	u, err := url.Parse(service)
	if err != nil {
		return ""
	}
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	if err != nil {
		port = map[string]uint64{"http": 80, "https": 443}[u.Scheme]
	}
	list := hostlist.Stored(s.AllowHosts)
	allowed := list.AllowsName(strings.ToLower(u.Hostname()), uint16(port))
	if address, err := netip.ParseAddr(u.Hostname()); err == nil {
		allowed = list.AllowsAddress(netip.AddrPortFrom(address, uint16(port)))
	}
	if allowed {
		return ""
	}
	return u.Host
}

// valueOf returns the last value of a variable in a list of KEY=value, or "".
func valueOf(env []string, name string) string {
	for _, variable := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(variable, name+"="); ok {
			return value
		}
	}
	return ""
}
