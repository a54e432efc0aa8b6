package room

import (
	"maps"
	"slices"

	"ecs/control/state"
)

// Usage says how full one pool of promised results is.
type Usage struct {
	Pool string // tasks, unread, batches or items
	// Ratio is the part of the limit that is used. It can be above 1.
	Ratio float64
	// Owner holds the most, and is the first to be refused.
	Owner string
}

// UsageOf returns the usage of all pools. It looks at all batches.
func UsageOf(sn *state.Snapshot, l Limits) []Usage {
	p := batchPoolsOf(sn, l, nil)
	tasks := recordPool(sn, state.Promised, l.MaxFinished)
	if sn.LogVersion() < state.LogVersionPromises {
		clear(tasks.held)
	}
	if l.ItemsMove {
		clear(p.items.held)
	}
	return []Usage{
		tasks.usage("tasks"),
		recordPool(sn, state.Awaited, l.MaxFinished).usage("unread"),
		p.batches.usage("batches"),
		p.items.usage("items"),
	}
}

func (p pool) usage(name string) Usage {
	ratio := func(a amount) float64 {
		return max(float64(a.count)/float64(max(p.limit.count, 1)), float64(a.bytes)/float64(p.limit.bytes))
	}
	u := Usage{Pool: name, Ratio: ratio(p.total())}
	most := 0.0
	for _, owner := range slices.Sorted(maps.Keys(p.held)) {
		if r := ratio(p.held[owner]); r > most {
			u.Owner, most = owner, r
		}
	}
	return u
}
