package agent

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ecs/internal/task"
)

func TestUnfitEngineIsToldAtOnceAndHealed(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.connected(5 * time.Second)
		last := func() string { return c.beats[len(c.beats)-1].GetUnfit() }
		c.engine.fail("probe", errors.New("no such socket"))
		c.until("the report", probeEvery+100*time.Millisecond, func() bool { return last() != "" })
		c.seen(func() {
			if got, want := last(), "the container engine does not work: no such socket"; got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
		c.engine.fail("probe", errors.New("still no such socket"))
		time.Sleep(3 * probeEvery)
		c.seen(func() {
			if got, want := last(), "the container engine does not work: no such socket"; got != want {
				t.Errorf("got %q, want the first reason to stay, as every change is committed", got)
			}
		})
		if s := c.agent.Status(); s.Unfit == "" || !s.Connected {
			t.Errorf("got %+v, want unfit and connected", s)
		}
		c.engine.heal("probe")
		c.until("its recovery", probeEvery+100*time.Millisecond, func() bool { return last() == "" })
		c.engine.hang("probe")
		c.until("the report of the hang", slowProbes*(probeEvery+probeTimeout)+time.Second, func() bool { return last() != "" })
	})
}

// Such a node registers, so that it keeps the tasks that it has adopted and its reason is shown.
func TestAWorkingEngineCanMakeItsNodeUnfit(t *testing.T) {
	const why = "its directory is hidden"
	inBubbleAfter(t, func(c *cluster) { c.engine.engine.Unfit = why }, func(c *cluster) {
		c.connected(5 * time.Second)
		if got := c.agent.Status().Unfit; got != why {
			t.Errorf("got %q, want %q", got, why)
		}
	})
}

// interrupt runs an attempt whose container can't be created.
func (c *cluster) interrupt(id string) {
	c.t.Helper()
	c.engine.fail("create", errors.New("no such socket"))
	if got := c.result(c.assign(id, command("exit 0")), time.Second).result; got.Outcome != task.Interrupted {
		c.t.Fatalf("got %+v, want interrupted", got)
	}
	synctest.Wait()
}

// A node must report a stopped engine quickly, because every task that it gets meanwhile loses a retry.
func TestAnInterruptedAttemptTriggersAProbe(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.connected(5 * time.Second)
		unfit := func() bool { return c.beats[len(c.beats)-1].GetUnfit() != "" }
		c.interrupt("t1")
		c.engine.fail("probe", errors.New("no such socket"))
		c.interrupt("t2")
		if s := c.agent.Status(); s.Unfit != "" {
			t.Fatalf("the engine was probed again without a pause: %s", s.Unfit)
		}
		c.until("the report after the pause", probePause+100*time.Millisecond, unfit)

		c.engine.heal("probe")
		c.until("its recovery", probeEvery+100*time.Millisecond, func() bool { return !unfit() })
		time.Sleep(probePause)
		c.engine.fail("probe", errors.New("no such socket"))
		c.interrupt("t3")
		c.until("the report at once", 100*time.Millisecond, unfit)
	})
}

func TestAnInterruptedAttemptDoesNotProbeASlowEngineEarly(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.connected(5 * time.Second)
		c.engine.hang("probe")
		c.interrupt("t1")
		time.Sleep(probeTimeout) // the first probe times out
		c.interrupt("t2")
		time.Sleep(probePause + probeTimeout + time.Second) // an early second probe would time out
		if s := c.agent.Status(); s.Unfit != "" {
			t.Fatalf("the node is unfit before its next regular probe has timed out: %s", s.Unfit)
		}
		c.until("the report of the hang", probeEvery, func() bool { return c.beats[len(c.beats)-1].GetUnfit() != "" })
	})
}

func TestNewImagesAreTold(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.connected(5 * time.Second)
		time.Sleep(imagesPause)
		tok := c.assign("t1", command("exit 0"))
		c.result(tok, time.Second)
		c.until("the list", imagesPause, func() bool {
			return slices.Equal(c.beats[len(c.beats)-1].GetImages(), []string{"program"})
		})
		time.Sleep(2 * imagesEvery)
		c.seen(func() {
			said := 0
			for _, b := range c.beats {
				if b.GetHasImages() && len(b.GetImages()) > 0 {
					said++
				}
			}
			if said != 1 {
				t.Errorf("got the list %d times on one session, want once", said)
			}
		})
	})
}

func TestANodeWithAFullDiskIsUnfitUntilThereIsSpace(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.connected(5 * time.Second)
		last := func() string { return c.beats[len(c.beats)-1].GetUnfit() }
		free := func(bytes int64) { c.setFreeSpace(func() int64 { return bytes }) }
		free(1 << 20)
		c.until("the report", probeEvery+time.Second, func() bool { return strings.Contains(last(), "/d is nearly full") })
		free(50 << 30)
		c.until("its recovery", probeEvery+time.Second, func() bool { return last() == "" })
	})
}

func TestTheLeaderLearnsWhenTasksWithANetworkFallBack(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.connected(5 * time.Second)
		for i, why := range []string{"a name server is on loopback", ""} {
			c.engine.mu.Lock()
			c.engine.engine.DirectEgressWhy = why
			c.engine.mu.Unlock()
			if got := c.helloNumber(i+2, 2*probeEvery).node.Attributes[task.AttributeDirectEgressWhy]; got != why {
				t.Errorf("got %q, want %q", got, why)
			}
		}
	})
}

func TestTheLeaderLearnsWhenOnlyTheEngineReachesRegistries(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.connected(5 * time.Second)
		for i, want := range []string{"true", ""} {
			c.engine.mu.Lock()
			c.engine.engine.PullsImages = want != ""
			c.engine.mu.Unlock()
			if got := c.helloNumber(i+2, 2*probeEvery).node.Attributes[task.AttributeEnginePulls]; got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}
