package api

import (
	"context"
	"net/http"
	"time"
)

// Upgrade is the progress of an upgrade of the cluster. The rules of a cluster define how
// its log is applied; newer rules are enabled once every control node knows them.
type Upgrade struct {
	Rules        uint32 `json:"rules"`                   // in use
	RulesVersion string `json:"rules_version,omitempty"` // version that introduced them; absent: release 1.0.0
	Known        uint32 `json:"known"`                   // the newest that every control node knows
	// Reversible: control nodes can still go back to the previous version.
	Reversible bool `json:"reversible"`
	// FinalizeAt is when the leader enables the newer rules automatically, if it does.
	FinalizeAt time.Time     `json:"finalize_at,omitzero"`
	Next       string        `json:"next"` // the next step, for people
	Nodes      []UpgradeNode `json:"nodes"`
}

// UpgradeNode is a node's version.
type UpgradeNode struct {
	ID      string `json:"id"`
	Name    string `json:"name,omitempty"`
	Role    string `json:"role"`
	Version string `json:"version,omitempty"` // absent: the node was not seen yet
	Rules   uint32 `json:"rules,omitempty"`   // the newest that it knows
	Seen    bool   `json:"seen"`              // gossip reports it now
}

// Upgrade returns the progress of an upgrade of the cluster. It requires the role
// operate.
func (c *Client) Upgrade(ctx context.Context) (*Upgrade, error) {
	return fetch[Upgrade](ctx, c, call{method: http.MethodGet, path: "/v2/cluster/upgrade"})
}

// FinalizeUpgrade enables the newest rules that every control node knows. After that no
// control node can go back to an older version. It requires the role admin. An error with
// CodeUpgrade names the node that prevents it.
func (c *Client) FinalizeUpgrade(ctx context.Context) (*Upgrade, error) {
	return fetch[Upgrade](ctx, c, call{method: http.MethodPost, path: "/v2/cluster/upgrade"})
}
