package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

const (
	// MaxSecretBytes is the size of the largest value of a stored secret.
	MaxSecretBytes = 64 << 10
	// SecretInHeader stands for the secret's value in SecretRequest.Header.
	SecretInHeader = "{}"
	// SecretPlaceholder is what a task finds in the variable of a secret that has hosts.
	SecretPlaceholder = "ecs-adds-this-secret-to-requests"
)

// SecretRequest is the body of PUT /v2/secrets/{name}.
type SecretRequest struct {
	Value string `json:"value"`
	// Hosts keeps the value out of all containers. The agent adds it to a task's HTTPS requests to these hosts instead, which
	// needs Header or BasicUser. Without Hosts, a secret that exists keeps its hosts and its header,
	// provided that the same API key has set them.
	Hosts []string `json:"hosts,omitempty"`
	// Header is a line such as "Authorization: Bearer {}", where {} stands for the value.
	Header string `json:"header,omitempty"`
	// BasicUser sends the value as this user's password with Basic authentication, as git and pip need it.
	BasicUser string `json:"basic_user,omitempty"`
}

// Secret describes a secret that a team or key has stored. No call returns its value.
type Secret struct {
	Name      string    `json:"name"` // names that differ only in case are the same
	Owner     string    `json:"owner"`
	Hosts     []string  `json:"hosts,omitempty"` // empty if tasks get the value as a variable
	Header    string    `json:"header,omitempty"`
	BasicUser string    `json:"basic_user,omitempty"`
	Version   int64     `json:"version"` // counts the values, from 1
	CreatedAt time.Time `json:"created_at"`
	UpdatedAt time.Time `json:"updated_at"`
	UpdatedBy string    `json:"updated_by"` // the API key
}

// SecretList has secrets by owner and name.
type SecretList struct {
	Secrets []Secret `json:"secrets"`
}

func secretPath(name string) string { return "/v2/secrets/" + url.PathEscape(name) }

// SetSecret stores a secret for the caller's team or key, or replaces its value. Tasks name it in TaskRequest.Secrets. They get a
// variable with their next attempt, and a header at once.
func (c *Client) SetSecret(ctx context.Context, name string, secret SecretRequest) (*Secret, error) {
	return fetch[Secret](ctx, c, call{method: http.MethodPut, path: secretPath(name), from: secret})
}

// Secrets lists the secrets of an owner, without their values. Only an admin may name an owner, or "*" for all; empty means the caller's.
func (c *Client) Secrets(ctx context.Context, owner string) (*SecretList, error) {
	return fetch[SecretList](ctx, c, call{method: http.MethodGet, path: "/v2/secrets", query: ListOptions{Owner: owner}.query()})
}

// RemoveSecret removes a secret. owner is as for Secrets. If there is no such secret, the error has the code CodeNotFound.
func (c *Client) RemoveSecret(ctx context.Context, name, owner string) error {
	return c.withoutAnswer(ctx, call{method: http.MethodDelete, path: secretPath(name), query: ListOptions{Owner: owner}.query()})
}
