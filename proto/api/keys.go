package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

// The roles of API keys. Each includes the permissions of the previous ones.
const (
	RoleRead    = "read"    // sees its team's tasks, output, batches and schedules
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
	// ExpiresIn is how long the key is valid. Zero: for the cluster's max_key_life, or for ever if there is none.
	ExpiresIn Duration `json:"expires_in,omitzero"`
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
	Isolation    string   `json:"isolation,omitzero"` // IsolationGVisor runs every task in gVisor
	// MaxGPUs is how many GPUs the tasks may have together. Here only nil means no limit, because 0 forbids GPUs.
	MaxGPUs *int64 `json:"max_gpus,omitzero"`
	// Audiences are those for which tasks may get identity tokens. If it is empty but not nil, they get none.
	Audiences []string `json:"audiences,omitzero"`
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
	// Issuer is set if the key is an AccessRule, or belongs to a person who has logged in under one.
	Issuer string `json:"issuer,omitempty"`
	// Secret is only in the answer that created or rotated the key.
	Secret      string    `json:"secret,omitempty"`
	Rate        *int      `json:"rate,omitempty"`
	Concurrency *int      `json:"concurrency,omitempty"`
	Quota       *int      `json:"quota,omitempty"`
	*Ceilings             // nil: none
	CreatedAt   time.Time `json:"created_at,omitzero"`
	CreatedBy   string    `json:"created_by,omitempty"` // a key
	RevokedAt   time.Time `json:"revoked_at,omitzero"`
	RevokedBy   string    `json:"revoked_by,omitempty"`
	ExpiresAt   time.Time `json:"expires_at,omitzero"` // zero: never
	Expired     bool      `json:"expired,omitempty"`
	// LastUsed is the last day (UTC) on which the key was used, such as 2027-01-31. Empty: no use is known.
	LastUsed  string    `json:"last_used,omitempty"`
	RotatedAt time.Time `json:"rotated_at,omitzero"`
	RotatedBy string    `json:"rotated_by,omitempty"` // a key
	// OverlapUntil is when the secret that the last rotation has replaced ends. Zero: it has ended.
	OverlapUntil time.Time `json:"overlap_until,omitzero"`
	// Stopped is only in the answer of RevokeKeyAndStop.
	Stopped *StoppedWork `json:"stopped,omitempty"`
	// Dependents is only in the answer of a revocation.
	Dependents *KeyDependents `json:"dependents,omitempty"`
}

// StoppedWork counts what a key had not finished just before it was revoked.
type StoppedWork struct {
	Tasks    int `json:"tasks"` // without the items of batches
	Batches  int `json:"batches"`
	Webhooks int `json:"webhooks"` // calls that their receivers had not accepted yet
}

// KeyDependents lists what depends on a key, and so needs attention when the key is revoked.
type KeyDependents struct {
	Work      StoppedWork `json:"work"`                // what the key has submitted, and has not ended
	Schedules []string    `json:"schedules,omitempty"` // that run with the key
	// Withheld is the part of the work that a revocation stops in any case.
	Withheld WithheldWork `json:"withheld,omitzero"`
	// Keys are those that the key has created or rotated, directly or through other keys, and that are not revoked.
	// The key's holder may know their secrets.
	Keys       []DependentKey `json:"keys,omitempty"`
	Secrets    []string       `json:"secrets,omitempty"`     // that its tasks could read, or that it has stored
	Logins     []string       `json:"logins,omitempty"`      // the registries for which it has stored credentials
	JoinTokens int            `json:"join_tokens,omitempty"` // open ones, which end with the key
	// Unreachable is nil if the key owns nothing, or if another valid key of its team can run tasks.
	Unreachable *Unreachable `json:"unreachable,omitempty"`
}

// WithheldWork lists the unfinished work that uses stored secrets, identity tokens or stored registry credentials.
// The work of a revoked key gets none of these any more. Its running attempts lose their tokens and added headers, and
// no other attempt starts.
type WithheldWork struct {
	Batches   []string `json:"batches,omitempty"`   // ids; a team-mate continues each with RetryBatch
	Sandboxes []string `json:"sandboxes,omitempty"` // ids; a team-mate continues each in a fork
	Tasks     []string `json:"tasks,omitempty"`     // the ids of other tasks, which a team-mate has to submit again
	Prewarms  []string `json:"prewarms,omitempty"`  // the images of prewarm requests, which a team-mate has to repeat
}

// Count returns the number of entries in all lists.
func (w WithheldWork) Count() int {
	return len(w.Batches) + len(w.Sandboxes) + len(w.Tasks) + len(w.Prewarms)
}

// DependentKey names a key in KeyDependents. The fields are those of Key.
type DependentKey struct {
	ID   string `json:"id"`
	Name string `json:"name,omitempty"`
	Role string `json:"role"`
	Team string `json:"team,omitempty"`
}

// Unreachable lists what no other key can use. A new key of the same team could, but for a key without a team the
// loss is permanent.
type Unreachable struct {
	Secrets   []string `json:"secrets,omitempty"`
	Images    []string `json:"images,omitempty"`
	Sandboxes []string `json:"sandboxes,omitempty"` // the ids of paused and running ones
	Schedules []string `json:"schedules,omitempty"`
}

// KeyRotation requests a new secret for a key.
type KeyRotation struct {
	// Overlap is how long the replaced secret stays valid, up to 30 days. Zero: it ends at once.
	Overlap Duration `json:"overlap,omitzero"`
}

// KeyList is every stored key, by id. Keys of htpasswd files are not included.
type KeyList struct {
	Keys []Key `json:"keys"`
}

// MakeKey creates an API key. Its secret is only in this answer. If the answer is lost,
// the error is an *Uncertain. The key may then exist although its secret is lost: look
// for it with Keys and revoke it.
func (c *Client) MakeKey(ctx context.Context, r KeyRequest) (*Key, error) {
	body, err := encode(r)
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

// Key returns one key. A key without the role admin can get only itself, by its id or its name.
func (c *Client) Key(ctx context.Context, id string) (*Key, error) {
	return fetch[Key](ctx, c, call{method: http.MethodGet, path: "/v2/keys/" + url.PathEscape(id)})
}

// KeyDependents returns what depends on a key, and changes nothing.
func (c *Client) KeyDependents(ctx context.Context, id string) (*KeyDependents, error) {
	path := "/v2/keys/" + url.PathEscape(id) + "/dependents"
	return fetch[KeyDependents](ctx, c, call{method: http.MethodGet, path: path})
}

// RotateKey gives a key a new secret, which is only in this answer. A key without the role admin can rotate only
// itself. If the answer is lost, the error is an *Uncertain, and an admin may have to rotate the key again.
func (c *Client) RotateKey(ctx context.Context, id string, r KeyRotation) (*Key, error) {
	body, err := encode(r)
	if err != nil {
		return nil, fmt.Errorf("encode the rotation of a key: %w", err)
	}
	path := "/v2/keys/" + url.PathEscape(id) + "/rotate"
	return fetch[Key](ctx, c, call{method: http.MethodPost, path: path, body: body, once: true})
}

// UpdateKey changes the expiry, limits and ceilings of a key. Running tasks continue.
func (c *Client) UpdateKey(ctx context.Context, id string, change KeyChange) (*Key, error) {
	body, err := encode(change)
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
