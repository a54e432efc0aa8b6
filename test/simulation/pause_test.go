package simulation_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"ecs/internal/objectstore/storetest"
	"ecs/proto/api"
	"ecs/test/simulation"
)

func (c stored) idleBox(req api.TaskRequest) *api.Sandbox {
	c.T.Helper()
	req.Image, req.Idle = simulation.Script().Image, true
	client := c.Client.As("user")
	t, err := client.Submit(c.T.Context(), req, api.SubmitOptions{})
	c.must(err)
	c.Until(time.Minute, "the sandbox runs", func() bool { return c.get(t.ID).State == api.StateRunning })
	return client.Sandbox(t.ID)
}

func TestAPauseAtTheDeadlineWaitsForTheStore(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		const minute = api.Duration(time.Minute)
		patient := c.idleBox(api.TaskRequest{OnDeadline: api.OnDeadlinePause, Timeouts: api.Timeouts{Total: minute, Paused: 2 * minute}})
		short := c.idleBox(api.TaskRequest{OnDeadline: api.OnDeadlinePause, Timeouts: api.Timeouts{Run: minute}})
		c.store.Fail(storetest.Down)
		time.Sleep(5 * time.Minute)
		for _, box := range []*api.Sandbox{patient, short} {
			if got := c.get(box.ID()); got.State != api.StateRunning || !strings.Contains(got.PauseError, "object store") {
				c.T.Fatalf("after its deadline: %+v", got)
			}
		}
		time.Sleep(3 * time.Minute)
		if got := c.get(short.ID()); !got.Finished() {
			c.T.Errorf("after its allowance: %+v", got)
		}
		c.store.Fail(nil)
		c.Until(3*time.Minute, "the pause", func() bool { return c.get(patient.ID()).Paused != nil })
		time.Sleep(2*time.Minute + time.Second)
		if got := c.get(patient.ID()); got.Outcome != api.OutcomeDeadlineExceeded || !strings.Contains(got.Reason, "timeouts.paused") || got.PauseError != "" {
			c.T.Errorf("after its expiry: %+v", got)
		}
		c.awaitObjects(0, time.Minute, "its files go")
	})
}

func TestAPausedSandboxResumesAfterARestoreOnAnotherMachine(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 3}, func(c stored) {
		ctx, box := c.T.Context(), c.idleBox(api.TaskRequest{Timeouts: api.Timeouts{Queue: api.Duration(time.Minute)}})
		first := c.get(box.ID()).Node
		for range 3 {
			got, err := box.Resume(ctx, 0)
			if c.must(err); got.Node != first {
				c.T.Errorf("it resumes on %s, although %s has its layers", got.Node, first)
			}
			_, err = box.Pause(ctx)
			c.must(err)
		}
		backup := c.Leader().Backup()
		c.Controls[0].Crash()
		restored := c.Restore(backup)
		c.Replace(restored)
		restored.Start()
		for _, a := range c.Agents {
			c.Until(2*time.Minute, "the agent follows", func() bool { return restored.Snapshot().RegisteredSinceRecovery(a.ID()) })
			if string(a.ID()) == first {
				c.Kill(a)
			}
		}
		box = c.Client.As("user").Sandbox(box.ID())
		if _, err := box.Resume(ctx, 0); !errors.Is(err, &api.Problem{Code: api.CodePaused}) {
			c.T.Fatalf("while the lost cluster may still run it: got %v", err)
		}
		time.Sleep(21 * time.Minute)
		restored.Crash()
		restored.Restart() // a later leader does not hold it back again
		got, err := box.Resume(ctx, 0)
		if c.must(err); got.Node == first {
			c.T.Errorf("got %+v", got)
		}
		c.must(box.Kill(ctx))
	})
}
