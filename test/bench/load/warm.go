package main

import (
	"context"
	"fmt"
	"maps"
	"time"

	"ecs/test/images"
)

const (
	// warmEach is the maximum number of warm containers of each agent. With it a single
	// task finds one on every node.
	warmEach = 4
	// fullWithin is how long it may take until all of them are ready.
	fullWithin = 60 * time.Second
	lookAgain  = 10 * time.Millisecond
)

// pool is the warm containers of a cluster.
type pool struct {
	size int             // their number when all are ready
	seen map[string]bool // the containers when all were ready last time
	used bool            // a task has used one since then
}

// prime requests the maximum number of warm containers from all agents until the cluster
// is stopped. Those that tasks cause would be removed while other ways are measured.
func (c *cluster) prime(ctx context.Context) error { return c.primeWith(ctx, images.Busybox, warmEach) }

func (c *cluster) primeWith(ctx context.Context, image string, each int) error {
	for _, n := range c.Nodes {
		if n.Role == "agent" {
			c.pool.size += each
		}
	}
	if _, err := c.api.Warm(ctx, image, c.pool.size); err != nil {
		return fmt.Errorf("wait for warm containers: %w", err)
	}
	return c.full(ctx)
}

// full returns once the used container is removed and a new one is ready.
func (c *cluster) full(ctx context.Context) error {
	return c.filled(ctx, fullWithin)
}

func (c *cluster) filled(ctx context.Context, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for {
		now, others, err := c.look(ctx)
		if err != nil {
			return err
		}
		if len(now) == c.pool.size && others == 0 && (!c.pool.used || !maps.Equal(now, c.pool.seen)) {
			c.pool.seen, c.pool.used = now, false
			return nil
		}
		if err := pause(ctx, lookAgain); err != nil {
			return fmt.Errorf("there are %d warm containers and %d others; want %d and no others: %w", len(now), others, c.pool.size, err)
		}
	}
}

// warmWays returns the ways that find a warm container each time.
func (c *cluster) warmWays() []way {
	ways := []way{
		c.leader.way("ECS warm, through the leader", nil),
		c.follower.way("ECS warm, through a follower", nil),
	}
	for i := range ways {
		do, told := ways[i].do, ways[i].told
		ways[i].ready = c.full
		ways[i].do = func(ctx context.Context) error {
			err := do(ctx)
			c.pool.used = told().Warm == "hit"
			return err
		}
	}
	return ways
}
