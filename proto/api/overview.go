package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Overview sums up the present and the last hour, as the answering node knows them.
type Overview struct {
	Time time.Time `json:"time"`
	// HasLeader is false while the answering node knows no leader. The rest may be outdated then.
	HasLeader bool `json:"has_leader"`
	// Minutes are the last 60 minutes, the current one last, and Hour is their total.
	Minutes []Period `json:"minutes"`
	Hour    Period   `json:"hour"`
	// Periods and Total are like Minutes and Hour, but cover the hours that Client.OverviewOfHours asks for. The periods
	// of more than one hour are quarter hours.
	Periods []Period `json:"periods,omitempty"`
	Total   Period   `json:"total,omitzero"`

	Waiting  int      `json:"waiting"`  // tasks and items that wait for their turn, for a node or for a retry
	Running  int      `json:"running"`  // tasks that are assigned to a node, or run there
	Reserved Capacity `json:"reserved"` // by those
	// Stuck is the oldest task that has waited for a node for more than 30 seconds. Items do not count
	// while others of their batch run.
	Stuck *Task `json:"stuck,omitempty"`
	// RunningTasks are the 6 oldest running tasks, and FailedTasks the last 6 failures of the hour.
	// With Periods, they are the failures of that time, and include only one item of each batch.
	RunningTasks []Task `json:"running_tasks"`
	FailedTasks  []Task `json:"failed_tasks"`
	// Batches are up to 6 batches: the unfinished ones first, and otherwise the newest.
	Batches []Batch `json:"batches"`
	// Schedules are up to 20 schedules that need attention, followed by up to 6 paused ones. SchedulesNeedingAttention
	// counts all of the first kind.
	Schedules                 []ScheduleNotice `json:"schedules,omitempty"`
	SchedulesNeedingAttention int              `json:"schedules_needing_attention,omitempty"`

	// Cluster is nil unless the caller has RoleOperate.
	Cluster *ClusterSummary `json:"cluster,omitempty"`
}

// Period has the totals of a span of time. A task counts in the period in which it finished, and
// its resources count in the periods in which it had them.
type Period struct {
	Start     time.Time `json:"start"`
	Succeeded int       `json:"succeeded"`
	Failed    int       `json:"failed"`
	Cancelled int       `json:"cancelled"`
	// Waited is the time from a task's submission until it first got a node, and Ran is the run time of
	// its program. Each is nil if there was no such task.
	Waited *Percentiles `json:"waited,omitempty"`
	Ran    *Percentiles `json:"ran,omitempty"`
	// Reserved and Used are averages over the period. Used covers only tasks that have finished, each with
	// its processor time and its peak of memory.
	Reserved Capacity `json:"reserved"`
	Used     Capacity `json:"used"`
}

// Percentiles describe durations in milliseconds, with an error of at most 5%.
type Percentiles struct {
	P50 float64 `json:"p50_ms"`
	P95 float64 `json:"p95_ms"`
}

// ClusterSummary is the part of an Overview that is about machines.
type ClusterSummary struct {
	Name string `json:"name"`
	// Warnings, for people, are about control nodes, certificates, disks, the scaler, and agents that
	// can't register.
	Warnings []string `json:"warnings,omitempty"`
	Zones    []Zone   `json:"zones"` // by name
}

// Zone sums up the agents of one zone that have not left.
type Zone struct {
	Name      string `json:"name"`
	Agents    int    `json:"agents"`
	Accepting int    `json:"accepting"` // agents that accept new tasks
	Sick      int    `json:"sick"`      // see Node.Sick
	// Capacity and Reserved leave out lost agents.
	Capacity Capacity `json:"capacity"`
	Reserved Capacity `json:"reserved"`
	// Nodes are up to 4 of the agents: first the sick ones, then those that drain, then by name.
	Nodes []Node `json:"nodes"`
}

// RecentAttempts says how up to 20 of the last attempts on a node have ended.
type RecentAttempts struct {
	Ended  int `json:"ended"`
	Failed int `json:"failed"`
	// Suspect is true while the node has Node.SetAside.
	Suspect bool `json:"suspect"`
}

// Sick reports whether the node is lost, is unfit, or is set aside for some work.
func (n *Node) Sick() bool {
	return n.Status != "left" && (n.Status == "lost" || n.Unfit != "" || n.Recent.Suspect)
}

// Overview returns the overview of an owner's tasks. owner is as in ListOptions.
func (c *Client) Overview(ctx context.Context, owner string) (*Overview, error) {
	return fetch[Overview](ctx, c, call{method: http.MethodGet, path: "/v2/overview", query: ListOptions{Owner: owner}.query()})
}

// OverviewOfHours is like Overview, but also returns the periods of the last 1 to 24 hours.
func (c *Client) OverviewOfHours(ctx context.Context, owner string, hours int) (*Overview, error) {
	query := ListOptions{Owner: owner}.query()
	query.Set("hours", strconv.Itoa(hours))
	return fetch[Overview](ctx, c, call{method: http.MethodGet, path: "/v2/overview", query: query})
}

// DashboardLink signs a browser in to the dashboard. It works once, on any control node.
type DashboardLink struct {
	Path      string    `json:"path"` // with a query; it follows the address of a control node
	ExpiresAt time.Time `json:"expires_at"`
}

// DashboardURL returns an address at which a browser is signed in with the client's key. It works
// once, and for a minute.
func (c *Client) DashboardURL(ctx context.Context) (string, error) {
	var link DashboardLink
	resp, err := c.do(ctx, call{method: http.MethodPost, path: "/v2/dashboard/links", into: &link})
	if err != nil {
		return "", err
	}
	address, err := url.Parse(link.Path)
	if err != nil {
		return "", err
	}
	// The answer can't lead the browser to another host, or to a file.
	at := resp.Request.URL
	return (&url.URL{Scheme: at.Scheme, Host: at.Host, Path: address.Path, RawQuery: address.Query().Encode()}).String(), nil
}
