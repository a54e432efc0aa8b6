package cli

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

var defaultPorts = map[string]string{"http": "80", "https": "443"}

// splitEndpoints splits a list of URLs, in which a host alone means http://host. It removes a user
// and password from each URL: requests carry the API key instead, and messages print endpoints.
func splitEndpoints(list string) []string {
	var urls []string
	for e := range strings.SplitSeq(list, ",") {
		if e = strings.TrimSpace(e); e == "" {
			continue
		}
		if !strings.Contains(e, "://") {
			e = "http://" + e
		}
		urls = append(urls, withoutLogin(e))
	}
	return urls
}

// normalEndpoint returns the form in which endpoints are compared. It has the scheme and the host in lower case, no
// default port, and no slash at its end.
func normalEndpoint(endpoint string) string {
	u, err := url.Parse(endpoint)
	if err != nil {
		return endpoint
	}
	u.Host = strings.TrimSuffix(strings.ToLower(u.Host), ":"+defaultPorts[u.Scheme])
	return strings.TrimRight(u.String(), "/")
}

// HasEndpoints reports whether each URL in a list is an endpoint of the context, which may have further ones.
func (c Context) HasEndpoints(list string) bool {
	var own []string
	for _, endpoint := range splitEndpoints(strings.Join(c.Endpoints, ",")) {
		own = append(own, normalEndpoint(endpoint))
	}
	isForeign := func(endpoint string) bool { return !slices.Contains(own, normalEndpoint(endpoint)) }
	return !slices.ContainsFunc(splitEndpoints(list), isForeign)
}

// hostsOf returns the hosts in a list of URLs. All loopback addresses count as localhost.
func hostsOf(list string) []string {
	var hosts []string
	for _, endpoint := range splitEndpoints(list) {
		u, err := url.Parse(endpoint)
		if err != nil {
			continue
		}
		host := strings.TrimSuffix(strings.ToLower(u.Hostname()), ".")
		if address, err := netip.ParseAddr(host); err == nil && address.IsLoopback() {
			host = "localhost"
		}
		hosts = append(hosts, host)
	}
	return hosts
}

// sharesHost reports whether the context has one of the hosts in a list of URLs, perhaps with another scheme or port.
func (c Context) sharesHost(list string) bool {
	own := hostsOf(strings.Join(c.Endpoints, ","))
	return slices.ContainsFunc(hostsOf(list), func(host string) bool { return slices.Contains(own, host) })
}

// explainUnused says why no context is used for a list of URLs, and which one the user may have meant. chosen is the
// context that was ignored, or "". The result is empty if there is nothing to say.
func (f *Contexts) explainUnused(chosen, list string) string {
	var parts []string
	if chosen != "" {
		parts = append(parts, fmt.Sprintf("the context %s was ignored, because it is for %s", Cell(chosen), f.shownEndpoints(chosen)))
	}
	names := slices.Sorted(maps.Keys(f.Contexts))
	meant := slices.IndexFunc(names, func(name string) bool { return f.Contexts[name].HasEndpoints(list) })
	if meant < 0 && !f.Contexts[chosen].sharesHost(list) {
		meant = slices.IndexFunc(names, func(name string) bool { return f.Contexts[name].sharesHost(list) })
	}
	suggested := chosen
	if meant >= 0 {
		suggested = names[meant]
		parts = append(parts, fmt.Sprintf("the context %s is for %s", Cell(suggested), f.shownEndpoints(suggested)))
	}
	if suggested == "" {
		return ""
	}
	return fmt.Sprintf("%s: if you mean that cluster, use `--context %s` instead of an endpoint", strings.Join(parts, "; "), Cell(suggested))
}

func (f *Contexts) shownEndpoints(name string) string {
	return shownEndpoints(cmp.Or(strings.Join(f.Contexts[name].Endpoints, ","), DefaultEndpoint))
}

// shownEndpoints returns a list of URLs as messages print it.
func shownEndpoints(list string) string { return Printable(strings.Join(splitEndpoints(list), ",")) }
