package registry

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

const maxRedirects = 10

var (
	errPlain = errors.New("the registry refers to a server without TLS, and is not one of the insecure registries")
	// errRedirected hides how the other server has failed, because a task's own registry can redirect to any address.
	errRedirected = errors.New("the server to which it redirects has not sent a part of the image")
)

// server sends the requests of one Repository to one Endpoint.
type server struct {
	Endpoint
	client  *Client
	target  *Target
	account *account
	// slow means that this server is a mirror that has not responded in time.
	slow atomic.Bool
}

// route is a way to connect to a server.
type route int

const (
	unknownRoute route = iota
	verifiedTLS
	unverifiedTLS
	plainHTTP
)

// request is a request to the registry API.
type request struct {
	method string
	// path follows the root of the API, and begins with a slash.
	path   string
	header http.Header
	// isBlob allows redirects to servers without TLS. The digest of a blob shows whether it was changed on the way.
	isBlob bool
	// tokenWithin, if it is not 0, is the maximum age of a token that is reused for the request.
	tokenWithin time.Duration
}

// rootRequest asks for the root of the API.
var rootRequest = request{method: http.MethodGet, path: "/"}

// exchange sends a request with an Authorization header, which may be empty. It returns a response of any status. If
// the server is insecure, exchange finds out whether it speaks TLS.
func (s *server) exchange(ctx context.Context, q request, authorization string) (*http.Response, error) {
	state := s.account.read()
	if time.Now().Before(state.notBefore) {
		return nil, state.throttled
	}
	if state.route != unknownRoute {
		resp, err := s.exchangeOver(ctx, state.route, q, authorization)
		if err != nil && ctx.Err() == nil {
			s.account.update(func(a *accountState) { a.route = unknownRoute })
		}
		return resp, err
	}

	via := verifiedTLS
	if s.Plain {
		via = plainHTTP
	} else if s.Insecure {
		via = unverifiedTLS
	}
	resp, err := s.exchangeOver(ctx, via, q, authorization)
	if via == verifiedTLS && mayBeAboutTLS(err) && s.InsecureByAddress != nil && s.InsecureByAddress(ctx) {
		via = unverifiedTLS
		resp, err = s.exchangeOver(ctx, via, q, authorization)
	}
	if via == unverifiedTLS && mayBeAboutTLS(err) {
		withTLS := err
		via = plainHTTP
		resp, err = s.exchangeOver(ctx, via, q, authorization)
		// A port that speaks TLS responds to a plain request with status 400.
		if err == nil && resp.StatusCode == http.StatusBadRequest && !errors.Is(withTLS, http.ErrSchemeMismatch) {
			resp.Body.Close()
			return nil, withTLS
		}
	}
	if err == nil {
		s.account.update(func(a *accountState) { a.route = via })
	}
	return resp, err
}

// mayBeAboutTLS reports whether a request has failed in a way that a less secure route could avoid.
func mayBeAboutTLS(err error) bool {
	if err == nil || errors.As(err, new(*net.DNSError)) {
		return false
	}
	return !errors.Is(err, errRedirected) && !errors.Is(err, errNoResponse) && !errors.Is(err, context.Canceled)
}

func (s *server) exchangeOver(ctx context.Context, via route, q request, authorization string) (*http.Response, error) {
	at := url.URL{Scheme: "https", Host: s.Host, Path: cmp.Or(s.Path, "/v2") + q.path}
	if via == plainHTTP {
		at.Scheme = "http"
	}
	if s.Namespace != "" {
		at.RawQuery = "ns=" + url.QueryEscape(s.Namespace)
	}
	req, err := http.NewRequestWithContext(ctx, q.method, at.String(), nil)
	if err != nil {
		return nil, err
	}
	maps.Copy(req.Header, s.Header)
	maps.Copy(req.Header, q.header)
	if authorization != "" {
		req.Header.Set("Authorization", authorization)
	}
	resp, err := s.follow(req, via, q.isBlob)
	if err == nil && resp.StatusCode == http.StatusUnauthorized && !sameServer(resp.Request.URL, s.Host) {
		return s.repeatWithToken(ctx, resp, via, q.isBlob)
	}
	return resp, err
}

// repeatWithToken handles a redirect to another registry that wants a token, as when a vendor's own domain leads to
// Docker Hub. That registry gets only an anonymous token. If no token can be obtained, repeatWithToken returns the
// original response, refused.
func (s *server) repeatWithToken(ctx context.Context, refused *http.Response, via route, isBlob bool) (
	*http.Response, error) {
	asked, req := parseChallenge(refused.Header), refused.Request
	if !asked.bearer {
		return refused, nil
	}
	// No path of a repository contains a space, so this key is not mistaken for one.
	key := req.URL.Host + " " + asked.scope
	t := s.account.repository(key).token
	if time.Now().After(t.expires) {
		var err error
		t, err = s.requestToken(ctx, via, asked, Credentials{})
		if err != nil {
			return refused, nil
		}
		s.account.updateRepository(key, func(r *repositoryState) { r.token = t })
	}
	discard(refused)
	req = req.Clone(ctx)
	req.Header.Set("Authorization", t.header)
	resp, err := s.follow(req, via, isBlob)
	if err != nil {
		return nil, errRedirected
	}
	return resp, nil
}

// sameServer reports whether a URL leads to host. A port that is the default of the URL's scheme may be left out.
func sameServer(at *url.URL, host string) bool {
	port := ":443"
	if at.Scheme == "http" {
		port = ":80"
	}
	return strings.EqualFold(strings.TrimSuffix(at.Host, port), strings.TrimSuffix(host, port))
}

// follow sends a request, and follows redirects. Only the request's own host gets credentials.
func (s *server) follow(req *http.Request, via route, isBlob bool) (*http.Response, error) {
	req.Header.Set("User-Agent", "ecs")
	redirected := false
	client := http.Client{Transport: guard{server: s, via: via, isBlob: isBlob}}
	client.CheckRedirect = func(next *http.Request, earlier []*http.Request) error {
		redirected = !sameServer(next.URL, req.URL.Host)
		lostTLS := next.URL.Scheme != "https" && req.URL.Scheme == "https"
		// Go would pass these headers to another port or to a subdomain.
		if redirected || lostTLS {
			next.Header.Del("Authorization")
			for name := range s.Header {
				next.Header.Del(name)
			}
		}
		next.Header.Del("Referer")
		if len(earlier) >= maxRedirects {
			return http.ErrUseLastResponse
		}
		return nil
	}
	resp, err := client.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err // The URL is left out, because it may contain a signature.
	}
	if err != nil && redirected && req.Context().Err() == nil && !errors.Is(err, errPlain) {
		s.client.cfg.Log.Info("a redirected request has failed", "image", s.target.Name, "err", Clean(err.Error()))
		return nil, errRedirected
	}
	return resp, err
}

// guard is the http.RoundTripper of a server. It refuses unsafe requests, and records which hosts have a private
// address and which respond like a registry.
type guard struct {
	server *server
	via    route
	isBlob bool
}

// RoundTrip implements http.RoundTripper.
func (g guard) RoundTrip(req *http.Request) (*http.Response, error) {
	needsTLS := g.via == verifiedTLS && (!g.isBlob || req.Header.Get("Authorization") != "")
	if needsTLS && req.URL.Scheme != "https" {
		return nil, errPlain
	}
	// The dialer checks too, but behind a proxy it sees only the proxy's address.
	if err := refuseReserved(req.URL.Hostname()); err != nil {
		return nil, err
	}
	client, host := g.server.client, req.URL.Host
	trace := &httptrace.ClientTrace{ConnectStart: func(_, address string) {
		if ip, _, _ := net.SplitHostPort(address); isPrivate(ip) {
			client.private.Add(host, struct{}{})
		}
	}}
	unverified := g.via != verifiedTLS && (g.server.Insecure || !g.server.Plain)
	traced := req.WithContext(httptrace.WithClientTrace(req.Context(), trace))
	resp, err := roundTrip(client.transport(g.server.Endpoint, unverified), traced)
	if err == nil && isFromRegistry(resp.Header) {
		client.registries.Add(host, struct{}{})
	}
	return resp, err
}

// isFromRegistry reports whether a response has a header that only registries send.
func isFromRegistry(header http.Header) bool {
	if header.Get("Docker-Distribution-Api-Version") != "" || header.Get("Docker-Content-Digest") != "" {
		return true
	}
	c := parseChallenge(header)
	return c.bearer && (c.service != "" || strings.HasPrefix(c.scope, "repository:"))
}

// isRegistry reports whether the server is known to be a registry, from its earlier responses or from Config.Known.
func (s *server) isRegistry() bool {
	return s.client.registries.Contains(s.Host) || s.client.cfg.Known(s.target.Registry)
}

// hidden reports whether the caller must not learn how the server responds. Otherwise a task could find out which
// ports are open in the cluster's network.
func (s *server) hidden() bool { return s.client.private.Contains(s.Host) && !s.isRegistry() }

// recognize finds out whether a server with an untrusted certificate is a registry, so that the caller may be told
// about the certificate. The request has no credentials, and its response decides nothing but the message.
func (s *server) recognize(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, connectWithin)
	defer cancel()
	resp, err := s.exchangeOver(ctx, unverifiedTLS, rootRequest, "")
	if err == nil {
		resp.Body.Close()
	}
}
