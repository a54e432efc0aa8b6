package place_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"ecs/internal/task"
)

func TestDemand(t *testing.T) {
	for name, c := range map[string]struct {
		set  func(w *world)
		want int
	}{
		"nothing waits":         {func(w *world) { w.node("n1", "a") }, 0},
		"no agents":             {func(w *world) { w.submit("t"); w.submit("u") }, 1},
		"there is room":         {func(w *world) { w.node("n1", "a"); w.submit("t") }, 0},
		"one task too many":     {func(w *world) { w.node("n1", "a"); w.many(5, size(1000, 1<<30)) }, 1},
		"memory counts, too":    {func(w *world) { w.node("n1", "a"); w.many(6, size(10, 4<<30)) }, 2},
		"large and small":       {func(w *world) { w.node("n1", "a"); w.many(3, size(3000, 1)); w.many(3, size(1000, 1)) }, 2},
		"too large for any":     {func(w *world) { w.node("n1", "a"); w.submit("t", size(5000, 1)) }, 0},
		"the agent is draining": {func(w *world) { w.node("n1", "a", func(n *task.Node) { n.Unfit = "disk" }); w.submit("t") }, 1},
	} {
		w := newWorld(t)
		c.set(w)
		if got := w.demand(); got != c.want {
			t.Errorf("%s: got %d more agents, want %d", name, got, c.want)
		}
	}
}

func (w *world) many(n int, edit ...func(*task.Spec)) {
	for i := range n {
		w.submit(task.ID(fmt.Sprintf("t%d-%d", w.index, i)), edit...)
	}
}

// The agents that Demand asks for are enough, and not many more than the resources of the
// tasks add up to.
func TestDemandIsEnoughAndNotTooMuch(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 1))
		w := newWorld(t)
		before := 1 + rng.IntN(5)
		for i := range before {
			w.node(task.NodeID(fmt.Sprint("n", i)), "a")
		}
		var cpu, memory int64
		for i := range 1 + rng.IntN(80) {
			c, m := int64(1+rng.IntN(16))*125, int64(1+rng.IntN(16))<<28
			w.submit(task.ID(fmt.Sprint("t", i)), size(c, m))
			cpu, memory = cpu+c, memory+m
		}
		got := w.demand()
		least := max((cpu+3999)/4000, (memory+8<<30-1)/(8<<30))
		if total := int64(before + got); total < least || total > max(int64(before), least*3/2+1) {
			t.Errorf("seed %d: got %d more than %d agents, want at least %d in total and at most half more", seed, got, before, least)
		}
		for i := range got {
			w.node(task.NodeID(fmt.Sprint("new", i)), "a")
		}
		if more := w.demand(); more != 0 {
			t.Errorf("seed %d: %d more are wanted after %d joined", seed, more, got)
		}
	}
}

func BenchmarkDemand(b *testing.B) {
	w := newWorld(b)
	for i := range 1000 {
		w.node(task.NodeID(fmt.Sprint("n", i)), "a")
	}
	rng := rand.New(rand.NewPCG(1, 1))
	for i := range 20_000 {
		w.submit(task.ID(fmt.Sprint("t", i)), size(int64(1000+rng.IntN(1000)), int64(1+rng.IntN(1000))<<20))
	}
	for b.Loop() {
		w.demand()
	}
}
