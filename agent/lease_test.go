package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runner"
	"ecs/internal/task"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

// fenced is the longest time that an attempt with the default lease may keep running without contact with the leader.
const fenced = task.DefaultLease - task.FenceAhead

func TestLostLeaseEndsEveryDefaultAttempt(t *testing.T) {
	inBubble(t, func(c *cluster) {
		short := c.assign("short", command("sleep 1h"))
		pulling := c.assign("pulling", task.Spec{Image: "slow"})
		long := c.assign("long", withLease(command("sleep 2m;exit 4"), 5*time.Minute))
		time.Sleep(5 * time.Second)
		epoch := c.epoch
		c.cutOff()
		cut := c.now()

		time.Sleep(fenced - task.Heartbeat - 100*time.Millisecond)
		if alive := c.engine.alive(); !has(alive, short) || !has(alive, long) {
			t.Errorf("got %v alive before the lease lapsed, want both", alive)
		}
		time.Sleep(task.Heartbeat + 100*time.Millisecond)
		// The container's init ends the program just as the sleep above ends, so wait until it has done so.
		synctest.Wait()
		if alive := c.engine.alive(); !slices.Equal(alive, []task.AttemptID{long}) {
			t.Errorf("got %v alive %s after contact was lost, want the long lease only", alive, fenced)
		}
		runs := c.engine.history(short)
		if len(runs) != 1 || runs[0].end.After(cut.Add(fenced)) {
			t.Errorf("got runs %+v, want one that ended by %s", runs, cut.Add(fenced))
		}

		time.Sleep(20 * time.Second)
		c.net.HealAll()
		h := c.helloNumber(2, 10*time.Second)
		if h.epoch != 0 || !slices.Equal(h.running, []task.AttemptID{long}) {
			t.Errorf("got hello %+v, want a new registration that names the long lease only", h)
		}
		got := c.result(long, 2*time.Minute)
		if got.result.ExitCode != 4 || got.attemptID.Epoch != epoch {
			t.Errorf("got %+v, want code 4 under the old epoch %d", got, epoch)
		}
		for _, tok := range []task.AttemptID{short, pulling} {
			if n := c.results(tok); n != 0 {
				t.Errorf("got %d results of %v, want none: its lease lapsed", n, tok)
			}
		}
		if n := len(c.engine.history(pulling)); n != 0 {
			t.Errorf("got %d runs of an attempt that was forgotten, want none", n)
		}
		if s := c.agent.Status(); s.Running != 0 {
			t.Errorf("got %d running, want none", s.Running)
		}
	})
}

func TestLongLeaseEndsAtItsOwnDeadline(t *testing.T) {
	inBubble(t, func(c *cluster) {
		long := c.assign("long", withLease(command("sleep 1h"), time.Minute))
		time.Sleep(3 * time.Second)
		c.cutOff()
		cut := c.now()
		time.Sleep(5 * time.Minute)
		runs := c.engine.history(long)
		if len(runs) != 1 {
			t.Fatalf("got %d runs, want 1", len(runs))
		}
		end := runs[0].end.Sub(cut)
		if limit := time.Minute - task.FenceAhead; end > limit || end < limit-task.Heartbeat-time.Millisecond {
			t.Errorf("got its end %s after contact was lost, want within a heartbeat of %s", end, limit)
		}
		c.net.HealAll()
		if h := c.helloNumber(2, 10*time.Second); h.epoch != 0 || len(h.running) != 0 {
			t.Errorf("got hello %+v, want a new registration that names nothing", h)
		}
	})
}

func TestAttemptLapsingDuringRegistrationVoidsIt(t *testing.T) {
	inBubble(t, func(c *cluster) {
		long := c.assign("long", withLease(command("sleep 1h"), time.Minute))
		time.Sleep(3 * time.Second)
		c.cutOff()
		time.Sleep(task.DefaultLease)
		// Make the attempt's lease run out while the agent is registering with the leader. The network is repaired 4 s
		// before the attempt is due to be killed. The agent sends its registration request (Hello) within 3.5 s, so the
		// attempt is still running then. The leader takes 4.5 s to respond, so the response comes too late.
		c.settings(func() { c.slowWelcome = 4500 * time.Millisecond })
		_, age := c.agent.lease.State()
		time.Sleep(time.Minute - task.FenceAhead - age - 4*time.Second)
		c.net.HealAll()
		if h := c.helloNumber(2, 3500*time.Millisecond); !has(h.running, long) {
			t.Fatalf("got hello %+v, want one that still names the attempt", h)
		}
		c.settings(func() { c.slowWelcome = 0 })
		time.Sleep(10 * time.Second)
		c.seen(func() {
			last := c.hellos[len(c.hellos)-1]
			if c.stream == nil || last.epoch != 0 || has(last.running, long) || len(c.engine.alive()) != 0 {
				t.Errorf("got last hello %+v, want a registration without the attempt that lapsed", last)
			}
		})
	})
}

func TestResultOfALapsedNodeStillCounts(t *testing.T) {
	inBubble(t, func(c *cluster) {
		tok := c.assign("t1", command("sleep 3s;exit 5"))
		time.Sleep(time.Second)
		c.cutOff()
		time.Sleep(time.Minute)
		c.net.HealAll()
		h := c.helloNumber(2, 10*time.Second)
		if h.epoch != 0 || !has(h.running, tok) {
			t.Errorf("got hello %+v, want a new registration that names the attempt with the result", h)
		}
		if got := c.result(tok, time.Second).result; got.ExitCode != 5 {
			t.Errorf("got code %d, want 5", got.ExitCode)
		}
	})
}

func TestRegistrationWaitsUntilTheEngineConfirmsTheEnd(t *testing.T) {
	inBubble(t, func(c *cluster) {
		tok := c.assign("t1", command("sleep 1h"))
		c.engine.hang("kill")
		c.cutOff()
		time.Sleep(12 * time.Second)
		c.net.HealAll()
		time.Sleep(2 * time.Minute)
		c.seen(func() {
			if len(c.hellos) != 1 {
				t.Fatalf("got hello %+v with the program alive, want none", c.hellos[1:])
			}
		})
		c.engine.heal("kill")
		h := c.helloNumber(2, runner.KillTimeout+2*longestPause)
		runs := c.engine.history(tok)
		if h.epoch != 0 || len(h.running) != 0 || runs[0].end.IsZero() || h.at.Before(runs[0].end) {
			t.Errorf("got hello %+v after runs %+v, want a new registration after the end", h, runs)
		}
	})
}

func TestPausedAgentEndsWhatLapsedBeforeAnythingElse(t *testing.T) {
	inBubble(t, func(c *cluster) {
		running := c.assign("running", command("sleep 1h"))
		creating := c.assign("creating", task.Spec{Image: "slow"})
		time.Sleep(1500 * time.Millisecond)
		woke := c.now()
		c.pause(time.Minute)
		time.Sleep(watchEvery + time.Millisecond)
		runs := c.engine.history(running)
		if len(runs) != 1 || runs[0].end.IsZero() {
			t.Fatalf("got runs %+v %s after the wake, want one that has ended", runs, time.Since(woke))
		}
		h := c.helloNumber(2, 5*time.Second)
		if h.epoch != 0 || len(h.running) != 0 || h.at.Before(runs[0].end) {
			t.Errorf("got hello %+v, want a new registration after the end at %s", h, runs[0].end)
		}
		time.Sleep(5 * time.Second)
		if n := c.results(running) + c.results(creating); n != 0 {
			t.Errorf("got %d results of lapsed attempts, want none", n)
		}
	})
}

func TestPauseWhileTheContainerIsMadeStartsNothing(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.connected(5 * time.Second)
		c.engine.slow("create", 10*time.Millisecond)
		tok := c.assign("t1", command("sleep 1h"))
		time.Sleep(5 * time.Millisecond)
		c.pause(time.Minute)
		time.Sleep(10 * time.Second)
		if n := len(c.engine.history(tok)); n != 0 {
			t.Errorf("got %d runs, want none: the lease lapsed before", n)
		}
		if n := c.engine.left(); n != 0 {
			t.Errorf("got %d containers left, want none", n)
		}
	})
}

func TestStartWhoseTurnComesAfterTheLeaseStartsNothing(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.connected(5 * time.Second)
		c.engine.fault("turn", func(context.Context) error {
			// Move the agent's clock forward while the container waits for its turn to start. The lease has then
			// expired, but the agent has not noticed yet.
			c.pause(time.Minute)
			return nil
		})
		tok := c.assign("t1", command("sleep 1h"))
		time.Sleep(10 * time.Second)
		if c.engine.count("turn") == 0 || c.engine.count("start") != 0 || len(c.engine.history(tok)) != 0 {
			t.Errorf("got %d turns, %d starts, want no start: the lease lapsed before", c.engine.count("turn"), c.engine.count("start"))
		}
		if n := c.engine.left(); n != 0 {
			t.Errorf("got %d containers left, want none", n)
		}
	})
}

func TestStartIsTimedFromItsTurn(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.connected(5 * time.Second)
		c.engine.slow("turn", 2*startTimeout)
		tok := c.assign("t1", command("exit 3"))
		time.Sleep(time.Second)
		c.engine.slow("turn", 0)
		for i := range 12 { // Other tasks start normally while t1 still waits for its turn to start.
			c.assign(fmt.Sprint("other", i), command("exit 0"))
			time.Sleep(10 * time.Second)
		}
		if got := c.result(tok, 3*startTimeout).result; got.Outcome != task.Exited {
			t.Errorf("a start that waits long for the engine: got %s (%s), want exited", got.Outcome, got.Reason)
		}
		c.engine.hang("start")
		tok = c.assign("t2", command("exit 3"))
		if got := c.result(tok, startTimeout+time.Second).result; got.Outcome != task.Interrupted || !strings.Contains(got.Reason, "did not start the container in time") {
			t.Errorf("a start that hangs: got %s (%s), want interrupted", got.Outcome, got.Reason)
		}
	})
}

func TestExpiredEpochEndsAttemptsAndRegistersAnew(t *testing.T) {
	inBubble(t, func(c *cluster) {
		short := c.assign("short", command("sleep 1h"))
		long := c.assign("long", withLease(command("sleep 1h"), time.Minute))
		c.settings(func() { c.expired = true })
		c.say(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Refused{Refused: &ecsv1.Refused{Expired: true, Reason: "too late"}}})
		h := c.helloNumber(2, time.Second)
		if h.epoch != 0 || !slices.Equal(h.running, []task.AttemptID{long}) {
			t.Errorf("got hello %+v, want a new registration that names the long lease only", h)
		}
		if alive := c.engine.alive(); has(alive, short) {
			t.Error("got an attempt alive whose epoch the leader ended, want it ended")
		}
	})
}

// slowRemovals is a log handler that delays the journal when it fails to remove an attempt. The handler blocks for a
// minute on the log message about that failure, and then notifies the test through its channel.
type slowRemovals struct {
	slog.Handler
	seen chan struct{}
}

func (slowRemovals) Enabled(context.Context, slog.Level) bool { return true }
func (h slowRemovals) WithAttrs([]slog.Attr) slog.Handler     { return h }

func (h slowRemovals) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "remove an attempt from the journal") {
		time.Sleep(time.Minute)
		wait.Notify(h.seen)
	}
	return nil
}

func TestSlowRemovalsFromTheJournalEndNoLease(t *testing.T) {
	var slow slowRemovals
	inBubble(t, func(c *cluster) {
		c.assign("ends", command("sleep 2s"))
		time.Sleep(time.Second)
		files, _ := filepath.Glob(filepath.Join(c.cfg.JournalDir, "*-*"))
		marker := slices.Max(files)
		if err := errors.Join(os.Remove(marker), os.MkdirAll(filepath.Join(marker, "full"), 0o700)); err != nil {
			t.Fatal(err)
		}
		stays := c.assign("stays", command("sleep 2m"))
		<-slow.seen
		if !has(c.engine.alive(), stays) {
			t.Error("another task has lost its lease")
		}
	}, func(cfg *Config) {
		slow.seen = make(chan struct{}, 1)
		cfg.Log = slog.New(slow)
	})
}
