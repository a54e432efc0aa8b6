package api

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"
)

// MaxIDToken is the maximum length of an ID token, in bytes.
const MaxIDToken = 32 << 10

// CredentialRequest trades an OpenID Connect ID token for a Credential.
type CredentialRequest struct {
	Token string `json:"token"`
	// Rule names the access rule to use. It is required if several rules match the token.
	Rule string `json:"rule,omitempty"`
}

// Credential is a short-lived API key and its secret. A person gets the same key at each login under one rule.
type Credential struct {
	Key       string    `json:"key"`
	Secret    string    `json:"secret"`
	ExpiresAt time.Time `json:"expires_at"`
	Person    string    `json:"person"`
	Rule      string    `json:"rule"`
	Team      string    `json:"team"`
	Role      string    `json:"role"`
}

// AccessTerms say whose ID tokens an access rule accepts, and what their holders get. A token must meet all
// conditions, and whole values are compared.
type AccessTerms struct {
	Issuer   string `json:"issuer"`
	Audience string `json:"audience"`
	Domain   string `json:"domain,omitempty"` // of the verified address
	// Claims has the value that each claim must be, or contain if it is a list. The claim email must also be verified.
	Claims map[string]string `json:"claims,omitempty"`
	// PersonClaim is the claim that names the person. By default it is email. If the conditions name a
	// repository, a project_path or a sub instead of an address, it is that claim.
	PersonClaim string   `json:"person_claim,omitempty"`
	Team        string   `json:"team"`
	Role        string   `json:"role"`
	Life        Duration `json:"life,omitzero"` // of a credential; zero: one hour
}

// AccessRule is a stored access rule.
type AccessRule struct {
	Name string `json:"name"`
	// Key is the id under which the rule is listed among the keys. Use it to set limits, and to revoke the rule.
	Key string `json:"key"`
	AccessTerms
	// ExpiresAt is the expiry of that key, after which nobody can log in under the rule. Zero means never.
	ExpiresAt time.Time `json:"expires_at,omitzero"`
	// Replaced is the key of the rule that the request has revoked. It is only in the answer of SetAccessRule.
	Replaced string `json:"replaced,omitempty"`
	// Withheld is the work that this revocation has stopped.
	Withheld WithheldWork `json:"withheld,omitzero"`
}

// Access says who may log in, and what those who did have left in the cluster.
type Access struct {
	Rules  []AccessRule  `json:"rules"`
	People []PersonWork  `json:"people"` // only those with unfinished work or schedules
	Blocks []PersonBlock `json:"blocks"`
}

// PersonWork is what a person has submitted under one rule, and what has not ended.
type PersonWork struct {
	Person    string   `json:"person"`
	Key       string   `json:"key"`
	Rule      string   `json:"rule,omitempty"` // empty: the cluster no longer knows it
	Team      string   `json:"team"`
	Revoked   bool     `json:"revoked,omitempty"` // the person is blocked, or the rule has ended
	Tasks     int      `json:"tasks"`             // without the items of batches
	Batches   int      `json:"batches"`
	Schedules []string `json:"schedules,omitempty"`
}

// PersonBlock says that a person is blocked.
type PersonBlock struct {
	Person    string    `json:"person"`
	BlockedAt time.Time `json:"blocked_at"`
	BlockedBy string    `json:"blocked_by"` // a key
	// Withheld is the work that the block has stopped. It is only in the answer of BlockPerson without Stop.
	// It is a pointer so that blocks stay comparable.
	Withheld *WithheldWork `json:"withheld,omitzero"`
}

// BlockRequest blocks a person.
type BlockRequest struct {
	Person string `json:"person"`
	Stop   bool   `json:"stop,omitempty"` // also cancel the person's tasks and batches, and drop their webhooks
}

const credentialPath = "/v2/login"

// LogIn trades an ID token for a credential. The client needs no key for this call. It follows no redirect, and
// refuses endpoints with plain HTTP, except on loopback.
func (c *Client) LogIn(ctx context.Context, r CredentialRequest) (*Credential, error) {
	if i := slices.IndexFunc(c.endpoints, isPlainAndRemote); i >= 0 {
		return nil, fmt.Errorf("an ID token is not sent over plain HTTP to %s: use https://", c.endpoints[i])
	}
	return fetch[Credential](ctx, c, call{method: http.MethodPost, path: credentialPath, from: r})
}

// isPlainAndRemote reports whether others could read a request. Unlike a key, a token may be valid at other services.
func isPlainAndRemote(endpoint string) bool {
	u, err := url.Parse(endpoint)
	if err != nil {
		return false // New has refused such an endpoint.
	}
	address, _ := netip.ParseAddr(u.Hostname()) // The zero value is not a loopback address.
	return u.Scheme == "http" && !address.IsLoopback() && u.Hostname() != "localhost"
}

// checkRedirect is the default policy of net/http, except for logins. That package keeps a key from other hosts, but
// would send them the body with the token.
func checkRedirect(next *http.Request, via []*http.Request) error {
	const maxRedirects = 10
	switch {
	case strings.HasSuffix(via[0].URL.Path, credentialPath):
		return &Problem{Status: next.Response.StatusCode, Title: next.Response.Status,
			Detail: "a login follows no redirect; use the cluster's own address as the endpoint"}
	case len(via) >= maxRedirects:
		return fmt.Errorf("stopped after %d redirects", maxRedirects)
	}
	return nil
}

// Access returns the access rules, the people who have work in the cluster, and the blocks.
func (c *Client) Access(ctx context.Context) (*Access, error) {
	return fetch[Access](ctx, c, call{method: http.MethodGet, path: "/v2/access"})
}

// SetAccessRule creates or replaces an access rule. Any change other than of Life revokes the old rule, which ends the
// credentials and stops the schedules of all who have logged in under it. See also WithheldWork. If the change
// stops any work, it is refused unless replace is true. To remove a rule, pass its Key to RevokeKey.
func (c *Client) SetAccessRule(ctx context.Context, name string, terms AccessTerms, replace bool) (*AccessRule, error) {
	put := call{method: http.MethodPut, path: "/v2/access/rules/" + url.PathEscape(name), from: terms}
	if replace {
		put.query = url.Values{"replace": {"true"}}
	}
	return fetch[AccessRule](ctx, c, put)
}

// BlockPerson ends a person's credentials and stops their schedules, under all rules, and refuses their logins.
func (c *Client) BlockPerson(ctx context.Context, r BlockRequest) (*PersonBlock, error) {
	return fetch[PersonBlock](ctx, c, call{method: http.MethodPost, path: "/v2/access/blocks", from: r})
}

// UnblockPerson lets a person log in again, and restarts their schedules. Their earlier credentials stay invalid.
func (c *Client) UnblockPerson(ctx context.Context, person string) error {
	query := url.Values{"person": {person}}
	response, err := c.do(ctx, call{method: http.MethodDelete, path: "/v2/access/blocks", query: query})
	if err != nil {
		return err
	}
	return response.Body.Close()
}
