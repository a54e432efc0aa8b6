package state

import (
	"hash/maphash"
	"math"
	"slices"
	"time"

	"ecs/internal/task"
)

// Traits sums up the properties by which people search for tasks. It lets a search
// skip nearly all finished tasks that do not match without unmarshalling them. A task may appear to
// have a trait that it lacks, but never the other way round. Traits are only valid in this process,
// and are not part of the replicated state.
type Traits struct {
	bits uint64 // a Bloom filter
	// from and to are in seconds since 1970. A task has its submission and its end here. 0 means any time.
	from, to uint32
}

// TraitFailed is the trait of tasks that have failed. No other trait uses its bit.
func TraitFailed() Traits { return Traits{bits: 1} }

// TraitActive is the trait of tasks that waited, ran or finished between two times. Either may be zero.
func TraitActive(from, to time.Time) Traits {
	seconds := func(t time.Time) uint32 { return uint32(min(max(0, t.Unix()), math.MaxUint32)) }
	return Traits{from: seconds(from), to: seconds(to)}
}

var traitSeed = maphash.MakeSeed()

func trait(kind, name, value string) Traits {
	h := maphash.Comparable(traitSeed, [3]string{kind, name, value})
	var bits uint64
	for range 4 {
		bits |= 2 << (h % 63)
		h /= 63
	}
	return Traits{bits: bits}
}

// TraitImage is the trait of tasks with that image, whatever its tag or digest.
func TraitImage(image string) Traits {
	name, _ := task.SplitImage(image)
	return trait("image", name, "")
}

// TraitNode is the trait of tasks that have or had an attempt on that node.
func TraitNode(id task.NodeID) Traits { return trait("node", string(id), "") }

// TraitBatch is the trait of the items of a batch.
func TraitBatch(id task.ID) Traits { return trait("batch", string(id), "") }

// TraitLabel is the trait of tasks with that label. An empty value stands for any value.
func TraitLabel(key, value string) Traits { return trait("label", key, value) }

func traitsOf(t *task.Task) Traits {
	all := TraitActive(t.SubmittedAt, t.FinishedAt)
	all.bits = TraitImage(t.Spec.Image).bits
	if t.Failed() {
		all.bits |= TraitFailed().bits
	}
	if t.Batch != "" {
		all.bits |= TraitBatch(t.Batch).bits
	}
	for i := range t.Attempts {
		all.bits |= TraitNode(t.Attempts[i].Node).bits
	}
	for key, value := range t.Spec.Labels { // the order does not matter
		all.bits |= TraitLabel(key, "").bits | TraitLabel(key, value).bits
	}
	return all
}

// lack reports whether a task certainly lacks one of the wanted traits. Zero traits are unknown.
func (all Traits) lack(wanted []Traits) bool {
	return all != Traits{} && slices.ContainsFunc(wanted, func(w Traits) bool {
		return all.bits&w.bits != w.bits || all.to < w.from || w.to != 0 && all.from > w.to
	})
}
