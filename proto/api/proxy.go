package api

import (
	"net/http"

	"ecs/internal/lazy"
)

// serverName matches the product at the beginning of a Server header, as far as it is safe to print.
var serverName = lazy.Regexp(`^[\w./-]{1,40}`)

// explainBare explains an error that has no problem document, which usually comes from a proxy. It returns "" if it knows no cause.
func explainBare(resp *http.Response) string {
	if resp.Header.Get(HeaderCID) != "" {
		return "" // the answer of a control node, for example to HEAD
	}
	name, remedy := serverName().FindString(resp.Header.Get("Server")), proxyRemedy(resp.StatusCode)
	switch {
	case name == "" && resp.StatusCode == http.StatusBadRequest && resp.Proto == "HTTP/1.0": // how Go's server with TLS answers plain HTTP
		return "the server expects TLS; begin the endpoint with https://"
	case name != "" && remedy == "":
		return "a proxy or another server (" + name + ") has responded instead of the cluster; check the endpoint and that server's log"
	case name != "":
		return "a proxy (" + name + ") has responded instead of the cluster; " + remedy
	case remedy != "" && resp.StatusCode != http.StatusRequestHeaderFieldsTooLarge: // a control node sends a bare 431 too
		return "a proxy has responded instead of the cluster; " + remedy
	}
	return ""
}

func proxyRemedy(status int) string {
	switch status {
	case http.StatusRequestEntityTooLarge:
		return "raise its limit on the size of bodies (nginx: client_max_body_size 0)"
	case http.StatusLengthRequired:
		return "it must accept chunked bodies, which have no Content-Length"
	case http.StatusRequestURITooLong, http.StatusRequestHeaderFieldsTooLarge:
		return "raise its limit on the size of URLs and headers (nginx: large_client_header_buffers)"
	case http.StatusRequestTimeout:
		return "raise its timeout for requests (nginx: client_body_timeout)"
	case http.StatusBadGateway, http.StatusServiceUnavailable:
		return "check that the control nodes run, and that it reaches them and trusts their certificates"
	case http.StatusGatewayTimeout:
		return "check that it reaches the control nodes, and raise its timeout for responses (nginx: proxy_read_timeout)"
	}
	return ""
}
