package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Limits on the number of log lines in one answer.
const (
	DefaultLogLines = 1000
	MaxLogLines     = 5000
)

// gatherWithin is how long the service may take to collect the answers of all nodes.
const gatherWithin = 10 * time.Second

// LogList is the recent log lines of a cluster's nodes about one request.
type LogList struct {
	CID string `json:"cid"`
	// Lines are JSON objects, oldest first by the clocks of their nodes. Each has time,
	// level, msg and cid, and, if they apply, node, task and attempt.
	Lines     []json.RawMessage `json:"lines"`
	Truncated bool              `json:"truncated"` // older lines were left out
	Asked     int               `json:"asked"`     // number of nodes that were asked
	Silent    []SilentNode      `json:"silent"`    // nodes that did not answer
}

// SilentNode is a node that did not return its log lines.
type SilentNode struct {
	Node   string `json:"node"`
	Role   string `json:"role"` // control | agent
	Detail string `json:"detail"`
}

// Logs collects the newest log lines of a correlation id, at most limit; 0 is
// DefaultLogLines. Callers get their own lines, operators all. Nodes keep only the last
// few MiB of their logs.
func (c *Client) Logs(ctx context.Context, cid string, limit int) (*LogList, error) {
	query := url.Values{"cid": {cid}}
	if limit > 0 {
		query.Set("limit", strconv.Itoa(limit))
	}
	return fetch[LogList](ctx, c, call{method: http.MethodGet, path: "/v2/logs", query: query, wait: gatherWithin})
}
