package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// ContainerList is the containers in which the programs of tasks run.
type ContainerList struct {
	Containers []Container `json:"containers"` // by the name of the node, then by task
	// Unlisted are the nodes whose containers are missing. The list is complete if there are none.
	Unlisted []UnlistedNode `json:"unlisted"`
}

// Container is the container of a running attempt. A number that its agent can't find out is 0.
type Container struct {
	ID       string `json:"id"` // Docker Engine's, or the agent's if it was started directly
	Node     string `json:"node"`
	NodeName string `json:"node_name"`
	Task     string `json:"task"`
	Attempt  int    `json:"attempt"`
	Image    string `json:"image"`
	// PID is the container's init on the node, of which the program is a child. For a task in
	// gVisor it is the sandbox.
	PID     int      `json:"pid"`
	CPU     CPU      `json:"cpu"`      // cores in use during the last second
	CPUTime Duration `json:"cpu_time"` // processor time since the program's start
	// Memory does not include cached files that were not used lately, as in `docker stats`. Both
	// sizes are plain numbers of bytes, so that scripts can sort and add them.
	Memory      int64     `json:"memory"`
	MemoryLimit int64     `json:"memory_limit"`
	StartedAt   time.Time `json:"started_at,omitzero"` // zero until the cluster has heard of the start
	// Written is how many bytes the task's files take on the node's disk, and Inodes how many files and directories they are.
	// Both are from the agent's last count, and 0 if it has none yet.
	Written int64 `json:"written"`
	Inodes  int64 `json:"inodes"`
}

// UnlistedNode is a node that did not list its containers.
type UnlistedNode struct {
	Node     string `json:"node"`
	NodeName string `json:"node_name"`
	Detail   string `json:"detail"` // why, for people
}

// Containers lists the running containers of all nodes, or of one, named by id or by name. It
// needs the role operate, and takes about a second.
func (c *Client) Containers(ctx context.Context, node string) (*ContainerList, error) {
	list := new(ContainerList)
	q := call{method: http.MethodGet, path: "/v2/containers", wait: gatherWithin, into: list}
	if node != "" {
		q.query = url.Values{"node": {node}}
	}
	_, err := c.do(ctx, q)
	return list, err
}
