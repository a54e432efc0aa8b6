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

const oneMinute = api.Duration(time.Minute)

// use makes a call that reaches the agent of a sandbox. It goes no further, because the simulated containers have no helper.
func (c stored) use(boxes ...*api.Sandbox) {
	c.T.Helper()
	for _, box := range boxes {
		if _, err := box.Stat(c.T.Context(), "/"); !errors.Is(err, &api.Problem{Code: api.CodeNoExec}) {
			c.T.Fatalf("a call into the sandbox: got %v", err)
		}
	}
}

// wantUndisturbed checks that the sandboxes still have their first containers, and deadlines that have not long passed.
func (c stored) wantUndisturbed(when string, boxes ...*api.Sandbox) {
	c.T.Helper()
	for _, box := range boxes {
		if got := c.get(box.ID()); got.State != api.StateRunning || got.LastAttempt() != 1 || got.PauseError != "" || time.Since(got.Deadline) > time.Second {
			c.T.Fatalf("%s: got %+v", when, got)
		}
	}
}

func TestUseKeepsASandboxRunning(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		ends := c.idleBox(api.TaskRequest{SaveEvery: new(api.Duration(10 * time.Second)), OnDeadline: api.OnDeadlineEnd, Timeouts: api.Timeouts{Idle: oneMinute}})
		pauses := c.idleBox(api.TaskRequest{SaveEvery: new(api.Duration(10 * time.Second)), OnDeadline: api.OnDeadlinePause, Timeouts: api.Timeouts{Idle: oneMinute}})
		follows := c.idleBox(api.TaskRequest{OnDeadline: api.OnDeadlinePause, AutoResume: true, Timeouts: api.Timeouts{Total: oneMinute}})
		all := []*api.Sandbox{ends, pauses, follows}
		if left := time.Until(c.get(ends.ID()).Deadline); left < 100*time.Hour {
			c.T.Errorf("the default deadline ends a sandbox with an idle timeout in %v", left)
		}
		_, err := ends.SetDeadline(c.T.Context(), time.Hour)
		c.must(err)
		for round := range 8 {
			c.use(all...)
			switch round {
			case 2:
				c.Kill(c.Agents[0])
				time.Sleep(70 * time.Second)
				c.Agents[0].Revive()
			case 5:
				c.Controls[0].Crash()
				c.Controls[0].Restart()
			}
			time.Sleep(40 * time.Second)
			c.wantUndisturbed("between two calls", all...)
		}
		for _, box := range all {
			_, _ = box.Commands(c.T.Context()) // this reaches the agent, but is not use
		}
		time.Sleep(25 * time.Second)
		if got := c.get(ends.ID()); got.Outcome != api.OutcomeDeadlineExceeded || !strings.Contains(got.Reason, "idle timeout of 1m") {
			c.T.Errorf("with on_deadline end: got %+v", got)
		}
		for box, cause := range map[*api.Sandbox]string{pauses: api.PauseIdle, follows: api.PauseDeadline} {
			if got := c.get(box.ID()).Paused; got == nil || got.Cause != cause || !strings.Contains(got.Reason, cause) {
				c.T.Fatalf("got the pause %+v, want the cause %s", got, cause)
			}
		}

		forks, err := pauses.Fork(c.T.Context(), api.ForkRequest{})
		c.must(err)
		_, err = pauses.Resume(c.T.Context(), 0)
		c.must(err)
		for _, wantPaused := range []bool{false, true} {
			time.Sleep(40 * time.Second)
			for _, box := range append(forks, pauses) {
				if got := c.get(box.ID()); (got.Paused != nil) != wantPaused {
					c.T.Errorf("after a fork or a resume: got %+v, want paused: %v", got, wantPaused)
				}
			}
		}
		for _, box := range append(forks, pauses, follows) {
			c.must(box.Close(c.T.Context()))
		}
	})
}

func TestUseDoesNotMoveEveryDeadline(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		for _, req := range []api.TaskRequest{
			{OnDeadline: api.OnDeadlinePause, Timeouts: api.Timeouts{Total: 2 * oneMinute}},
			{OnDeadline: api.OnDeadlinePause, AutoResume: true, Timeouts: api.Timeouts{Total: oneMinute, Run: 2 * oneMinute}},
		} {
			box := c.idleBox(req)
			for range 10 {
				time.Sleep(10 * time.Second)
				c.use(box)
			}
			c.wantUndisturbed("before its limit", box)
			c.Until(15*time.Second, "the pause", func() bool { return c.get(box.ID()).Paused != nil })
			c.must(box.Close(c.T.Context()))
		}
	})
}

func TestAPauseForLackOfUseGivesWayToACall(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		c.Agents[0].Engine().SlowCopy(20 * time.Second)
		for _, limits := range []api.Timeouts{{Idle: oneMinute}, {Total: oneMinute}} {
			box := c.idleBox(api.TaskRequest{OnDeadline: api.OnDeadlinePause, AutoResume: true, Timeouts: limits})
			time.Sleep(70 * time.Second)
			c.use(box)
			time.Sleep(50 * time.Second)
			c.wantUndisturbed("after a call during its pause", box)
			c.Until(time.Minute, "the pause", func() bool { return c.get(box.ID()).Paused != nil })
			c.must(box.Close(c.T.Context()))
		}
	})
}

func TestAnIdleTimeoutLosesNoFilesThatAreToBeSaved(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		limits := api.Timeouts{Idle: api.Duration(3 * time.Second)}
		c.Agents[0].Engine().SlowCopy(6 * time.Second)
		box := c.idleBox(api.TaskRequest{Timeouts: limits})
		_, err := box.Commit(c.T.Context(), "slow")
		c.must(err)
		_, err = box.Pause(c.T.Context())
		c.must(errors.Join(err, box.Close(c.T.Context())))

		box = c.idleBox(api.TaskRequest{OnDeadline: api.OnDeadlinePause, Timeouts: limits})
		c.store.Fail(storetest.Down)
		c.Until(5*time.Minute, "the pause fails", func() bool { return c.get(box.ID()).PauseError != "" })
		c.store.Fail(nil)
		c.Until(5*time.Minute, "the pause", func() bool { return c.get(box.ID()).Paused != nil })
		c.must(box.Close(c.T.Context()))
	})
}
