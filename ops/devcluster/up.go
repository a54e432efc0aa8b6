package devcluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"

	"ecs/internal/task"
	"ecs/proto/api"
)

// Up starts a cluster and returns once every node is ready. If that fails or ctx ends
// first, it removes everything.
func Up(ctx context.Context, o Options) (*Status, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := o.validate(); err != nil {
		return nil, err
	}
	if err := o.possible(ctx); err != nil {
		return nil, err
	}
	c, err := plan(o)
	if err != nil {
		return nil, err
	}
	if err := c.claim(); err != nil {
		return nil, err
	}
	if err = c.bringUp(ctx, o); err == nil {
		if o.Agents > 0 && c.withoutNetwork(ctx) {
			o.say("the agents offer no network to tasks: run as root")
		}
		return c.status(ctx)
	}
	o.say("Removing the cluster again.")
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), downWithin)
	defer cancel()
	return nil, errors.Join(err, c.down(ctx))
}

// possible checks the requirements before anything is created.
func (o Options) possible(ctx context.Context) error {
	if err := checkDir(o.Dir); err != nil {
		return err
	}
	for i := range o.Controls {
		if err := checkPort(o.HTTPPort + i); err != nil {
			return err
		}
	}
	if o.Agents == 0 {
		return nil
	}
	return pingEngine(ctx, o.DockerHost)
}

func (c *cluster) bringUp(ctx context.Context, o Options) error {
	if err := c.writeFiles(o); err != nil {
		return err
	}
	o.say("Starting %d control nodes and %d agents in %s.", o.Controls, o.Agents, c.dir)
	if !c.Fenced && o.Agents > 0 {
		o.say("the agents have no outer fence (ecs-fence): run as root")
	}
	for _, p := range c.processes() {
		if err := c.start(p, o.Binaries); err != nil {
			return err
		}
	}
	ready, cancel := context.WithTimeout(ctx, o.Within)
	defer cancel()
	if err := c.waitReady(ready); err != nil {
		if ctx.Err() != nil {
			return ctx.Err() // the caller's context, not the one with the time limit
		}
		return err
	}
	return nil
}

// notReady is the error for a node that is not ready, with the reason.
type notReady struct {
	node node
	why  error
}

func (e *notReady) Error() string { return e.node.Name + " is not ready: " + e.why.Error() }
func (e *notReady) Unwrap() error { return e.why }

// waitReady waits until every node of the cluster is ready. It fails if one ends or ctx
// ends.
func (c *cluster) waitReady(ctx context.Context) error {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	var last error
	for {
		running, err := c.running()
		if err != nil {
			return err
		}
		for _, p := range c.processes() {
			if running[p.name] == 0 && c.ended(p) {
				return fmt.Errorf("%s ended unexpectedly; the end of its log:\n%s", p.name, c.logTail(p.log))
			}
		}
		// A check that was interrupted by the end of ctx has no information about the
		// nodes.
		if err := c.ready(ctx); ctx.Err() == nil || last == nil {
			last = err
		}
		if last == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			var late *notReady
			if errors.As(last, &late) {
				return fmt.Errorf("timed out: %w; the end of its log:\n%s", last, c.logTail(nodeProcess(late.node).log))
			}
			return fmt.Errorf("timed out: %w", last)
		}
	}
}

// ready checks the health of all nodes at the same time, and whether every control node
// sees all agents ready. The error is a *notReady.
func (c *cluster) ready(ctx context.Context) error {
	const answerWithin = 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	var g errgroup.Group
	for _, n := range c.Nodes {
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
func (c *cluster) seesAgents(ctx context.Context, n node) error {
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
	for _, a := range c.Nodes {
		if a.Role == roleAgent && seen[a.ID] != "ready" {
			if seen[a.ID] == "" {
				seen[a.ID] = "it has not registered"
			}
			return &notReady{a, errors.New(seen[a.ID])}
		}
	}
	return nil
}

// withoutNetwork reports whether no agent can give tasks a network. If this can't be
// determined it returns false.
func (c *cluster) withoutNetwork(ctx context.Context) bool {
	client, err := c.client(c.Nodes[0])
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

// pingEngine checks that the engine answers. Without an engine the agents would never be
// ready.
func pingEngine(ctx context.Context, host string) error {
	engine, err := newEngine(host)
	if err != nil {
		return err
	}
	defer engine.Close()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if _, err := engine.Ping(ctx); err != nil {
		return fmt.Errorf("no container engine answers at %s (Docker Engine must be running, and this user must be in the group docker; in a clone, test/scripts/setup/engine.sh up installs and starts it): %w", engine.DaemonHost(), err)
	}
	return nil
}

func newEngine(host string) (*client.Client, error) {
	options := []client.Opt{client.FromEnv, client.WithAPIVersionNegotiation()}
	if host != "" {
		options = append(options, client.WithHost(host))
	}
	c, err := client.NewClientWithOpts(options...)
	if err != nil {
		return nil, fmt.Errorf("engine address %q: %w", host, err)
	}
	return c, nil
}
