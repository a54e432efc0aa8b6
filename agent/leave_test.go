package agent

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/internal/task"
)

func TestLeavingNodeFinishesWhatItCanAndSaysGoodbye(t *testing.T) {
	inBubble(t, func(c *cluster) {
		brief := c.assign("brief", command("sleep 5s;exit 6"))
		endless := c.assign("endless", command("sleep 1h"))
		time.Sleep(time.Second)
		began := c.now()
		c.cancel()
		c.until("the report that it leaves", time.Second, func() bool { return c.beats[len(c.beats)-1].GetUnfit() != "" })
		refused := c.assign("refused", command("exit 0"))
		<-c.ended
		if c.err != nil {
			t.Errorf("got %v, want a clean end", c.err)
		}
		if took := time.Since(began); took < DefaultGrace || took > DefaultGrace+2*time.Second {
			t.Errorf("got an end after %s, want soon after %s", took, DefaultGrace)
		}
		if got := c.result(brief, time.Second).result; got.ExitCode != 6 {
			t.Errorf("got code %d, want 6", got.ExitCode)
		}
		if n := c.results(endless) + c.results(refused); n != 0 {
			t.Errorf("got %d results of what did not end by itself, want none", n)
		}
		if n := len(c.engine.history(refused)); n != 0 {
			t.Errorf("got %d runs of what came while leaving, want none", n)
		}
		c.seen(func() {
			end := c.engine.history(endless)[0].end
			if c.goodbye.IsZero() || end.IsZero() || c.goodbye.Before(end) {
				t.Errorf("got goodbye at %s, the last program's end at %s, want it after", c.goodbye, end)
			}
			if len(c.hellos) != 1 {
				t.Errorf("got %d hellos, want none after the goodbye", len(c.hellos))
			}
		})
		if n := c.engine.left(); n != 0 {
			t.Errorf("got %d containers left, want none", n)
		}
	})
}

func TestIdleNodeLeavesAtOnce(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.connected(5 * time.Second)
		began := c.now()
		c.cancel()
		<-c.ended
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("got an end after %s, want at once", took)
		}
		c.seen(func() {
			if c.goodbye.IsZero() {
				t.Error("got no goodbye, want one")
			}
		})
	})
}

func TestNoGoodbyeWhileAProgramMayRun(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.assign("t1", command("trap;sleep 1h;sleep 1h"))
		c.engine.fail("kill", errors.New("engine hangs"))
		c.engine.fail("remove", errors.New("engine hangs"))
		c.cancel()
		<-c.ended
		if c.err == nil {
			t.Error("got no error with a program alive, want one")
		}
		c.seen(func() {
			if !c.goodbye.IsZero() {
				t.Error("got a goodbye with a program alive, want none")
			}
		})
		c.engine.heal("remove")
		if _, err := c.engine.Reap(t.Context(), c.agent.supervisor.claims); err != nil {
			t.Fatal(err)
		}
	})
}

// A busy engine may need a long time to end a container. The node still leaves cleanly.
func TestLeavingWaitsForASlowEngine(t *testing.T) {
	inBubble(t, func(c *cluster) {
		tok := c.assign("t1", command("trap;sleep 1h;sleep 1h"))
		time.Sleep(time.Second)
		c.engine.fail("kill", errors.New("engine is busy"))
		c.engine.fail("remove", errors.New("engine is busy"))
		c.cancel()
		time.Sleep(DefaultGrace + 20*time.Second)
		c.engine.heal("kill")
		c.engine.heal("remove")
		<-c.ended
		if c.err != nil {
			t.Errorf("got %v, want a clean end", c.err)
		}
		c.seen(func() {
			end := c.engine.history(tok)[0].end
			if c.goodbye.IsZero() || end.IsZero() || c.goodbye.Before(end) {
				t.Errorf("got goodbye at %s, the program's end at %s, want it after", c.goodbye, end)
			}
		})
	})
}

func TestLeavingWithoutALeaderEnds(t *testing.T) {
	inBubble(t, func(c *cluster) {
		tok := c.assign("t1", command("sleep 1h"))
		c.cutOff()
		time.Sleep(time.Second)
		began := c.now()
		c.cancel()
		<-c.ended
		if took := time.Since(began); took > DefaultGrace+flushTimeout+goodbyeTimeout+time.Second {
			t.Errorf("got an end after %s, want it bounded", took)
		}
		if runs := c.engine.history(tok); len(runs) != 1 || runs[0].end.IsZero() {
			t.Errorf("got %+v, want its end", runs)
		}
	})
}

func TestResultsAreHandedOverBeforeGoodbye(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.settings(func() { c.noAcks = true })
		tok := c.assign("t1", command("exit 9"))
		c.result(tok, time.Second)
		c.cancel()
		time.Sleep(time.Second)
		c.settings(func() { c.noAcks = false })
		<-c.ended
		c.seen(func() {
			if n := c.agent.reporter.Unacknowledged(); n != 0 || c.goodbye.IsZero() {
				t.Errorf("got %d results not acknowledged, goodbye %s, want none and one", n, c.goodbye)
			}
		})
	})
}

func TestAgentThatNeverFoundItsEngineEnds(t *testing.T) {
	inBubbleAfter(t, func(c *cluster) { c.engine.hang("probe") }, func(c *cluster) {
		time.Sleep(time.Minute)
		c.cancel()
		<-c.ended
		if c.err != nil {
			t.Errorf("got %v, want a clean end", c.err)
		}
	})
}

// A preempted machine is switched off 30 s after the notice. Before that the agent has told the
// leader which tasks to run elsewhere, even if nobody fetches its output.
func TestAPreemptedNodeSaysGoodbyeInTime(t *testing.T) {
	inBubble(t, func(c *cluster) {
		old := c.spool.Create(task.AttemptID{Task: "old", Attempt: 1, Epoch: 3}, 16<<20) // output to hand over
		if _, err := old.Stdout().Write(make([]byte, 100_000)); err != nil {
			t.Fatal(err)
		}
		old.Finish()
		brief := c.assign("brief", command("sleep 9s;exit 6"))
		endless := c.assign("endless", command("sleep 1h"))
		time.Sleep(time.Second)
		began := c.now()
		c.kill(&Preempt{Within: 30 * time.Second})
		<-c.ended
		if c.err != nil {
			t.Errorf("got %v, want a clean end", c.err)
		}
		if got := c.result(brief, time.Second).result; got.ExitCode != 6 {
			t.Errorf("got code %d, want 6", got.ExitCode)
		}
		c.seen(func() {
			end := c.engine.history(endless)[0].end
			if took := end.Sub(began); took < 9*time.Second || took > 12*time.Second {
				t.Errorf("the endless task ended after %s, want 10 s", took)
			}
			if took := c.goodbye.Sub(began); c.goodbye.IsZero() || took < 15*time.Second || took > 27*time.Second {
				t.Errorf("got the goodbye after %s, want it before 30 s and after some time for the output", took)
			}
		})
	}, func(cfg *Config) { cfg.Grace = time.Minute })
}

// The notice can come after the signal that stops the agent. Nobody fetches the output here, so
// the time until the goodbye shows that the agent has offered it.
func TestALateNoticeOfPreemptionStillHandsOutputOver(t *testing.T) {
	var notice atomic.Pointer[Preempt]
	inBubble(t, func(c *cluster) {
		old := c.spool.Create(task.AttemptID{Task: "old", Attempt: 1, Epoch: 3}, 16<<20)
		if _, err := old.Stdout().Write(make([]byte, 100_000)); err != nil {
			t.Fatal(err)
		}
		old.Finish()
		c.assign("brief", command("sleep 5s"))
		time.Sleep(time.Second)
		began := c.now()
		c.cancel()
		time.Sleep(time.Second)
		notice.Store(&Preempt{Within: 30 * time.Second})
		<-c.ended
		c.seen(func() {
			if took := c.goodbye.Sub(began); c.goodbye.IsZero() || took < 15*time.Second || took > 27*time.Second {
				t.Errorf("got the goodbye after %s, want it before 30 s and after some time for the output", took)
			}
		})
	}, func(cfg *Config) { cfg.Preempted = notice.Load })
}

// The leader of these tests cannot move sandboxes, like that of an earlier release.
func TestLeavingNodeTriesToMoveEvenALateSandboxButNotForLong(t *testing.T) {
	inBubble(t, func(c *cluster) {
		sandbox := command("sleep 1h")
		sandbox.Idle = true
		c.assign("early", sandbox)
		time.Sleep(time.Second)
		began := c.now()
		c.cancel()
		c.until("the report that it leaves", time.Second, func() bool { return c.beats[len(c.beats)-1].GetUnfit() != "" })
		c.assign("late", sandbox)
		<-c.ended
		moves := c.agent.Status().Moves
		if took := time.Since(began); c.err != nil || took > DefaultGrace+2*time.Second || len(moves) != 2 || !strings.Contains(moves[0].Failure, "too old") {
			t.Errorf("got %v and %+v after %s, want both sandboxes given up soon after %s", c.err, moves, took, DefaultGrace)
		}
	})
}
