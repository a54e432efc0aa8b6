package dispatch

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/internal/task"
	"ecs/internal/wait"
)

// leading waits for a check that begins after the call, as a session does.
func (c *checks) leading(ctx context.Context) error {
	b := newBeats()
	c.ask(b, 1)
	select {
	case found := <-b.checked:
		return found.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ask makes n callers wait for the next check, and returns when each got its answer.
func ask(t *testing.T, verdict error, n int) (told []time.Duration, checks int) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := newChecks(func(context.Context) error { checks++; return verdict }, func(time.Duration) { t.Error("the check was reported as slow") })
		began := time.Now()
		answers := make(chan time.Duration, n)
		for range n {
			go func() {
				if err := c.leading(ctx); !errors.Is(err, verdict) {
					t.Errorf("got %v, want %v", err, verdict)
				}
				answers <- time.Since(began)
			}()
		}
		synctest.Wait() // until all of them wait
		go c.run(ctx)
		for range n {
			told = append(told, <-answers)
		}
		if err := c.leading(ctx); !errors.Is(err, verdict) {
			t.Errorf("got %v from the next check, want %v", err, verdict)
		}
		if next := time.Since(began); next != checkEvery {
			t.Errorf("got the next check after %s, want %s", next, checkEvery)
		}
	})
	return told, checks
}

func TestManyCallersAreAnsweredInGroups(t *testing.T) {
	const n = 200
	told, checks := ask(t, nil, n)
	if told[0] != 0 || told[answersAtOnce] == 0 || told[n-1] > answerWithin {
		t.Errorf("the first answer came after %s, the %dth after %s, the last after %s", told[0], answersAtOnce+1, told[answersAtOnce], told[n-1])
	}
	if checks != 2 {
		t.Errorf("got %d checks, want one for all callers, and the next one", checks)
	}
}

func TestFewCallersAndErrorsAreAnsweredAtOnce(t *testing.T) {
	deposed := errors.New("deposed")
	for _, c := range []struct {
		n       int
		verdict error
	}{{answersAtOnce, nil}, {200, deposed}} {
		told, _ := ask(t, c.verdict, c.n)
		if last := told[c.n-1]; last != 0 {
			t.Errorf("%d callers, result %v: the last answer came after %s, want it at once", c.n, c.verdict, last)
		}
	}
}

func TestTheNextCheckFollowsASlowOneAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		const takes = slowCheck + 100*time.Millisecond
		slow := 0
		c := newChecks(func(context.Context) error { time.Sleep(takes); return nil }, func(took time.Duration) {
			if slow++; took != takes {
				t.Errorf("reported as slow: %s", took)
			}
		})
		go c.run(ctx)
		began := time.Now()
		for range 2 {
			if err := c.leading(ctx); err != nil {
				t.Fatal(err)
			}
		}
		if got, want := time.Since(began), 2*takes; got != want || slow != 2 {
			t.Errorf("got two checks in %s, want %s; %d were reported as slow", got, want, slow)
		}
	})
}

// If an agent's heartbeats are not exactly a second apart, one may come just before a
// check and the next just after another. After 2 s without an answer the agent looks for
// another leader.
func TestNoAgentWaitsTooLongForAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const agents, raftBeat = 200, time.Second / 3
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c := newChecks(func(context.Context) error {
			time.Sleep(raftBeat - time.Duration(time.Now().UnixNano())%raftBeat)
			return nil
		}, func(time.Duration) { t.Error("the check was reported as slow") })
		var all sync.WaitGroup
		all.Go(func() { c.run(ctx) })
		for i := range agents {
			answered, random := make(chan time.Time, 2), rand.New(rand.NewPCG(uint64(i), 0))
			all.Go(func() {
				time.Sleep(time.Duration(i) * task.Heartbeat / agents)
				for ctx.Err() == nil {
					all.Go(func() {
						if err := c.leading(ctx); err == nil {
							answered <- time.Now()
						}
					})
					time.Sleep(task.Heartbeat + time.Duration(random.Int64N(int64(20*time.Millisecond))) - 10*time.Millisecond)
				}
			})
			all.Go(func() {
				for last := time.Now(); ; {
					select {
					case now := <-answered:
						if silent := now.Sub(last); silent > 1500*time.Millisecond {
							t.Errorf("agent %d had no answer for %v", i, silent)
						}
						last = now
					case <-ctx.Done():
						return
					}
				}
			})
		}
		all.Wait()
	})
}

// On a busy machine a goroutine that pauses waits behind all others. If these delays added up, 2,000
// agents would get their answers after 12 s.
func TestLatePausesDoNotAddUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const agents, late = 2000, 100 * time.Millisecond
		c := newChecks(nil, nil)
		c.sleep = func(ctx context.Context, d time.Duration) error { return wait.Sleep(ctx, d+late) }
		for range agents {
			c.ask(newBeats(), 1)
		}
		began := time.Now()
		c.answer(t.Context(), c.take(), nil)
		if took := time.Since(began); took > answerWithin+late {
			t.Errorf("the answers took %s, want at most %s", took, answerWithin+late)
		}
	})
}

func TestAHeartbeatThatArrivesDuringACheckWaitsForTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		verdicts, b := make(chan error), newBeats()
		c := newChecks(func(context.Context) error { return <-verdicts }, nil)
		c.ask(b, 1)
		c.ask(b, 2)
		go c.run(ctx)
		synctest.Wait()
		c.ask(b, 3)
		verdicts <- nil
		if got := <-b.checked; got.number != 2 || got.err != nil {
			t.Errorf("the first check answered %+v, want heartbeat 2", got)
		}
		deposed := errors.New("deposed")
		verdicts <- deposed
		if got := <-b.checked; got.number != 3 || got.err != deposed {
			t.Errorf("the second check answered %+v, want its error for heartbeat 3", got)
		}
	})
}
