package api

import (
	"context"
	"net/http"
	"time"
)

// Where the value of a setting comes from.
const (
	SourceCluster = "cluster" // an admin has set it for all control nodes
	SourceNode    = "node"    // the file, variables or flags of the answering control node
	SourceDefault = "default"
)

// ClusterSettings are the settings that should be the same on all control nodes.
type ClusterSettings struct {
	Node     string           `json:"node"` // the name of the answering control node
	Settings []ClusterSetting `json:"settings"`
	// Problems tell people which control nodes differ, or can't apply a value.
	Problems []string `json:"problems,omitempty"`
}

// Value returns the value of a setting, or "" if the cluster does not know it.
func (s ClusterSettings) Value(name string) string {
	for _, v := range s.Settings {
		if v.Name == name {
			return v.Value
		}
	}
	return ""
}

// ClusterSetting is one setting, as the answering control node uses it.
type ClusterSetting struct {
	Name     string    `json:"name"`
	Value    string    `json:"value"` // the items of a list are separated by commas
	Source   string    `json:"source"`
	Settable bool      `json:"settable"`         // ChangeSettings can change it
	SetBy    string    `json:"set_by,omitempty"` // an API key
	SetAt    time.Time `json:"set_at,omitzero"`
	// Nodes has the value of each control node, but only if they differ.
	Nodes []NodeSetting `json:"nodes,omitempty"`
}

// NodeSetting is the value of a setting on one control node.
type NodeSetting struct {
	Node  string `json:"node"` // its name
	Value string `json:"value"`
}

// Settings returns the settings of the cluster. It needs the role operate.
func (c *Client) Settings(ctx context.Context) (*ClusterSettings, error) {
	return fetch[ClusterSettings](ctx, c, call{method: http.MethodGet, path: "/v2/cluster/settings"})
}

// checkStoreWithin is how long the cluster may take to look for all its objects in a new store.
const checkStoreWithin = 30 * time.Minute

// ChangeSettings sets values on all control nodes, by name. A nil value returns a setting to the value
// in each node's file. If one value is refused, none is changed. It needs the role admin.
func (c *Client) ChangeSettings(ctx context.Context, values map[string]*string) (*ClusterSettings, error) {
	var wait time.Duration
	if _, moves := values["object_store"]; moves {
		wait = checkStoreWithin
	}
	return fetch[ClusterSettings](ctx, c, call{method: http.MethodPatch, path: "/v2/cluster/settings", from: values, wait: wait})
}
