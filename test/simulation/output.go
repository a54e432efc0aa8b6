package simulation

import (
	"fmt"
	"io"
	"net/http"
	"time"

	"ecs/internal/task"
)

// Spewed returns the output of the script word spew.
func Spewed(n int) []byte {
	p := make([]byte, n)
	for i := range p {
		p[i] = byte(i % 251)
	}
	return p
}

// Open starts to read a task's output from a control node. path is the part of the URL
// after the task's id. The caller must close the body.
func (cl *Client) Open(node *Control, id, path, ranged string) (*http.Response, error) {
	header := make(http.Header)
	if ranged != "" {
		header.Set("Range", ranged)
	}
	return cl.OpenWith(node, id, path, header)
}

// OpenWith is Open with any headers.
func (cl *Client) OpenWith(node *Control, id, path string, header http.Header) (*http.Response, error) {
	req, err := http.NewRequestWithContext(cl.c.ctx, http.MethodGet, fmt.Sprintf("http://%s:%d/v2/tasks/%s/%s", node.host.Name(), httpPort, id, path), nil)
	if err != nil {
		return nil, err
	}
	req.Header = header
	req.SetBasicAuth("user", "secret")
	return cl.http.Do(req)
}

// Read reads all of it.
func (cl *Client) Read(node *Control, id, path, ranged string) (status int, body []byte, err error) {
	resp, err := cl.Open(node, id, path, ranged)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	return resp.StatusCode, body, err
}

// Holder returns the node that stores a finished task's output, according to this control
// node.
func (n *Control) Holder(id string) task.NodeID {
	t := n.Snapshot().Task(task.ID(id))
	if t == nil || t.Result == nil {
		return ""
	}
	return t.Result.Holder()
}

// Agent returns the agent with this id, or nil.
func (c *Cluster) Agent(id task.NodeID) *Agent {
	for _, a := range c.Agents {
		if a.ID() == id {
			return a
		}
	}
	return nil
}

// SlowBetween delays all traffic between two agents by d in each direction.
func (c *Cluster) SlowBetween(a, b *Agent, d time.Duration) {
	c.Net.Delay(a.host.Name(), b.host.Name(), d, 0)
}

// SpoolBytes returns how much output the agent has on its disk.
func (a *Agent) SpoolBytes() int64 {
	_, disk := a.spool.Usage()
	return disk
}
