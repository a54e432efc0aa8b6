package place_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"ecs/control/inventory"
	"ecs/control/place"
	"ecs/control/state"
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
	h := place.Hints{Images: inventory.New(), Avoid: make(map[task.NodeID]bool)}
	for i := range nodes {
		id := task.NodeID(fmt.Sprintf("node%05d", i))
		w.node(id, fmt.Sprint("z", i%6), capacity(int64(1+rng.IntN(4))*1000, int64(1+rng.IntN(8))<<30))
		report := h.Images.Open(id)
		for j := range 10 {
			if rng.IntN(3) == 0 {
				report.Change([]string{fmt.Sprint("i", j)}, nil)
			}
		}
	}
	for i := range tasks {
		w.submit(task.ID(fmt.Sprint("t", i)), size(int64(1+rng.IntN(8))*125, int64(1+rng.IntN(8))<<27),
			image(fmt.Sprint("i", rng.IntN(20))), func(s *task.Spec) { s.Placement.Spread = spread })
	}
	return w, h
}

// BenchmarkManyImages places tasks of 10,000 images on 1,000 nodes that have 2,000 images each.
func BenchmarkManyImages(b *testing.B) {
	f := newFarm(b, 1000, 3)
	for i := range 1000 {
		for j := range 2000 {
			f.has(task.NodeID(fmt.Sprint("n", i)), fmt.Sprint("i", (i*10+j)%10_000))
		}
		f.all(state.Submit{Task: f.next(image(fmt.Sprint("i", i*7919%10_000)))})
	}
	for b.Loop() {
		place.Place(f.sn(), f.hints, 0)
	}
}
