package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

// The roles of API keys. Each includes the permissions of the previous ones.
const (
	RoleRun     = "run"     // runs its own tasks
	RoleOperate = "operate" // sees and cancels all tasks; sees and drains nodes
	RoleAdmin   = "admin"   // manages keys, join tokens and the cluster
)

// RoleBackup is the role of a key that may only save the replicated state. Of the others only
// RoleAdmin includes that. Clusters with control nodes of older versions refuse it.
const RoleBackup = "backup"

// KeyRequest requests a new API key.
type KeyRequest struct {
	Name string `json:"name,omitempty"` // for people
	Role string `json:"role"`
	// Team is the owner of the key's tasks, which all keys of the team see and cancel. Empty: the
	// key has tasks of its own.
	Team string `json:"team,omitempty"`
	// The key's own limits. Nil: the control nodes' defaults; 0: no limit.
	Rate        *int `json:"rate,omitempty"`        // requests per second, at each control node
	Concurrency *int `json:"concurrency,omitempty"` // concurrent requests, at each control node
	Quota       *int `json:"quota,omitempty"`       // tasks that wait for a node
	*Ceilings        // nil: none
}

// Ceilings limit the tasks of a key, or of all keys of its team together. Zero and nil mean no limit.
// A task that could never keep them is refused. Others wait until they can.
type Ceilings struct {
	MaxRunning   int      `json:"max_running,omitzero"` // tasks at the same time
	MaxCPU       CPU      `json:"max_cpu,omitzero"`     // that they reserve together
	MaxMemory    Size     `json:"max_memory,omitzero"`  // likewise
	MaxRun       Duration `json:"max_run,omitzero"`     // highest Timeouts.Run, with the part of Grace beyond 10s
	MaxResult    Size     `json:"max_result,omitzero"`  // that a task may keep of each stream, and of its files
	MaxStored    Size     `json:"max_stored,omitzero"`  // output and files that all tasks and batches keep together
	MaxDisk      Size     `json:"max_disk,omitzero"`    // highest Resources.Disk of a task, and its default
	Networks     []string `json:"networks,omitzero"`
	Hosts        []string `json:"hosts,omitzero"`      // that tasks and webhooks may reach, as in TaskRequest.AllowHosts; empty: none
	Registries   []string `json:"registries,omitzero"` // HOST[:PORT][/PATH] of images
	Capabilities []string `json:"capabilities,omitzero"`
	// Weight is the part in the fair order: a key with 2 gets twice as much as one with 1, the default.
	Weight int `json:"weight,omitzero"`
}

// KeyChange has the members of a KeyRequest that change, by their names in JSON; not name, role and
// team. Nil restores the default: for ceilings, no limit.
type KeyChange map[string]any

// Key is an API key.
type Key struct {
	ID   string `json:"id"` // the user name in HTTP Basic authentication
	Name string `json:"name,omitempty"`
	Role string `json:"role"`
	Team string `json:"team,omitempty"` // see KeyRequest
	// Secret is only in the answer that created the key.
	Secret      string    `json:"secret,omitempty"`
	Rate        *int      `json:"rate,omitempty"`
	Concurrency *int      `json:"concurrency,omitempty"`
	Quota       *int      `json:"quota,omitempty"`
	*Ceilings             // nil: none
	CreatedAt   time.Time `json:"created_at,omitzero"`
	CreatedBy   string    `json:"created_by,omitempty"` // a key
	RevokedAt   time.Time `json:"revoked_at,omitzero"`
	RevokedBy   string    `json:"revoked_by,omitempty"`
	// Stopped is only in the answer of RevokeKeyAndStop.
	Stopped *StoppedWork `json:"stopped,omitempty"`
}

// StoppedWork counts what a key had not finished just before it was revoked.
type StoppedWork struct {
	Tasks    int `json:"tasks"` // without the items of batches
	Batches  int `json:"batches"`
	Webhooks int `json:"webhooks"` // calls that their receivers had not accepted yet
}

// KeyList is every stored key, by id. Keys of htpasswd files are not included.
type KeyList struct {
	Keys []Key `json:"keys"`
}

// MakeKey creates an API key. Its secret is only in this answer. If the answer is lost,
// the error is an *Uncertain. The key may then exist although its secret is lost: look
// for it with Keys and revoke it.
func (c *Client) MakeKey(ctx context.Context, r KeyRequest) (*Key, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode key: %w", err)
	}
	return fetch[Key](ctx, c, call{method: http.MethodPost, path: "/v2/keys", body: body, once: true})
}

// Keys returns every stored key, including revoked ones.
func (c *Client) Keys(ctx context.Context) ([]Key, error) {
	list, err := fetch[KeyList](ctx, c, call{method: http.MethodGet, path: "/v2/keys"})
	return list.Keys, err
}

// UpdateKey changes the limits and ceilings of a key. Running tasks continue.
func (c *Client) UpdateKey(ctx context.Context, id string, change KeyChange) (*Key, error) {
	body, err := json.Marshal(change)
	if err != nil {
		return nil, fmt.Errorf("encode the change of a key: %w", err)
	}
	return fetch[Key](ctx, c, call{method: http.MethodPatch, path: "/v2/keys/" + url.PathEscape(id), body: body})
}

// RevokeKey revokes a key at once. Revoking it again changes nothing.
func (c *Client) RevokeKey(ctx context.Context, id string) (*Key, error) {
	return fetch[Key](ctx, c, call{method: http.MethodDelete, path: "/v2/keys/" + url.PathEscape(id)})
}

// RevokeKeyAndStop is RevokeKey, but also cancels the tasks and batches that the key has submitted, and
// drops their webhooks. It works on a key that was revoked before, too.
func (c *Client) RevokeKeyAndStop(ctx context.Context, id string) (*Key, error) {
	k, err := fetch[Key](ctx, c, call{method: http.MethodDelete, path: "/v2/keys/" + url.PathEscape(id), query: url.Values{"stop": {"true"}}})
	if err == nil && k.Stopped == nil { // older versions ignore the parameter
		err = errors.New("the key is revoked, but the control node is too old to stop its work: cancel its tasks and batches yourself")
	}
	return k, err
}
