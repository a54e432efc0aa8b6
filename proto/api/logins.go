package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Login says that a team or key has stored a login for a registry. No call returns the user name or the password.
type Login struct {
	Registry  string    `json:"registry"` // HOST[:PORT]
	Owner     string    `json:"owner"`
	CreatedAt time.Time `json:"created_at"`
	CreatedBy string    `json:"created_by"` // the API key
}

// LoginList has logins by owner and registry.
type LoginList struct {
	Logins []Login `json:"logins"`
}

func loginPath(registry string) string { return "/v2/images/logins/" + url.PathEscape(registry) }

// StoreLogin stores the login of the caller's team or key for a registry, HOST[:PORT], in place of an earlier one. Its
// tasks use it from their next attempt on, unless they have a RegistryAuth. The cluster does not try it before that.
func (c *Client) StoreLogin(ctx context.Context, registry string, auth RegistryAuth) (*Login, error) {
	return fetch[Login](ctx, c, call{method: http.MethodPut, path: loginPath(registry), from: auth})
}

// Logins lists the registries for which an owner has stored a login. Only an admin may name an owner, or "*" for all; empty means the caller's.
func (c *Client) Logins(ctx context.Context, owner string) (*LoginList, error) {
	return fetch[LoginList](ctx, c, call{method: http.MethodGet, path: "/v2/images/logins", query: ListOptions{Owner: owner}.query()})
}

// RemoveLogin removes a login. owner is as for Logins. If there is no such login, the error has the code CodeNotFound.
func (c *Client) RemoveLogin(ctx context.Context, registry, owner string) error {
	return c.withoutAnswer(ctx, call{method: http.MethodDelete, path: loginPath(registry), query: ListOptions{Owner: owner}.query()})
}
