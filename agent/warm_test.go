package agent

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/fake"
	"ecs/agent/warm"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// warmed gives the agent a pool of warm containers.
func warmed(cfg *Config) { cfg.WarmCount, cfg.WarmMemory = 4, 1<<30 }

// learn gives the shape of a command the demand of two requests.
func learn(c *cluster) {
	for range 2 {
		learned++
		c.result(c.assign(fmt.Sprint("learn", learned), command("exit 0")), 5*time.Second)
	}
}

var learned int

func TestSecondTaskIsWarm(t *testing.T) {
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		if got := c.helloNumber(1, 5*time.Second).node.Attributes[task.AttributeWarmSlots]; got != "4" {
			t.Errorf("got %q warm slots at the registration, want 4", got)
		}
		engine.Slow(10*time.Millisecond, 150*time.Millisecond)
		for i, want := range []string{warm.First, warm.Hit, warm.Hit, warm.Hit} {
			tok := c.assign(string(rune('a'+i)), command("print x; exit 3"))
			r := c.result(tok, 5*time.Second)
			if r.result.ExitCode != 3 || string(r.result.Stdout.Head) != "x" || r.timings.Warm != want {
				t.Errorf("got %+v, %s; want code 3, %s", r.result, r.timings.Warm, want)
			}
			if took := r.timings.Create + r.timings.Start; (took == 0) != (want == warm.Hit) {
				t.Errorf("%s: create and start took %s", want, took)
			}
			time.Sleep(2 * time.Second)
		}
		checkContainers(t, engine.History())
		if n := engine.WarmCount("n1"); n < 1 || n > 4 {
			t.Errorf("got %d warm containers, want 1 to 4", n)
		}
	}, warmed)
}

// striker ends warm containers right after they are bound.
type striker struct {
	runtime.Runtime
	engine *fake.Engine
}

type struck struct {
	runtime.WarmContainer
	engine *fake.Engine
}

func (s *striker) StartWarm(ctx context.Context, p runtime.WarmSpec) (runtime.WarmContainer, error) {
	c, err := s.Runtime.StartWarm(ctx, p)
	return struck{c, s.engine}, err
}

func (s struck) Bind(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	c, err := s.WarmContainer.Bind(ctx, o)
	s.engine.KillWarm("n1")
	return c, err
}

func TestWarmContainerThatEndsCostsNoAttempt(t *testing.T) {
	s := &striker{}
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		s.engine = engine
		learn(c)
		time.Sleep(2 * time.Second)
		tok := c.assign("t2", command("print x; exit 3"))
		r := c.result(tok, 5*time.Second)
		if r.result.ExitCode != 3 || string(r.result.Stdout.Head) != "x" || r.timings.Warm != warm.Ended {
			t.Errorf("got %+v, %s; want code 3, %s", r.result, r.timings.Warm, warm.Ended)
		}
		if runs := engine.History(); len(runs) != 3 {
			t.Errorf("got %d runs, want 3", len(runs))
		}
	}, warmed, func(cfg *Config) { s.Runtime, cfg.Runtime = cfg.Runtime, s })
}

// TestBadRequestsCostNoContainer: a task that can't run leaves the warm container for
// others.
func TestBadRequestsCostNoContainer(t *testing.T) {
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		learn(c)
		time.Sleep(2 * time.Second)
		before := engine.Containers("")
		r := c.result(c.assign("t1", command("")), 5*time.Second)
		if r.result.Outcome != task.StartFailed || r.timings.Warm != "" {
			t.Errorf("got %+v, %q; want start_failed", r.result, r.timings.Warm)
		}
		left := engine.Containers("")
		if len(before) != 2 || !slices.Equal(before, left[:min(2, len(left))]) {
			t.Errorf("got %v, want %v still", left, before)
		}
		if r := c.result(c.assign("t2", command("exit 3")), 5*time.Second); r.timings.Warm != warm.Hit || r.result.ExitCode != 3 {
			t.Errorf("got %+v, %s; want a hit", r.result, r.timings.Warm)
		}
	}, warmed)
}

// forgetful is an engine that loses an image once, when a warm container has ended.
type forgetful struct {
	striker
	creates int
}

func (f *forgetful) Create(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	if f.creates++; f.creates == 3 { // after two tasks that made the pool learn the shape
		return nil, &runtime.Failure{Outcome: task.ImageNotFound, Reason: "gone", Err: runtime.ErrNoImage}
	}
	return f.striker.Create(ctx, o)
}

func TestColdStartAfterAWarmOneGetsTheImageAgain(t *testing.T) {
	f := &forgetful{}
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		f.engine = engine
		learn(c)
		time.Sleep(2 * time.Second)
		r := c.result(c.assign("t1", command("exit 3")), 5*time.Second)
		if r.result.Outcome != task.Exited || r.result.ExitCode != 3 || r.timings.Warm != warm.Ended || f.creates != 4 {
			t.Errorf("got %+v, %s after %d creates; want code 3, %s after 4", r.result, r.timings.Warm, f.creates, warm.Ended)
		}
	}, warmed, func(cfg *Config) { f.Runtime, cfg.Runtime = cfg.Runtime, f })
}

func TestWarmContainerIsGoneAfterARestart(t *testing.T) {
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		learn(c)
		time.Sleep(2 * time.Second)
		if n := engine.WarmCount("n1"); n != 2 {
			t.Fatalf("got %d warm containers, want 2", n)
		}
		c.killAgent(engine)
		c.restart(engine)
		c.connected(10 * time.Second)
		if left := engine.Containers(""); len(left) != 0 {
			t.Errorf("got %v left, want none", left)
		}
		if r := c.result(c.assign("t2", command("exit 0")), 5*time.Second); r.timings.Warm != warm.First {
			t.Errorf("got %s, want %s", r.timings.Warm, warm.First)
		}
	}, warmed)
}

func TestWarmContainerEndsWithTheLease(t *testing.T) {
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		learn(c)
		time.Sleep(30 * time.Second)
		if n := engine.WarmCount("n1"); n != 2 {
			t.Fatalf("got %d warm containers while the lease is renewed, want 2", n)
		}
		c.cutOff()
		time.Sleep(task.DefaultLease)
		if n := len(engine.Containers("")); n != 0 {
			t.Errorf("got %d containers after the lease, want none", n)
		}
		c.net.HealAll()
		c.connected(10 * time.Second)
	}, warmed)
}

func TestDrainedNodeStartsNoWarmContainer(t *testing.T) {
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		learn(c)
		time.Sleep(2 * time.Second)
		c.settings(func() { c.drain = true })
		time.Sleep(3 * time.Second)
		if n := len(engine.Containers("")); n != 0 {
			t.Errorf("got %d containers on a drained node, want none", n)
		}
		c.settings(func() { c.drain = false })
		time.Sleep(3 * time.Second)
		learn(c)
		time.Sleep(2 * time.Second)
		if n := engine.WarmCount("n1"); n != 2 {
			t.Errorf("got %d warm containers, want 2", n)
		}
	}, warmed)
}

func TestHeartbeatsReportWarmContainers(t *testing.T) {
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		spec := command("exit 0").WithDefaults(task.V2, false)
		learn(c)
		time.Sleep(3 * time.Second)
		told := func(want int) {
			t.Helper()
			c.seen(func() {
				if shape := spec.Shape().Hash(); c.warm[shape] != want {
					t.Errorf("got %v reported, want %d of %d", c.warm, want, shape)
				}
			})
		}
		told(2)
		// The leader counts one less with each assignment. So the number is sent again
		// even if it has not changed, because another container was started or none was
		// used.
		c.settings(func() { c.warm = nil })
		tok := c.assign("t1", spec)
		c.result(tok, 5*time.Second)
		time.Sleep(3 * time.Second)
		told(3)
		c.settings(func() { c.warm = nil })
		time.Sleep(3 * time.Second)
		told(0) // nothing has happened
		c.assignAs(tok, spec)
		time.Sleep(2 * time.Second)
		told(3)
		c.cutOff()
		time.Sleep(task.DefaultLease)
		c.net.HealAll()
		c.connected(10 * time.Second)
		time.Sleep(2 * time.Second)
		c.seen(func() {
			if len(c.warm) != 0 {
				t.Errorf("got %v reported after the lease, want none", c.warm)
			}
		})
	}, warmed)
}

// slowToGo is an engine that takes time to remove warm containers.
type slowToGo struct {
	runtime.Runtime
	takes                 time.Duration
	removing, most, reaps atomic.Int32
}

type lingering struct {
	runtime.WarmContainer
	s *slowToGo
}

func (s *slowToGo) StartWarm(ctx context.Context, p runtime.WarmSpec) (runtime.WarmContainer, error) {
	c, err := s.Runtime.StartWarm(ctx, p)
	return lingering{c, s}, err
}

func (s *slowToGo) Reap(ctx context.Context, keep func(task.AttemptID) bool) (int, error) {
	s.reaps.Add(1)
	return s.Runtime.Reap(ctx, keep)
}

func (l lingering) Remove(ctx context.Context) error {
	l.s.most.Store(max(l.s.most.Load(), l.s.removing.Add(1)))
	defer l.s.removing.Add(-1)
	defer func() { _ = wait.Sleep(ctx, l.s.takes) }()
	return l.WarmContainer.Remove(ctx)
}

// TestLeavingRemovesWarmContainers: warm containers are removed several at a time, within
// one time limit, and the sweeper removes the rest.
func TestLeavingRemovesWarmContainers(t *testing.T) {
	for _, tt := range []struct {
		removals int
		takes    time.Duration
		clean    bool
	}{{2, 12 * time.Second, true}, {4, 40 * time.Second, false}} {
		s := &slowToGo{takes: tt.takes}
		inRestarts(t, func(c *cluster, engine *fake.Engine) {
			learn(c)
			learn(c)
			time.Sleep(3 * time.Second)
			if n := engine.WarmCount("n1"); n != 4 {
				t.Fatalf("got %d warm containers, want 4", n)
			}
			reaps, began := s.reaps.Load(), time.Now()
			c.cancel()
			<-c.ended
			if c.err == nil != tt.clean || s.most.Load() != int32(tt.removals) || s.reaps.Load() == reaps {
				t.Errorf("%d at once: got %v with %d at once and %d reaps", tt.removals, c.err, s.most.Load(), s.reaps.Load()-reaps)
			}
			if took := time.Since(began); took > removeAllTimeout+time.Second {
				t.Errorf("%d at once: took %s", tt.removals, took)
			}
		}, warmed, func(cfg *Config) { s.Runtime, cfg.Runtime, cfg.Removals = cfg.Runtime, s, tt.removals })
	}
}
