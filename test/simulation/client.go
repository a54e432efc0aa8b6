package simulation

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"ecs/proto/api"
)

// Client calls control nodes over HTTP, as a user would, and remembers the tasks that
// they accepted.
type Client struct {
	User string // the name of its API key
	c    *Cluster
	http *http.Client
	mu   struct {
		sync.Mutex
		accepted map[string]promise // by task id
		byKey    map[string]string  // idempotency key -> task id
	}
}

// promise is an accepted task.
type promise struct {
	key, delivery string
}

func newClient(c *Cluster) *Client {
	host := c.Net.Host("user")
	cl := &Client{User: "user", c: c, http: &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			return host.Dial(ctx, network, addr)
		},
		DisableKeepAlives:     true,
		ExpectContinueTimeout: time.Minute,
	}}}
	cl.mu.accepted, cl.mu.byKey = make(map[string]promise), make(map[string]string)
	return cl
}

// WholeAPI returns the Go client of the service for all control nodes.
func (cl *Client) WholeAPI() (*api.Client, error) { return cl.wholeAPI("user") }

// As is like WholeAPI for another API key.
func (cl *Client) As(key string) *api.Client {
	client, err := cl.wholeAPI(key)
	if err != nil {
		cl.c.T.Fatal(err)
	}
	return client
}

func (cl *Client) wholeAPI(key string) (*api.Client, error) {
	var endpoints []string
	for _, n := range cl.c.Controls {
		endpoints = append(endpoints, n.URL())
	}
	return api.New(endpoints, key, Secret, api.WithTransport(cl.http.Transport))
}

func (cl *Client) close() { cl.http.CloseIdleConnections() }

// API returns the Go client of the service for one control node. It does not repeat calls.
func (cl *Client) API(node *Control) *api.Client { return cl.APIAs(node, "user", Secret) }

// APIAs is like API for another API key.
func (cl *Client) APIAs(node *Control, key, secret string) *api.Client {
	client, err := api.New([]string{node.URL()}, key, secret, api.WithTransport(cl.http.Transport), api.WithPatience(0))
	if err != nil {
		cl.c.T.Fatal(err)
	}
	return client
}

// Do calls a control node and decodes the answer into out, if that is not nil.
func (cl *Client) Do(ctx context.Context, node *Control, method, path, key string, body, out any) (int, error) {
	var reader io.Reader
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return 0, err
		}
		reader = bytes.NewReader(text)
	}
	req, err := http.NewRequestWithContext(ctx, method, node.URL()+path, reader)
	if err != nil {
		return 0, err
	}
	req.SetBasicAuth(cl.User, Secret)
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if key != "" {
		req.Header.Set(api.HeaderIdempotencyKey, key)
	}
	resp, err := cl.http.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err
	}
	if out != nil && resp.StatusCode < 300 {
		if err := json.Unmarshal(text, out); err != nil {
			return 0, fmt.Errorf("answer %s: %w", text, err)
		}
	}
	if resp.StatusCode >= 300 && out != nil {
		return resp.StatusCode, fmt.Errorf("%s %s: %d %s", method, path, resp.StatusCode, text)
	}
	return resp.StatusCode, nil
}

// Submit sends a task with an idempotency key to random control nodes until one accepts
// it or ctx ends, and records it. If the key was accepted before, the answer must be the
// same task.
func (cl *Client) Submit(ctx context.Context, key string, req api.TaskRequest) (string, error) {
	for {
		node := cl.anyNode()
		var t api.Task
		call, cancel := context.WithTimeout(ctx, 15*time.Second)
		status, err := cl.Do(call, node, http.MethodPost, "/v2/tasks", key, req, &t)
		cancel()
		if err == nil && (status == http.StatusAccepted || status == http.StatusOK) {
			return t.ID, cl.note(t.ID, key, req.Delivery)
		}
		if status >= 400 && status < 500 {
			return "", err
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return "", fmt.Errorf("submit %s: %w (last: %v)", key, ctx.Err(), err)
		}
	}
}

// anyNode returns a random control node. The list may change during a test.
func (cl *Client) anyNode() *Control {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.c.Controls[cl.c.Rand.IntN(len(cl.c.Controls))]
}

// setControls changes the list of control nodes.
func (cl *Client) setControls(change func([]*Control) []*Control) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.c.Controls = change(slices.Clone(cl.c.Controls))
}

// pick returns a number from the cluster's random source, which is not safe for
// concurrent use.
func (cl *Client) pick(n int) int {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.c.Rand.IntN(n)
}

func (cl *Client) note(id, key, delivery string) error {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if key != "" {
		if before, ok := cl.mu.byKey[key]; ok && before != id {
			return fmt.Errorf("key %s is task %s, was task %s", key, id, before)
		}
		cl.mu.byKey[key] = id
	}
	cl.mu.accepted[id] = promise{key: key, delivery: delivery}
	return nil
}

// Accepted returns the tasks that were accepted.
func (cl *Client) Accepted() map[string]promise {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	all := make(map[string]promise, len(cl.mu.accepted))
	for id, p := range cl.mu.accepted {
		all[id] = p
	}
	return all
}

// Run submits a task through a node and waits until it has finished.
func (cl *Client) Run(node *Control, req api.TaskRequest) (api.Task, error) {
	var t api.Task
	_, err := cl.Do(cl.c.ctx, node, http.MethodPost, "/v2/tasks?wait=10m", "", req, &t)
	if err == nil {
		err = cl.note(t.ID, "", req.Delivery)
	}
	return t, err
}

// Script returns a request for the fake engine. The words are in its script language.
func Script(words ...string) api.TaskRequest {
	return api.TaskRequest{Image: "fake:1", Command: words, Timeouts: api.Timeouts{Queue: api.Duration(time.Hour)}}
}
