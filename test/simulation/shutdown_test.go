package simulation_test

import (
	"strings"
	"testing"
	"time"

	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// savedBox returns a running sandbox that has a deadline of one hour, and was saved without a pause. A commit stands
// in for a periodic save, which the fake engine does not offer.
func (c moving) savedBox() task.ID {
	c.T.Helper()
	box := c.idleBox(api.TaskRequest{OnDeadline: api.OnDeadlineEnd})
	_, err := box.Commit(c.T.Context(), "saved:1")
	c.must(err)
	id := task.ID(box.ID())
	c.Until(time.Minute, "the save", func() bool { return c.task(id).Saved != nil })
	return id
}

// shutDown stops the agent and then the control node, and starts both again after the outage.
func (c moving) shutDown(outage time.Duration) {
	c.T.Helper()
	c.leave(nil, time.Minute)
	c.Controls[0].Stop()
	time.Sleep(outage)
	c.Controls[0].Start()
	c.old.Start()
	c.Ready(time.Minute, 1)
}

// losePower crashes both machines, and boots them after the outage.
func (c moving) losePower(outage time.Duration) {
	c.T.Helper()
	c.Controls[0].Crash()
	c.old.Crash()
	time.Sleep(outage)
	c.Controls[0].Restart()
	c.old.Restart()
	c.Ready(time.Minute, 1)
}

// wantPaused checks that a sandbox is kept for the default time, and that a resume gives it a whole hour.
func (c moving) wantPaused(id task.ID, cause, reason string) {
	c.T.Helper()
	time.Sleep(time.Minute)
	got := c.get(string(id))
	if got.Paused == nil {
		c.T.Fatalf("the sandbox is %s (%s: %s), want it paused", got.State, got.Outcome, got.Reason)
	}
	if got.Paused.Cause != cause || !strings.Contains(got.Paused.Reason, reason) {
		c.T.Errorf("got %+v, want the cause %s and %q", got.Paused, cause, reason)
	}
	if kept := got.Paused.Expires.Sub(got.Paused.Since); kept != task.DefaultPaused {
		c.T.Errorf("it is kept for %s, want %s", kept, task.DefaultPaused)
	}
	_, err := c.Client.As("user").Sandbox(string(id)).Resume(c.T.Context(), 0)
	c.must(err)
	if left := time.Until(c.task(id).Deadline()); left.Round(time.Minute) != time.Hour {
		c.T.Errorf("after the resume it has %s, want an hour", left)
	}
}

func TestASavedSandboxStaysPausedIfAnOutageCoversItsDeadline(t *testing.T) {
	const missed, lost = "could not start again before its deadline", "has lost all changes since"
	for name, test := range map[string]struct {
		outage        func(moving)
		cause, reason string
	}{
		"a planned shutdown": {func(c moving) { c.shutDown(2 * time.Hour) }, api.PauseResumeFailed, missed},
		"a power failure":    {func(c moving) { c.losePower(2 * time.Hour) }, api.PauseLost, lost},
		"the control node is down for longer than the lease": {func(c moving) {
			c.Controls[0].Crash()
			c.Kill(c.old) // a simulated hour is cheaper without an agent that retries
			time.Sleep(2 * time.Hour)
			c.Controls[0].Restart()
			c.old.Revive()
		}, api.PauseLost, lost},
		"a power failure that only the control node survives": {func(c moving) {
			c.Controls[0].Crash()
			c.old.Crash()
			time.Sleep(2 * time.Hour)
			c.Controls[0].Restart()
			c.AddAgent()
			time.Sleep(6 * time.Minute)
		}, api.PauseLost, lost},
		"a restore": {func(c moving) {
			backup := c.Leader().Backup()
			c.old.Crash()
			c.restoreAfter(2*time.Hour, backup)
			c.old.Restart()
			time.Sleep(6 * time.Minute)
		}, api.PauseLost, "restored"},
		"a restore during a move": {func(c moving) {
			c.leave(nil, time.Minute)
			c.restoreAfter(2*time.Hour, c.Leader().Backup())
			c.old.Start()
			time.Sleep(6 * time.Minute)
		}, api.PauseResumeFailed, missed},
	} {
		t.Run(name, func(t *testing.T) {
			withLeavingAgent(t, 1, func(c moving) {
				id := c.savedBox()
				test.outage(c)
				c.wantPaused(id, test.cause, test.reason)
			})
		})
	}
}

func TestASavedSandboxGetsTheTimeOfAShorterOutageBack(t *testing.T) {
	withLeavingAgent(t, 1, func(c moving) {
		id := c.savedBox()
		c.shutDown(55 * time.Minute)
		c.Until(time.Minute, "the sandbox runs again", func() bool { return c.task(id).State == task.Running })
		if left := time.Until(c.task(id).Deadline()); left.Round(5*time.Minute) != time.Hour {
			c.T.Errorf("after a shutdown it has %s, want nearly its whole hour", left)
		}
		c.losePower(55 * time.Minute)
		c.Until(time.Minute, "the sandbox is paused", func() bool { return c.task(id).Paused != nil })
		if left := time.Until(c.task(id).Expires()); left.Round(5*time.Minute) != time.Hour {
			c.T.Errorf("after a power failure it has %s, want nearly its whole hour", left)
		}
	})
}

func TestASavedSandboxThatRunsThroughAnOutageIsPausedIfThatCoversItsDeadline(t *testing.T) {
	withLeavingAgent(t, 1, func(c moving) {
		overdue, later := c.savedBox(), c.savedBox()
		for id, left := range map[task.ID]time.Duration{overdue: time.Minute, later: 150 * time.Second} {
			_, err := c.Client.As("user").SetDeadline(c.T.Context(), string(id), left)
			c.must(err)
		}
		c.Controls[0].Crash()
		time.Sleep(2 * time.Minute) // This is less than the lease.
		c.Controls[0].Restart()
		c.Ready(time.Minute, 1)
		c.wantPaused(overdue, api.PauseDeadline, "paused at its deadline")
		if got := c.get(string(later)); got.Outcome != api.OutcomeDeadlineExceeded {
			c.T.Errorf("the sandbox with a deadline after the outage is %s (%s), want it ended", got.State, got.Outcome)
		}
	})
}

func TestASandboxThatCannotBePausedAfterAnOutageIsStoppedAndKeepsItsLastSave(t *testing.T) {
	withLeavingAgent(t, 1, func(c moving) {
		id := c.savedBox()
		_, err := c.Client.As("user").SetDeadline(c.T.Context(), string(id), time.Minute)
		c.must(err)
		c.Controls[0].Crash()
		c.store.Fail(storetest.Down)
		time.Sleep(2 * time.Minute)
		c.Controls[0].Restart()
		c.Ready(time.Minute, 1)
		c.Until(15*time.Minute, "the sandbox stops", func() bool { return c.task(id).State != task.Running })
		if got := c.get(string(id)); got.Paused == nil || got.Paused.Cause != api.PauseLost {
			c.T.Errorf("got %+v (%s), want it back at its last save", got.Paused, got.Reason)
		}
	})
}

func TestAPausedSandboxDoesNotExpireDuringAnOutage(t *testing.T) {
	withLeavingAgent(t, 1, func(c moving) {
		const kept = 5 * time.Minute
		box := c.idleBox(api.TaskRequest{Timeouts: api.Timeouts{Paused: api.Duration(kept)}})
		_, err := box.Pause(c.T.Context())
		c.must(err)
		c.shutDown(time.Hour)
		time.Sleep(kept - time.Minute)
		got := c.get(box.ID())
		if got.Paused == nil || !strings.Contains(got.Paused.Reason, "while the cluster was down") {
			c.T.Fatalf("got %+v (%s), want it paused, with the outage in its reason", got.Paused, got.Reason)
		}
		c.awaitObjects(0, 3*time.Minute, "its files go at the end of the second period")
	})
}

func TestAProgramThatARestoreHasEndedIsNotCalledASandbox(t *testing.T) {
	withLeavingAgent(t, 1, func(c moving) {
		program := simulation.Script("sleep", "50s")
		program.Delivery, program.Exec = api.DeliveryAtMostOnce, true // `ecsctl run --detach` sets Exec
		id := c.place("user", program, task.Running)
		backup := c.Leader().Backup()
		c.old.Crash()
		c.restoreAfter(time.Minute, backup)
		c.old.Restart()
		time.Sleep(6 * time.Minute)
		got := c.get(string(id))
		if got.Outcome != api.OutcomeNodeLost || !strings.Contains(got.Reason, "restored") {
			c.T.Fatalf("got %s (%s), want a loss that names the restore", got.Outcome, got.Reason)
		}
		if reasons := got.Reason + got.Attempts[0].Reason; strings.Contains(reasons, "sandbox") {
			c.T.Errorf("got the reasons %q", reasons)
		}
	})
}
