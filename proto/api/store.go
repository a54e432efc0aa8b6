package api

import (
	"context"
	"net/http"
)

// ObjectStore describes the place where a cluster keeps results that must outlive their agent.
type ObjectStore struct {
	// Enabled is false if the cluster has no object store. Results are then only on the agents.
	Enabled bool `json:"enabled"`
	// MaxResult is how much a task of the caller may keep of each stream, and of its files.
	MaxResult Size `json:"max_result"`
	// The following is shown only to operators. Problem is why the answering control node could not
	// write, read and delete its last test object. It is empty if that worked.
	URL     string `json:"url,omitempty"`
	Problem string `json:"problem,omitempty"`
	// Waiting is how many results are only on an agent, and wait to be copied to the store.
	Waiting int `json:"waiting,omitempty"`
}

// ObjectStore describes the cluster's object store. A cluster of an earlier release answers with
// CodeNotFound.
func (c *Client) ObjectStore(ctx context.Context) (*ObjectStore, error) {
	s := new(ObjectStore)
	_, err := c.do(ctx, call{method: http.MethodGet, path: "/v2/store", into: s})
	return s, err
}

// CheckObjectStore is like ObjectStore, but has a control node write, read and delete a test object
// first. It needs the role operate.
func (c *Client) CheckObjectStore(ctx context.Context) (*ObjectStore, error) {
	s := new(ObjectStore)
	_, err := c.do(ctx, call{method: http.MethodPost, path: "/v2/store/check", into: s})
	return s, err
}
