package devcluster

import (
	"context"
	"syscall"
	"time"

	"ecs/internal/wait"
)

const (
	// restartPause is RestartSec of the agent's systemd unit.
	restartPause  = time.Second
	restartWithin = time.Minute
)

// RestartAgents ends the agents of the cluster in dir with a signal, and starts them again as systemd
// would. It returns when they are ready.
func RestartAgents(ctx context.Context, dir, binaries string, s syscall.Signal) error {
	c, err := open(dir)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, restartWithin)
	defer cancel()
	agents := c.processes(c.Nodes...).only(isAgent)
	if err := agents.end(ctx, s, restartWithin); err != nil {
		return err
	}
	if err := wait.Sleep(ctx, restartPause); err != nil {
		return err
	}
	if err := agents.start(binaries, len(c.Nodes)); err != nil {
		return err
	}
	return c.waitReady(ctx)
}
