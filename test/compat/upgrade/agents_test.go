//go:build full

package upgrade

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/compat/installed"
)

// upgradeAgents installs a version on the agents: on one after an orderly stop, which
// lets its tasks finish, and on the other as after a crash, whose tasks the new version
// adopts.
func (c *cluster) upgradeAgents(t *testing.T, l *load, p programs) {
	t.Helper()
	// The witness needs the engine's events. The oldest release's files name neither setting.
	installed.ChangeAgents(t, c.Dir, "runtime: docker\nwarm_count: 0")
	agents := c.agents()
	if err := agents[0].install(life, p); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(life, stepWithin)
	defer cancel()
	n := agents[1]
	client := c.controls()[0].client
	running, err := client.Submit(ctx, api.TaskRequest{Image: image, Command: []string{"sleep", "8"},
		Placement: api.Placement{Zones: []string{n.Zone}}}, api.SubmitOptions{})
	for err == nil && running.State != api.StateRunning && !running.Finished() {
		pause(ctx, 100*time.Millisecond)
		running, err = client.Get(ctx, running.ID)
	}
	if err != nil {
		t.Fatalf("run a task on %s: %v", n.Name, err)
	}
	err = n.replaceAgent(ctx, p)
	ended, errWait := client.Wait(ctx, running.ID)
	if err := errors.Join(err, errWait); err != nil {
		t.Fatalf("adopt the tasks of %s: %v", n.Name, err)
	}
	if ended.ExitCode == nil || *ended.ExitCode != 0 || len(ended.Attempts) != 1 {
		t.Errorf("a task that ran while its agent was upgraded ended as %s (%s) after %d attempts, want 1", ended.Outcome, ended.Reason, len(ended.Attempts))
	}
	l.so(func() { l.results[ended.ID] = ended })
}

// replaceAgent kills an agent and starts that of another version, which finds its containers running.
func (n *node) replaceAgent(ctx context.Context, p programs) error {
	if err := n.daemon.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-n.daemon.ended
	n.runs = p
	daemon, err := n.launch("ecs-agent", "config.yaml", "daemon.log")
	if err != nil {
		return err
	}
	n.daemon = daemon
	return n.ready(ctx)
}
