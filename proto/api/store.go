package api

import (
	"context"
	"net/http"
	"time"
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
	// RefusesWrites means that, despite Problem, the store reads and deletes objects. It is probably full.
	RefusesWrites bool `json:"refuses_writes,omitempty"`
	// RefusedRecently means that the store has refused a write of the answering node in the last 15 minutes.
	RefusedRecently bool `json:"refused_recently,omitempty"`
	// NearlyFull says how little space a store in a directory has left. It is empty while a tenth is free.
	NearlyFull string `json:"nearly_full,omitempty"`
	// Waiting is how many results are only on an agent, and wait to be copied to the store.
	Waiting int `json:"waiting,omitempty"`
	// AwaitsSweep means that the cluster was restored or recovered, and keeps the objects that it does
	// not know until Client.Sweep is called.
	AwaitsSweep bool `json:"awaits_sweep,omitempty"`
}

// ObjectStore describes the cluster's object store. A cluster of an earlier release answers with
// CodeNotFound.
func (c *Client) ObjectStore(ctx context.Context) (*ObjectStore, error) {
	return fetch[ObjectStore](ctx, c, call{method: http.MethodGet, path: "/v2/store"})
}

// CheckObjectStore is like ObjectStore, but has a control node write, read and delete a test object
// first. It needs the role operate.
func (c *Client) CheckObjectStore(ctx context.Context) (*ObjectStore, error) {
	return fetch[ObjectStore](ctx, c, call{method: http.MethodPost, path: "/v2/store/check"})
}

// Sweep describes the folders in the object store that belong to no task, batch or image of the cluster.
type Sweep struct {
	// Folders is how many PreviewSweep has found, or how many Sweep has deleted.
	Folders int `json:"folders"`
	// Awaited is like ObjectStore.AwaitsSweep.
	Awaited bool `json:"awaited"`
}

// sweepWithin is how long the service may take to go through a large store.
const sweepWithin = time.Hour

// PreviewSweep counts the folders that Sweep would delete. It needs the role operate.
func (c *Client) PreviewSweep(ctx context.Context) (*Sweep, error) {
	return fetch[Sweep](ctx, c, call{method: http.MethodGet, path: "/v2/cluster/sweep", wait: sweepWithin})
}

// Sweep deletes the objects that the cluster does not know, and lets a restored cluster do that by itself
// from now on. It needs the role admin.
func (c *Client) Sweep(ctx context.Context) (*Sweep, error) {
	return fetch[Sweep](ctx, c, call{method: http.MethodPost, path: "/v2/cluster/sweep", wait: sweepWithin})
}
