package main

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"

	"ecs/proto/api"
)

const defaultEndpoint = "http://127.0.0.1:8448"

// access returns the service's URLs and the caller's credentials from flags,
// environment and context. roots is nil if the system's authorities are used.
func (a *app) access() (urls []string, key, secret string, roots *x509.CertPool, err error) {
	if err := a.useContext(); err != nil {
		return nil, "", "", nil, err
	}
	if key, secret = a.given(a.key, "ECS_KEY", ""), a.given(a.secret, "ECS_SECRET", ""); key == "" && secret == "" {
		key, secret = a.context.Key, a.context.Secret
	}
	if key == "" || secret == "" {
		return nil, "", "", nil, usage("an API key and its secret are required: choose a cluster with `ecsctl context use NAME`, set ECS_KEY and ECS_SECRET, or use --api-key and --api-secret (`ecsctl dev status` prints those of a dev cluster on this machine)")
	}
	if file := a.given(a.ca, "ECS_CA_CERT", a.context.CACert); file != "" {
		if roots, err = rootsIn(file); err != nil {
			return nil, "", "", nil, err
		}
	}
	if len(a.context.Endpoints) > 0 && a.given(a.endpoint, "ECS_ENDPOINT", "") == "" {
		return a.context.Endpoints, key, secret, roots, nil
	}
	return a.endpoints(), key, secret, roots, nil
}

// client returns a client that is configured with flags and environment.
func (a *app) client() (*api.Client, error) {
	urls, key, secret, roots, err := a.access()
	if err != nil {
		return nil, err
	}
	var options []api.Option
	if roots != nil {
		options = append(options, api.WithRoots(roots))
	}
	c, err := api.New(urls, key, secret, options...)
	if err != nil {
		return nil, usage("%w", err)
	}
	return c, nil
}

// pick returns the flag's value, else the environment variable's, else the default.
func (a *app) pick(flag, name, otherwise string) string {
	if flag != "" {
		return flag
	}
	if value := a.env(name); value != "" {
		return value
	}
	return otherwise
}

// given is like pick, but if --context has chosen the cluster, variables do not count: they may
// belong to another one.
func (a *app) given(flag, name, otherwise string) string {
	if a.chosen {
		return cmp.Or(flag, otherwise)
	}
	return a.pick(flag, name, otherwise)
}

// endpoints returns the URLs of the control nodes.
func (a *app) endpoints() []string {
	return endpoints(a.pick(a.endpoint, "ECS_ENDPOINT", defaultEndpoint))
}

// sealed returns an error for endpoints to which secrets would be sent without
// encryption.
func sealed(urls []string) error {
	for _, text := range urls {
		u, err := url.Parse(text)
		if err != nil {
			return usage("endpoint %q: %w", text, err)
		}
		ip := net.ParseIP(u.Hostname())
		if u.Scheme != "https" && u.Hostname() != "localhost" && (ip == nil || !ip.IsLoopback()) {
			return usage("%s: a join token must not be sent over a network without encryption: use an https:// endpoint", text)
		}
	}
	return nil
}

// rootsIn reads the authorities for the service's certificate.
func rootsIn(file string) (*x509.CertPool, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read the service's authority: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no PEM certificate", file)
	}
	return roots, nil
}

// endpoints splits a list of URLs; a host alone is taken for http://host. A user and
// password in a URL are removed: requests carry the API key instead, and messages name endpoints.
func endpoints(list string) []string {
	var urls []string
	for _, e := range strings.Split(list, ",") {
		e = strings.TrimSpace(e)
		if e == "" {
			continue
		}
		if !strings.Contains(e, "://") {
			e = "http://" + e
		}
		urls = append(urls, withoutLogin(e))
	}
	return urls
}
