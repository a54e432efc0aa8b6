package agent

import (
	"testing"
	"time"

	"ecs/agent/runner"
	"ecs/agent/runtime/fake"
	"ecs/internal/task"
)

// withGrace returns a spec whose program has that long after its stop signal.
func withGrace(s task.Spec, grace time.Duration) task.Spec {
	s.Timeouts.Grace = grace
	return s
}

func TestCancelledProgramsHaveTimeToEnd(t *testing.T) {
	const ignores = "trap;sleep 1h;sleep 1h"
	for name, tt := range map[string]struct {
		spec   task.Spec
		asked  time.Duration // of the request
		took   time.Duration
		code   int // -1: it was killed
		stdout string
	}{
		"it saves its work":         {spec: command("trap;sleep 1h;print saved;exit 0"), stdout: "saved"},
		"it uses its time":          {spec: command("trap;sleep 1h;sleep 9s;exit 3"), took: 9 * time.Second, code: 3},
		"it does not handle it":     {spec: command("sleep 1h"), code: 143},
		"it ignores it":             {spec: command(ignores), took: task.DefaultGrace, code: -1},
		"it has more time":          {spec: withGrace(command(ignores), time.Minute), took: time.Minute, code: -1},
		"it has no time":            {spec: withGrace(command(ignores), task.NoGrace), code: -1},
		"the request gives it none": {spec: command(ignores), asked: task.NoGrace, code: -1},
		"the request gives it more": {spec: command(ignores), asked: time.Minute, took: time.Minute, code: -1},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(c *cluster) {
				tok := c.assign("t1", tt.spec)
				time.Sleep(time.Second)
				began := time.Now()
				c.stopTask(tok, tt.asked)
				got := c.result(tok, 2*time.Minute).result
				if took := time.Since(began); took < tt.took || took > tt.took+time.Second {
					t.Errorf("got the result after %s, want %s", took, tt.took)
				}
				code := -1
				if got.StopExitCode != nil {
					code = *got.StopExitCode
				}
				if got.Outcome != task.Cancelled || got.HasExit || code != tt.code || string(got.Stdout.Head) != tt.stdout {
					t.Errorf("got %+v, code %d, want cancelled with code %d and %q", got, code, tt.code, tt.stdout)
				}
				if n := c.engine.count("stop"); (n == 1) != (tt.took > 0 || tt.code >= 0) {
					t.Errorf("got %d stop signals", n)
				}
			})
		})
	}
}

func TestASecondStopCanOnlyShortenTheTime(t *testing.T) {
	inBubble(t, func(c *cluster) {
		tok := c.assign("t1", command("trap;sleep 1h;sleep 1h"))
		time.Sleep(time.Second)
		began := time.Now()
		c.stopTask(tok, 0)
		time.Sleep(time.Second)
		c.stopTask(tok, time.Hour)
		time.Sleep(time.Second)
		c.stopTask(tok, 3*time.Second)
		c.result(tok, time.Minute)
		if took := time.Since(began); took < 5*time.Second || took > 6*time.Second {
			t.Errorf("got the result after %s, want 5s", took)
		}
		if n := c.engine.count("stop"); n != 1 {
			t.Errorf("got %d stop signals, want one", n)
		}
	})
}

func TestNoGraceBeyondTheLease(t *testing.T) {
	inBubble(t, func(c *cluster) {
		tok := c.assign("t1", withGrace(command("trap;sleep 1h;sleep 1h"), time.Hour))
		time.Sleep(time.Second)
		c.cancelTask(tok)
		time.Sleep(time.Second)
		last := time.Now()
		c.cutOff()
		time.Sleep(time.Minute)
		end := c.engine.history(tok)[0].end
		if took := end.Sub(last); end.IsZero() || took > fenced {
			t.Errorf("got its end after %s without contact, want at most %s", took, fenced)
		}
	})
}

// A node that leaves has other nodes run its tasks again, also if their programs end by
// themselves after the stop signal.
func TestLeavingNodeSendsStopSignals(t *testing.T) {
	inBubble(t, func(c *cluster) {
		saves := c.assign("saves", command("trap;sleep 1h;sleep 2s;exit 0"))
		ignores := c.assign("ignores", command("trap;sleep 1h;sleep 1h"))
		none := c.assign("none", withGrace(command("trap;sleep 1h;sleep 1h"), task.NoGrace))
		stopping := c.assign("stopping", withGrace(command("trap;sleep 1h;sleep 1h"), time.Hour))
		time.Sleep(time.Second)
		c.cancelTask(stopping)
		began := time.Now()
		c.cancel()
		<-c.ended
		if c.err != nil {
			t.Errorf("got %v, want a clean end", c.err)
		}
		for tok, want := range map[task.AttemptID]time.Duration{saves: 2 * time.Second, ignores: runner.LeaveGrace, none: 0, stopping: runner.LeaveGrace} {
			took := c.engine.history(tok)[0].end.Sub(began) - DefaultGrace
			if took < want || took > want+time.Second {
				t.Errorf("%s: got its end %s after the node's grace, want %s", tok.Task, took, want)
			}
			if n := c.results(tok); n != 0 && tok != stopping {
				t.Errorf("%s: got %d results, want none", tok.Task, n)
			}
		}
	})
}

// The next process of the agent continues the grace period, without another signal.
func TestGraceOutlivesTheAgent(t *testing.T) {
	for name, tt := range map[string]struct {
		script string
		took   time.Duration
		ends   bool
	}{
		"ends":       {"trap 1h;sleep 6s;exit 3", 6 * time.Second, true},
		"is killed":  {"trap 1h;sleep 1h", task.DefaultGrace, false},
		"meanwhile":  {"trap 1h;sleep 2s;exit 3", 4 * time.Second, true},
		"one signal": {"trap 1h;trap 6s;exit 3", 6 * time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			inRestarts(t, func(c *cluster, engine *fake.Engine) {
				c.connected(5 * time.Second)
				time.Sleep(2 * time.Second) // because time 0 means no contact, and so no lease to resume
				tok := c.assign("t1", command(tt.script))
				time.Sleep(time.Second)
				began := time.Now()
				c.cancelTask(tok)
				time.Sleep(time.Second)
				c.killAgent(engine)
				time.Sleep(3 * time.Second)
				c.restart(engine)
				got := c.result(tok, time.Minute).result
				if took := time.Since(began); took < tt.took || took > tt.took+time.Second {
					t.Errorf("got the result after %s, want %s", took, tt.took)
				}
				if got.Outcome != task.Cancelled || (got.StopExitCode != nil) != tt.ends {
					t.Errorf("got %+v, want cancelled, ended by itself: %t", got, tt.ends)
				}
			})
		})
	}
}
