package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/docker/docker/client"

	"ecs/agent/runtime/direct"
	"ecs/internal/node"
)

// clean removes what agents of this cluster have left on the machine's engine, and in its
// firewall. An agent that stops leaves the network of its tasks for its next start.
func (o *options) clean(ctx context.Context, log *slog.Logger) (err error) {
	if o.node == nil {
		return nil // it was never part of a cluster
	}
	id := o.node.Identity()
	data, err := node.OpenDataDir(o.DataDir, id.ID) // fails if an agent is running
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, data.Close()) }()
	options := []client.Opt{client.FromEnv, client.WithAPIVersionNegotiation()}
	if o.dockerHost != "" {
		options = append(options, client.WithHost(o.dockerHost))
	}
	engine, err := client.NewClientWithOpts(options...)
	if err != nil {
		return fmt.Errorf("engine address %q: %w", o.dockerHost, err)
	}
	defer engine.Close()
	removed, err := direct.Cleanup(ctx, engine, id.Cluster)
	log.Info("engine cleaned", "cluster", id.Cluster, "removed", removed)
	return err
}
