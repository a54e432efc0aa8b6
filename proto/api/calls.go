package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// SubmitOptions are the options of Submit.
type SubmitOptions struct {
	// Key is the idempotency key. If it is empty, the client generates one, so that a
	// repeated request does not create a second task.
	Key string
	// Wait is how long the service may wait for the task to finish. Zero: it answers as
	// soon as the task is accepted.
	Wait time.Duration
	// Attach announces that the caller attaches to the task at once, see Client.Attached. The
	// program then waits for that before output that is not kept is lost, up to 30 s.
	Attach bool
	// Awaited announces that the caller gets the result with Client.Wait or Client.Events, and does not need it afterwards.
	// The cluster may then delete the task early, unless it has a Retention. So it need not refuse the task when results
	// that nobody has read fill its memory. Wait and Attach imply Awaited.
	Awaited bool
}

// Submit submits a task. With Wait the returned task may have finished; see
// Task.Finished. A control node that stops answers early; the client then continues to
// wait at another one.
func (c *Client) Submit(ctx context.Context, r TaskRequest, o SubmitOptions) (*Task, error) {
	body, err := encode(r)
	if err != nil {
		return nil, fmt.Errorf("encode task: %w", err)
	}
	if o.Key == "" {
		o.Key = newKey()
	}
	header := http.Header{HeaderIdempotencyKey: {o.Key}}
	if o.Attach {
		header.Set(HeaderAttached, "true")
	}
	if o.Awaited {
		header.Set(HeaderAwaited, "true")
	}
	began := time.Now()
	t, err := fetchOrNil[Task](ctx, c, call{method: http.MethodPost, path: "/v2/tasks", query: waiting(o.Wait),
		header: header, body: body, wait: o.Wait})
	for err == nil && !t.Finished() && !t.PausedUnasked() {
		left := o.Wait - time.Since(began)
		if left < earlier {
			break
		}
		now, err := fetchOrNil[Task](ctx, c, call{method: http.MethodGet, path: taskPath(t.ID), query: waiting(left), wait: left})
		if err != nil && ctx.Err() != nil {
			return nil, err
		}
		if err != nil {
			break // the task is accepted all the same
		}
		t = now
	}
	return t, err
}

// earlier is the shortest remaining wait that is continued at another node.
const earlier = 100 * time.Millisecond

// Get returns the current state of the task.
func (c *Client) Get(ctx context.Context, id string) (*Task, error) {
	return fetchOrNil[Task](ctx, c, call{method: http.MethodGet, path: taskPath(id)})
}

// Cancel asks for the task to stop and returns its state then: finished, or with Stopping
// set. Cancelling a finished task changes nothing.
func (c *Client) Cancel(ctx context.Context, id string) (*Task, error) {
	return fetchOrNil[Task](ctx, c, call{method: http.MethodPost, path: taskPath(id) + "/cancel"})
}

// Stop is like Cancel, but the program has that long after its stop signal; with 0 it is
// killed at once. If it is being stopped already, Stop can shorten the time it still has.
func (c *Client) Stop(ctx context.Context, id string, grace time.Duration) (*Task, error) {
	return fetchOrNil[Task](ctx, c, call{method: http.MethodPost, path: taskPath(id) + "/cancel",
		query: url.Values{"grace": {Duration(grace).String()}}})
}

// ListOptions select tasks. Zero: all of the caller's.
type ListOptions struct {
	States []string
	Labels []string // "key=value", or "key" for any value; all must match
	Limit  int      // at most MaxList; 0: DefaultList
	Cursor string   // TaskList.Next of the previous page
	Owner  string   // a key, or "*" for all; tasks of other keys require RoleOperate
	Failed bool     // only finished tasks that neither exited with 0 nor were cancelled
	Image  string   // without a tag or digest, it matches all of them
	Node   string   // the name or id of a node on which the task has or had an attempt
	Batch  string   // the id of the batch of which the task is an item
	// Since and Until select the tasks that waited, ran or finished between these times. Either may be zero.
	Since, Until time.Time
}

// List returns one page of tasks, newest first.
func (c *Client) List(ctx context.Context, o ListOptions) (*TaskList, error) {
	return fetch[TaskList](ctx, c, call{method: http.MethodGet, path: "/v2/tasks", query: o.query()})
}

func (o ListOptions) query() url.Values {
	query := url.Values{}
	for _, s := range o.States {
		query.Add("state", s)
	}
	for _, l := range o.Labels {
		query.Add("label", l)
	}
	if o.Limit > 0 {
		query.Set("limit", strconv.Itoa(o.Limit))
	}
	if o.Failed {
		query.Set("failed", "true")
	}
	for name, at := range map[string]time.Time{"since": o.Since, "until": o.Until} {
		if !at.IsZero() {
			query.Set(name, at.UTC().Format(time.RFC3339Nano))
		}
	}
	for name, value := range map[string]string{"cursor": o.Cursor, "owner": o.Owner, "image": o.Image, "node": o.Node, "batch": o.Batch} {
		if value != "" {
			query.Set(name, value)
		}
	}
	return query
}

// Nodes returns every node that the cluster knows.
func (c *Client) Nodes(ctx context.Context) ([]Node, error) {
	list, err := fetch[NodeList](ctx, c, call{method: http.MethodGet, path: "/v2/nodes"})
	return list.Nodes, err
}

// Datasets lists the data sets that the caller's tasks can mount. An operator gets those of all teams.
func (c *Client) Datasets(ctx context.Context) ([]Dataset, error) {
	list, err := fetch[DatasetList](ctx, c, call{method: http.MethodGet, path: "/v2/datasets"})
	return list.Datasets, err
}

// Node returns one node, by id or by name.
func (c *Client) Node(ctx context.Context, id string) (*Node, error) {
	return fetch[Node](ctx, c, call{method: http.MethodGet, path: nodePath(id)})
}

// Drain stops placing new tasks on a node, named by id or by name, or allows them again.
func (c *Client) Drain(ctx context.Context, id string, drain bool) (*Node, error) {
	verb := "/undrain"
	if drain {
		verb = "/drain"
	}
	return fetch[Node](ctx, c, call{method: http.MethodPost, path: nodePath(id) + verb})
}

// Images lists the images of all nodes, or of one, named by id or by name.
func (c *Client) Images(ctx context.Context, node string) (*ImageList, error) {
	list := new(ImageList)
	q := call{method: http.MethodGet, path: "/v2/images", into: list}
	if node != "" {
		q.query = url.Values{"node": {node}}
	}
	_, err := c.do(ctx, q)
	return list, err
}

// Warm requests warm containers of an image; see WarmRequest.
func (c *Client) Warm(ctx context.Context, image string, count int) (*WarmAnswer, error) {
	return c.WarmFor(ctx, "", image, count)
}

// WarmFor is like Warm, but names the owner of the request; "" is the caller. Another owner requires the role admin and a count of 0.
func (c *Client) WarmFor(ctx context.Context, owner, image string, count int) (*WarmAnswer, error) {
	return fetch[WarmAnswer](ctx, c, call{method: http.MethodPost, path: "/v2/images/warm", query: ListOptions{Owner: owner}.query(),
		from: WarmRequest{Image: image, Count: count}})
}

// Leave has a node, named by id or by name, leave the cluster in an orderly way. With
// force a node that can't be reached is removed from the cluster.
func (c *Client) Leave(ctx context.Context, id string, force bool) (*Leaving, error) {
	l := new(Leaving)
	q := call{method: http.MethodPost, path: nodePath(id) + "/leave", into: l}
	if force {
		q.query = url.Values{"force": {"true"}}
	}
	_, err := c.do(ctx, q)
	return l, err
}

// Save writes a snapshot of the whole replicated state, with a checksum at its end, for
// `ecsctl cluster restore`. After an error the written snapshot is incomplete.
func (c *Client) Save(ctx context.Context, w io.Writer) error {
	resp, err := c.do(ctx, call{method: http.MethodPost, path: "/v2/cluster/snapshot"})
	if err != nil {
		return err
	}
	_, err = io.Copy(w, resp.Body)
	return errors.Join(err, resp.Body.Close())
}

// Cluster returns the cluster as one of its control nodes sees it.
func (c *Client) Cluster(ctx context.Context) (*Cluster, error) {
	return fetch[Cluster](ctx, c, call{method: http.MethodGet, path: "/v2/cluster"})
}

// RotateGossipKey starts a rotation of the key that encrypts gossip. Cluster returns its
// progress.
func (c *Client) RotateGossipKey(ctx context.Context) (*GossipKey, error) {
	return fetch[GossipKey](ctx, c, call{method: http.MethodPost, path: "/v2/cluster/gossip-key"})
}

// RemovedTask is the answer to Remove.
type RemovedTask struct {
	ID         string `json:"id"`
	FreedBytes int64  `json:"freed_bytes"` // of the owner's stored bytes
	// LeftOnAgent is set if an agent has output that it could not be asked to delete. Nobody can read
	// that any more, and the agent deletes it when the task's retention would have ended.
	LeftOnAgent bool `json:"left_on_agent,omitempty"`
}

// Remove deletes a finished task with its output and files, and frees its idempotency key. If the answer
// is lost, the error is an *Uncertain.
func (c *Client) Remove(ctx context.Context, id string) (*RemovedTask, error) {
	return fetch[RemovedTask](ctx, c, call{method: http.MethodDelete, path: taskPath(id), once: true})
}

func taskPath(id string) string { return "/v2/tasks/" + url.PathEscape(id) }
func nodePath(id string) string { return "/v2/nodes/" + url.PathEscape(id) }

func waiting(d time.Duration) url.Values {
	if d <= 0 {
		return nil
	}
	return url.Values{"wait": {Duration(d).String()}}
}

// caller is a Client or a Sandbox.
type caller interface {
	do(ctx context.Context, q call) (*http.Response, error)
}

// fetch makes a call and returns its JSON answer. The result is never nil, not even after an error.
func fetch[T any](ctx context.Context, c caller, q call) (*T, error) {
	answer := new(T)
	q.into = answer
	_, err := c.do(ctx, q)
	return answer, err
}

// fetchOrNil is fetch for the methods that return nil with an error.
func fetchOrNil[T any](ctx context.Context, c caller, q call) (*T, error) {
	answer, err := fetch[T](ctx, c, q)
	if err != nil {
		return nil, err
	}
	return answer, nil
}
