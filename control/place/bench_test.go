package place_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"ecs/control/place"
	"ecs/internal/task"
)

func BenchmarkPlace(b *testing.B) {
	for _, nodes := range []int{100, 1_000, 10_000} {
		for _, spread := range []task.Spread{task.SpreadNodes, task.BinPack} {
			b.Run(fmt.Sprintf("%d nodes, 1000 tasks, %s", nodes, spread), func(b *testing.B) {
				w, h := large(b, nodes, 1000, spread)
				b.ReportAllocs()
				b.ResetTimer()
				for range b.N {
					place.Place(w.sn(), h, 0)
				}
			})
		}
	}
	b.Run("10000 nodes, 10000 tasks without room", func(b *testing.B) {
		w, h := large(b, 10_000, 10_000, task.SpreadNodes)
		for n := range w.sn().Nodes() {
			h.Avoid[n.ID] = n.Zone != "z0"
		}
		b.ResetTimer()
		for range b.N {
			place.Place(w.sn(), h, 0)
		}
	})
}

func large(b *testing.B, nodes, tasks int, spread task.Spread) (*world, place.Hints) {
	rng := rand.New(rand.NewPCG(1, 1))
	w := newWorld(b)
	h := place.Hints{Images: make(map[task.NodeID]map[string]bool), Avoid: make(map[task.NodeID]bool)}
	for i := range nodes {
		id := task.NodeID(fmt.Sprintf("node%05d", i))
		w.node(id, fmt.Sprint("z", i%6), capacity(int64(1+rng.IntN(4))*1000, int64(1+rng.IntN(8))<<30))
		h.Images[id] = make(map[string]bool)
		for j := range 10 {
			h.Images[id][fmt.Sprint("i", j)] = rng.IntN(3) == 0
		}
	}
	for i := range tasks {
		w.submit(task.ID(fmt.Sprint("t", i)), size(int64(1+rng.IntN(8))*125, int64(1+rng.IntN(8))<<27),
			image(fmt.Sprint("i", rng.IntN(20))), func(s *task.Spec) { s.Placement.Spread = spread })
	}
	return w, h
}
