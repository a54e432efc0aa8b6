package devcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/internal/task"
	"ecs/ops/drain"
	"ecs/proto/api"
)

// clusterAPI asks the nodes of a cluster over HTTP.
type clusterAPI struct {
	nodes       []node
	key, secret string
	scheme      string // with "://"
	transport   *http.Transport
}

// client returns a client that uses only this control node and does not repeat requests.
func (c clusterAPI) client(n node) (*api.Client, error) {
	return api.New([]string{c.scheme + n.HTTP}, c.key, c.secret, api.WithPatience(0), api.WithTransport(c.transport))
}

// clientOf is client for the node with that id. It returns nil if there is none, or if its address is invalid.
func (c clusterAPI) clientOf(id string) (client *api.Client) {
	if i := slices.IndexFunc(c.nodes, func(n node) bool { return n.ID == id }); i >= 0 {
		client, _ = c.client(c.nodes[i])
	}
	return client
}

// leader returns the leader's id, or "" if no node knows it.
func (c clusterAPI) leader(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	for _, n := range c.nodes {
		if n.Role != roleControl {
			continue
		}
		client, err := c.client(n)
		if err != nil {
			continue
		}
		if info, err := client.Cluster(ctx); err == nil && info.Leader != "" {
			return info.Leader
		}
	}
	return ""
}

// store returns the URL of the object store that the leader uses, which `ecsctl cluster set` may have
// changed. If the leader does not say, it returns initial.
func (c clusterAPI) store(ctx context.Context, leader, initial string) string {
	client := c.clientOf(leader)
	if client == nil {
		return initial
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	store, err := client.ObjectStore(ctx)
	if err != nil {
		return initial
	}
	return store.URL
}

// endSandboxes cancels the sandboxes of a cluster that is about to be removed, so that its agents do not spend
// their last seconds on saving them. The removal works without that, so errors are ignored.
func (c clusterAPI) endSandboxes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	client := c.clientOf(c.leader(ctx))
	if client == nil {
		return
	}
	defer client.Close()
	all, _ := drain.Sandboxes(ctx, client, "")
	var ending errgroup.Group
	ending.SetLimit(16)
	for _, t := range all {
		ending.Go(func() error { _, err := client.Stop(ctx, t.ID, 0); return err })
	}
	_ = ending.Wait()
}

// notReady is the error for a node that is not ready, with the reason.
type notReady struct {
	node node
	why  error
}

func (e *notReady) Error() string { return e.node.Name + " is not ready: " + e.why.Error() }
func (e *notReady) Unwrap() error { return e.why }

// ready checks the health of all nodes at the same time, and whether every control node
// sees all agents ready. The error is a *notReady.
func (c clusterAPI) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var g errgroup.Group
	for _, n := range c.nodes {
		g.Go(func() error {
			err := healthy(ctx, n.Health)
			if err == nil && n.Role == roleControl {
				return c.seesAgents(ctx, n)
			}
			if err != nil {
				return &notReady{n, err}
			}
			return nil
		})
	}
	return g.Wait()
}

func healthy(ctx context.Context, addr string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/readyz", nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("its health check returned %s", resp.Status)
	}
	return nil
}

// seesAgents returns an error for the first agent that is not ready according to control
// node n.
func (c clusterAPI) seesAgents(ctx context.Context, n node) error {
	client, err := c.client(n)
	if err != nil {
		return &notReady{n, err}
	}
	nodes, err := client.Nodes(ctx)
	if err != nil {
		return &notReady{n, err}
	}
	seen := make(map[string]string, len(nodes))
	for _, a := range nodes {
		seen[a.ID] = a.Status
		if a.Unfit != "" {
			seen[a.ID] = a.Unfit
		}
	}
	for _, a := range c.nodes {
		if a.Role == roleAgent && seen[a.ID] != "ready" && seen[a.ID] != "draining" { // A drain outlasts a restart.
			seen[a.ID] = cmp.Or(seen[a.ID], "it has not registered")
			return &notReady{a, errors.New(seen[a.ID])}
		}
	}
	return nil
}

// withoutNetwork reports whether no agent can give tasks a network. If this can't be
// determined it returns false.
func (c clusterAPI) withoutNetwork(ctx context.Context) bool {
	client, err := c.client(c.nodes[0])
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	nodes, err := client.Nodes(ctx)
	return err == nil && !slices.ContainsFunc(nodes, func(n api.Node) bool {
		return n.Attributes[task.AttributeEgress] == "true"
	})
}

// askToRemove asks the other control nodes to remove n, by force if it cannot be reached.
// answered reports whether any of them is running. A node that is not a member counts as removed.
func (c clusterAPI) askToRemove(ctx context.Context, n node) (answered bool, err error) {
	err = errors.New("there is no other control node")
	for _, other := range c.nodes {
		if other.Role != roleControl || other.Name == n.Name {
			continue
		}
		client, failed := c.client(other)
		if failed != nil {
			return true, failed
		}
		_, failed = client.Leave(ctx, n.ID, true)
		client.Close()
		switch {
		case failed == nil, errors.Is(failed, &api.Problem{Code: api.CodeNotFound}):
			return true, nil
		case errors.Is(failed, &api.Problem{Code: api.CodeMembership}):
			return true, fmt.Errorf("%s: %w", other.Name, failed)
		case !errors.Is(failed, syscall.ECONNREFUSED): // A node that times out counts as running.
			answered, err = true, fmt.Errorf("%s: %w", other.Name, failed)
		case !answered:
			err = fmt.Errorf("%s: %w", other.Name, failed)
		}
	}
	return answered, err
}
