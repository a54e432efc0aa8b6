package warm_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/fake"
	"ecs/agent/warm"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
)

// bench is a pool on a fake engine, with a lease that is renewed.
type bench struct {
	*testing.T
	*warm.Pool
	engine *fake.Engine
	stop   context.CancelFunc
	starts atomic.Int64 // of warm containers
}

const node, owner = "n1", "team"

// proven is how long a container has to be warm before its end is no failure.
const proven = 10 * time.Second

// inBubble runs a test with a pool of that many slots.
func inBubble(t *testing.T, slots int, test func(b *bench)) {
	synctest.Test(t, func(t *testing.T) {
		engine := fake.NewEngine()
		engine.Slow(10*time.Millisecond, 150*time.Millisecond)
		b := &bench{T: t, engine: engine}
		b.Pool = warm.New(warm.Config{Runtime: counted{engine.For(node), b}, Count: slots, Memory: 1 << 30, NodeMemory: 1 << 30,
			Now: engine.Now, Log: slog.New(slog.DiscardHandler), Metrics: measure.Discard()})
		ctx, cancel := context.WithCancel(t.Context())
		var all sync.WaitGroup
		all.Go(func() { b.Pool.Run(ctx) })
		leased, lapse := context.WithCancel(ctx)
		b.stop = lapse
		all.Go(func() {
			for leased.Err() == nil {
				b.Extend(engine.Now() + task.DefaultLease)
				select {
				case <-time.After(task.Heartbeat):
				case <-leased.Done():
				}
			}
		})
		test(b)
		b.Shut()
		if err := b.Emptied(ctx); err != nil {
			t.Errorf("emptied: %v", err)
		}
		if n := len(engine.Containers(node)); n != 0 {
			t.Errorf("containers left: %d", n)
		}
		cancel()
		all.Wait()
	})
}

func spec(memory int64) *task.Spec {
	s := task.Spec{Image: "img:1", Command: []string{"exit", "0"}, Resources: task.Resources{Memory: memory}}.WithDefaults(task.V2, true)
	return &s
}

var tasks int

// run runs a task like the agent's runner and returns the result of Take.
func (b *bench) run(s *task.Spec) string { return b.runAs(owner, s) }

func (b *bench) runAs(owner string, s *task.Spec) string {
	b.Helper()
	calm := b.Preempt()
	defer calm()
	c, why := b.Take(s, "sha256:00", owner)
	if c == nil {
		return why
	}
	tasks++
	bound, err := c.Bind(b.Context(), runtime.StartRequest{AttemptID: task.AttemptID{Task: task.ID(fmt.Sprint("t", tasks)), Attempt: 1, Epoch: 1},
		Spec: *s, Output: runtime.Sink{Stdout: io.Discard, Stderr: io.Discard}})
	if err == nil {
		err = bound.Start(b.Context())
	}
	if err == nil {
		_, err = bound.Wait(b.Context())
	}
	if err == nil {
		err = bound.Remove(b.Context())
	}
	if err != nil {
		b.Errorf("a task in a warm container: %v", err)
	}
	return why
}

func (b *bench) wantWarm(want int) {
	b.Helper()
	if got := b.engine.WarmCount(node); got != want {
		b.Errorf("warm containers: got %d, want %d", got, want)
	}
}

func (b *bench) expect(s *task.Spec, want string) {
	b.Helper()
	if got := b.run(s); got != want {
		b.Errorf("got %s, want %s", got, want)
	}
}

// learn gives a shape the demand of two requests.
func (b *bench) learn(s *task.Spec) {
	b.Helper()
	b.expect(s, warm.First)
	b.expect(s, warm.Empty)
}

// TestPrewarmRequestsAreKept: prewarm requests create containers without demand, within the
// budget, until they are withdrawn.
func TestPrewarmRequestsAreKept(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		prewarm := func(counts ...int) {
			var all []warm.PrewarmRequest
			for i, n := range counts {
				all = append(all, warm.PrewarmRequest{Spec: *spec(int64(64+i) << 20), Image: "sha256:00", Count: n})
			}
			b.Prewarm(all)
			time.Sleep(10 * time.Second)
		}
		time.Sleep(time.Second) // there is a lease
		prewarm(3)
		b.wantWarm(3)
		b.expect(spec(64<<20), warm.Hit)
		time.Sleep(time.Hour)
		b.wantWarm(3)
		prewarm(2, 1)
		b.wantWarm(3)
		b.expect(spec(65<<20), warm.Hit)
		prewarm(100, 1)
		b.wantWarm(8)
		b.Lapse()
		time.Sleep(5 * time.Second)
		b.wantWarm(0)
		prewarm(1)
		b.wantWarm(1)
		b.Drain(true)
		prewarm(1)
		b.wantWarm(0)
		b.Drain(false)
		prewarm(4)
		b.wantWarm(4)
		prewarm()
		time.Sleep(time.Second)
		b.wantWarm(0)
	})
}

func TestDemandDecides(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		b.wantWarm(0)
		b.learn(spec(64 << 20))
		time.Sleep(time.Second)
		b.wantWarm(2)
		b.expect(spec(64<<20), warm.Hit)
		b.expect(spec(64<<20), warm.Hit)
		b.expect(spec(64<<20), warm.Empty)
		time.Sleep(2 * time.Second)
		b.wantWarm(5)
		for range 20 {
			b.run(spec(64 << 20))
		}
		time.Sleep(5 * time.Second)
		b.wantWarm(8) // the budget
		time.Sleep(2 * time.Minute)
		b.wantWarm(4)
		time.Sleep(6 * time.Minute)
		b.wantWarm(0)
		b.expect(spec(64<<20), warm.First)
	})
}

func TestOneRequestIsEnough(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		b.expect(spec(64<<20), warm.First)
		time.Sleep(2 * time.Minute)
		b.wantWarm(1)
		b.expect(spec(64<<20), warm.Hit)
	})
}

func TestTasksGetTheMemory(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		for range 8 {
			b.run(spec(64 << 20))
		}
		time.Sleep(3 * time.Second)
		b.wantWarm(8)
		releaseMost := b.Reserve(1<<30 - 40<<20)
		time.Sleep(time.Second)
		b.wantWarm(3)
		b.expect(spec(64<<20), warm.Hit)
		time.Sleep(100 * time.Millisecond) // its replacement is being started
		releaseRest := b.Reserve(40 << 20)
		time.Sleep(time.Second)
		b.wantWarm(0)
		b.expect(spec(64<<20), warm.Budget)
		releaseMost()
		releaseRest()
		time.Sleep(3 * time.Second)
		b.wantWarm(8)
	})
}

func TestNobodyIsGivenWhatDoesNotFit(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		b.learn(spec(64 << 20))
		time.Sleep(time.Second)
		b.expect(spec(65<<20), warm.First)
		c, why := b.Take(spec(64<<20), "sha256:01", owner)
		if c != nil || why != warm.First {
			t.Errorf("another image of that name: got %s", why)
		}
		b.expect(spec(64<<20), warm.Hit)
	})
}

func TestBudgetGoesToWhereDemandIs(t *testing.T) {
	inBubble(t, 2, func(b *bench) {
		for range 10 {
			b.run(spec(64 << 20))
		}
		for range 5 {
			b.run(spec(66 << 20))
		}
		b.expect(spec(65<<20), warm.First)
		b.run(spec(65 << 20)) // this returns Empty, or Budget if the pool has already divided its budget again
		time.Sleep(time.Second)
		b.wantWarm(2)
		b.expect(spec(65<<20), warm.Budget)
		b.expect(spec(64<<20), warm.Hit)
		for range 30 {
			b.run(spec(65 << 20))
		}
		time.Sleep(5 * time.Second)
		b.wantWarm(2)
		b.expect(spec(65<<20), warm.Hit)
	})
}

// Urgent attempts are not delayed, but can't starve the pool.
func TestPreemptionHoldsTheRefill(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		calm := b.Preempt() // before there is any demand
		b.learn(spec(64 << 20))
		time.Sleep(time.Second)
		b.wantWarm(0)
		calm()
		calm()
		time.Sleep(time.Second)
		b.wantWarm(2)
		calm = b.Preempt()
		defer calm()
		b.run(spec(64 << 20))
		time.Sleep(1900 * time.Millisecond)
		b.wantWarm(1)
		time.Sleep(time.Second)
		b.wantWarm(2)
	})
}

func TestNothingOutlivesTheLease(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		b.learn(spec(64 << 20))
		time.Sleep(30 * time.Second) // renewed all the time
		b.wantWarm(2)
		b.expect(spec(64<<20), warm.Hit)
		time.Sleep(time.Second)
		b.stop()
		time.Sleep(task.DefaultLease - task.FenceAhead)
		if c, why := b.Take(spec(64<<20), "sha256:00", owner); c != nil {
			t.Errorf("got %s when the lease was over", why)
		}
		b.Lapse()
		time.Sleep(time.Minute)
		b.wantWarm(0)
		b.expect(spec(64<<20), warm.First)
	})
}

func TestKilledFromOutsideIsReplaced(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		b.learn(spec(64 << 20))
		time.Sleep(proven + time.Second)
		b.engine.KillWarm(node)
		time.Sleep(time.Second)
		b.wantWarm(2)
		b.expect(spec(64<<20), warm.Hit)
	})
}

// If a container ends soon after its start, that is a failure: the pauses grow, and start
// again when a container survives.
func TestWhatDiesAtOncePauses(t *testing.T) {
	inBubble(t, 1, func(b *bench) {
		strike := func(d time.Duration) (n int) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				if b.engine.WarmCount(node) > 0 {
					n++
					b.engine.KillWarm(node)
				}
			}
			return n
		}
		for range 40 { // demand for minutes
			b.run(spec(64 << 20))
		}
		if n := strike(3 * time.Minute); n < 4 || n > 10 {
			t.Errorf("started %d containers that ended at once in 3 minutes, want a few", n)
		}
		time.Sleep(80 * time.Second)
		b.wantWarm(1)
		b.engine.KillWarm(node) // this does not count as a failure
		time.Sleep(time.Second)
		b.wantWarm(1)
		if n := strike(10 * time.Second); n < 2 {
			t.Errorf("started %d that died at once in 10 seconds, want the pauses to start again", n)
		}
	})
}

func TestWhatEmptiesThePool(t *testing.T) {
	for name, empty := range map[string]func(b *bench){
		"drained":       func(b *bench) { b.Drain(true); b.expect(spec(64<<20), warm.Draining); b.Drain(false) },
		"lapsed":        func(b *bench) { b.Lapse() },
		"image removed": func(b *bench) { b.Removed([]string{"other", "img:1"}) },
		"crashed":       func(b *bench) { b.engine.Crash(); b.Lapse() },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 8, func(b *bench) {
				b.run(spec(64 << 20))
				b.run(spec(64 << 20))
				time.Sleep(time.Second)
				b.wantWarm(2)
				empty(b)
				time.Sleep(10 * time.Millisecond)
				b.wantWarm(0)
				time.Sleep(2 * time.Second) // the lease is renewed
				b.learn(spec(64 << 20))
				time.Sleep(time.Second)
				b.expect(spec(64<<20), warm.Hit)
			})
		})
	}
}

// After failures of the engine, the pauses between attempts grow.
func TestFailuresPause(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		b.engine.SetDown(errors.New("down"))
		b.learn(spec(64 << 20))
		time.Sleep(10 * time.Second)
		b.wantWarm(0)
		b.engine.SetDown(nil)
		time.Sleep(20 * time.Second)
		b.wantWarm(2)
		b.expect(spec(64<<20), warm.Hit)
	})
}

func TestShutWhileAContainerStarts(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		b.learn(spec(64 << 20))
		time.Sleep(50 * time.Millisecond) // during the start
	})
}

func TestOff(t *testing.T) {
	inBubble(t, 0, func(b *bench) {
		b.expect(spec(64<<20), warm.Off)
		time.Sleep(time.Second)
		b.expect(spec(64<<20), warm.Off)
		b.wantWarm(0)
	})
	if n := warm.Slots(50, 100<<20); n != 8 {
		t.Errorf("100 MiB are enough for %d, want 8", n)
	}
}

// TestNoneIsTakenTwice takes the available containers from many goroutines at once.
func TestNoneIsTakenTwice(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		for range 8 {
			b.run(spec(64 << 20))
		}
		time.Sleep(5 * time.Second)
		b.wantWarm(8)
		var mu sync.Mutex
		seen := map[runtime.WarmContainer]bool{}
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() {
				c, _ := b.Take(spec(64<<20), "sha256:00", owner)
				mu.Lock()
				defer mu.Unlock()
				if c != nil && seen[c] {
					t.Error("taken twice")
				}
				if c != nil {
					seen[c] = true
				}
			})
		}
		all.Wait()
		if len(seen) != 8 {
			t.Errorf("took %d, want 8", len(seen))
		}
		for c := range seen {
			b.Drop(c)
		}
		time.Sleep(time.Second)
	})
}

// TestReturned: an unused container is available for the next task, unless the pool does
// not need it any more.
func TestReturned(t *testing.T) {
	inBubble(t, 8, func(b *bench) {
		b.learn(spec(64 << 20))
		time.Sleep(time.Second)
		b.wantWarm(2)
		take := func() runtime.WarmContainer {
			c, why := b.Take(spec(64<<20), "sha256:00", owner)
			if c == nil {
				t.Fatalf("got %s, want a hit", why)
			}
			return c
		}
		first := take()
		if !b.Return(first, spec(64<<20), "sha256:00") {
			t.Error("not accepted")
		}
		if next := take(); next != first {
			t.Errorf("got %v, want the one that came back last", next)
		}
		b.Lapse()
		if b.Return(first, spec(64<<20), "sha256:00") {
			t.Error("accepted after the end of the lease")
		}
		if err := first.Remove(b.Context()); err != nil {
			t.Error(err)
		}
	})
}
