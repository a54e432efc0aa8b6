// Package registry reads images from container registries.
//
// It accepts what Docker Engine accepts, which includes many registries that deviate from the specification. It reuses
// tokens and connections, obeys Retry-After, and does not repeat a login that was refused.
//
// A task may name any server as its registry. This package therefore never connects to link-local addresses, and its
// errors do not reveal what runs at a private address.
package registry

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"net/url"

	lru "github.com/hashicorp/golang-lru/v2"
)

// DockerHub is the name of Docker Hub in image references. Its server is DockerHubHost.
const DockerHub, DockerHubHost = "docker.io", "registry-1.docker.io"

// These constants limit the number of entries in a Client's caches, because tasks choose the keys.
const (
	maxHosts      = 10_000
	maxAccounts   = 1_000
	maxTransports = 128
	maxManifests  = 256
)

// Config holds the settings of NewClient. Only Log is required.
type Config struct {
	Log *slog.Logger
	// Dial replaces the network in tests.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Known reports whether a name, such as "registry.example.com:5000", is known to be a registry although this
	// Client has had no response from it.
	Known func(registry string) bool
}

// cache is the part of lru.Cache that a Client uses. If the fields had the library's type, Go would compile its
// methods again for each field, in every package that can reach a Client.
type cache[K comparable, V any] interface {
	Add(key K, value V) (evicted bool)
	Contains(key K) bool
	Get(key K) (value V, ok bool)
	PeekOrAdd(key K, value V) (previous V, ok, evicted bool)
	Purge()
}

// Client keeps the connections and tokens that requests can reuse. It is safe for concurrent use.
type Client struct {
	cfg Config
	// private holds the hosts whose connections have gone to a loopback or private address.
	private cache[string, struct{}]
	// registries holds the hosts that have responded like a registry.
	registries cache[string, struct{}]
	transports cache[transportKey, *http.Transport]
	accounts   cache[accountKey, *account]
	// manifests caches manifests, because a registry would count a second request for one as another pull.
	manifests cache[manifestKey, []byte]
}

// NewClient returns a Client. It does no I/O.
func NewClient(cfg Config) *Client {
	if cfg.Dial == nil {
		cfg.Dial = dial
	}
	if cfg.Known == nil {
		cfg.Known = func(string) bool { return false }
	}
	c := &Client{cfg: cfg}
	// The constructors of the caches fail only for a size below 1.
	c.private, _ = lru.New[string, struct{}](maxHosts)
	c.registries, _ = lru.New[string, struct{}](maxHosts)
	c.accounts, _ = lru.New[accountKey, *account](maxAccounts)
	c.manifests, _ = lru.New[manifestKey, []byte](maxManifests)
	c.transports, _ = lru.NewWithEvict(maxTransports, func(_ transportKey, t *http.Transport) {
		t.CloseIdleConnections()
	})
	return c
}

// Close closes the idle connections. The Client can still be used.
func (c *Client) Close() { c.transports.Purge() }

// Endpoint says how to reach one server that has a registry's images: the registry itself, or a mirror.
type Endpoint struct {
	// Host is the server's name, with an optional port.
	Host string
	// Path is the root of the registry API on the server. The default is "/v2".
	Path string
	// Plain means that the server speaks HTTP without TLS.
	Plain bool
	// Insecure allows an invalid certificate, and HTTP without TLS if TLS fails.
	Insecure bool
	// InsecureByAddress is optional, and has the effect of Insecure if it returns true. It may be slow, so it is called
	// only after a secure connection has failed.
	InsecureByAddress func(context.Context) bool
	// Configured means that the operator has settings for this server, so its token service may have any address.
	Configured bool
	// Anonymous means that the credentials are not sent to this server, because they were issued for another one.
	Anonymous bool
	// NoTags means that the server is not trusted to say which image a tag points to.
	NoTags bool
	// Namespace is sent as the query parameter "ns", which tells a mirror the registry that is meant.
	Namespace string
	// Header is added to each request to the server.
	Header http.Header
	// TLS and Proxy are optional. They also apply to the server's token service and to redirects.
	TLS   *tls.Config
	Proxy func(*url.URL) (*url.URL, error)
	// CertsDir is the directory in which the operator can put certificates for the server. Only messages use it.
	CertsDir string
	// Version must change whenever the settings of the Endpoint change. Connections are reused only within a version.
	Version string
}

// Credentials are a login at a registry. The zero value means anonymous access.
type Credentials struct {
	Username, Password string
	// IdentityToken is an OAuth 2 refresh token, which some registries issue in place of a password.
	IdentityToken string
}

// Target says which image to read, where, and for whom.
type Target struct {
	// Name is the image's name as the user wrote it. Only messages use it.
	Name string
	// Registry and Path are the two parts of the repository's name, such as "docker.io" and "library/alpine".
	Registry, Path string
	// Reference is a tag or a digest.
	Reference string
	// Endpoints are tried in their order. The last one is the registry itself, and the others are mirrors.
	Endpoints   []Endpoint
	Credentials Credentials
	// Caller identifies the owner together with the Credentials. Tokens, refused logins and Retry-After delays are kept
	// separately for each Caller.
	Caller string
}

// Open returns the Repository of a Target. It does no I/O.
func (c *Client) Open(t Target) *Repository {
	r := &Repository{client: c, target: t}
	for _, e := range t.Endpoints {
		s := &server{client: c, Endpoint: e, target: &r.target}
		key := accountKey{caller: t.Caller, host: e.Host, version: e.Version}
		s.account = newAccount()
		if known, ok, _ := c.accounts.PeekOrAdd(key, s.account); ok {
			s.account = known
			c.accounts.Get(key) // This marks the account as recently used.
		}
		r.servers = append(r.servers, s)
	}
	return r
}
