package cli

import (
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

// hasEndpoints reports whether each URL in a list is an endpoint of the context, which may have further ones.
func (c Context) hasEndpoints(list string) bool {
	var own []string
	for _, endpoint := range splitEndpoints(strings.Join(c.Endpoints, ",")) {
		own = append(own, normalEndpoint(endpoint))
	}
	isForeign := func(endpoint string) bool { return !slices.Contains(own, normalEndpoint(endpoint)) }
	return !slices.ContainsFunc(splitEndpoints(list), isForeign)
}
