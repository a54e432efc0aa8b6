package devcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"ecs/internal/wait"
)

// Up starts a cluster and returns once every node is ready. If that fails or ctx ends
// first, it removes everything. If the directory has a cluster already, Up starts that one
// again instead, and never removes its data.
func Up(ctx context.Context, o Options) (*Status, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := o.validate(); err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(o.Dir, recordFile)); err == nil {
		return upAgain(ctx, o)
	}
	c, err := plan(o)
	if err != nil {
		return nil, err
	}
	if err := o.possible(ctx, c.engines()); err != nil {
		return nil, err
	}
	o.warnOfVariables()
	if err := c.claim(); err != nil {
		return nil, err
	}
	lock, err := lockDir(c.dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	if err = c.bringUp(ctx, o); err == nil {
		if o.Agents > 0 && c.api().withoutNetwork(ctx) {
			o.say("the agents offer no network to tasks: run as root")
		}
		return c.status(ctx)
	}
	o.say("Removing the cluster again.")
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), downTimeout)
	defer cancel()
	return nil, errors.Join(err, c.down(ctx, termTimeout))
}

// possible checks the requirements before anything is created.
func (o Options) possible(ctx context.Context, engines []string) error {
	if err := checkDir(o.Dir); err != nil {
		return err
	}
	for i := range o.Controls {
		if err := checkPort(o.HTTPPort + i); err != nil {
			return err
		}
	}
	for _, host := range engines {
		if err := pingEngine(ctx, host); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) bringUp(ctx context.Context, o Options) error {
	if err := c.writeFiles(o); err != nil {
		return err
	}
	o.say("Starting %d control nodes and %d agents in %s.", o.Controls, o.Agents, c.dir)
	if !c.Fenced && o.Agents > 0 {
		o.say("the agents have no outer fence (ecs-fence): run as root")
	}
	return c.start(ctx, o, c.processes(c.Nodes...))
}

// start starts some processes, and waits until the whole cluster is ready.
func (c *cluster) start(ctx context.Context, o Options, processes group) error {
	if err := processes.start(o.Binaries, len(c.Nodes)); err != nil {
		return err
	}
	ready, cancel := context.WithTimeout(ctx, o.Within)
	defer cancel()
	if err := c.waitReady(ready); err != nil {
		if ctx.Err() != nil {
			return ctx.Err() // The caller has given up, so no node is to blame.
		}
		return err
	}
	return nil
}

// waitReady waits until every node of the cluster is ready. It fails if a process ends or
// ctx ends.
func (c *cluster) waitReady(ctx context.Context) error {
	var last error
	for {
		if err := c.processes(c.Nodes...).checkAlive(); err != nil {
			return err
		}
		// A check that was interrupted by the end of ctx says nothing about the nodes.
		if err := c.api().ready(ctx); ctx.Err() == nil || last == nil {
			last = err
		}
		if last == nil {
			return nil
		}
		if wait.Sleep(ctx, 100*time.Millisecond) != nil {
			if late, ok := errors.AsType[*notReady](last); ok {
				return fmt.Errorf("timed out: %w; the end of its log:\n%s", last, c.daemon(late.node).logTail())
			}
			return fmt.Errorf("timed out: %w", last)
		}
	}
}
