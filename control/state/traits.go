package state

import (
	"hash/maphash"
	"slices"

	"ecs/internal/task"
)

// Traits is a Bloom filter of the properties by which people search for tasks. It lets a search
// skip nearly all finished tasks that do not match without unmarshalling them. A task may appear to
// have a trait that it lacks, but never the other way round. Traits are only valid in this process,
// and are not part of the replicated state.
type Traits uint64

// TraitFailed is the trait of tasks that have failed. No other trait uses its bit.
const TraitFailed Traits = 1

var traitSeed = maphash.MakeSeed()

func trait(kind, name, value string) Traits {
	h := maphash.Comparable(traitSeed, [3]string{kind, name, value})
	var bits Traits
	for range 4 {
		bits |= 2 << (h % 63)
		h /= 63
	}
	return bits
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
	all := TraitImage(t.Spec.Image)
	if t.Failed() {
		all |= TraitFailed
	}
	if t.Batch != "" {
		all |= TraitBatch(t.Batch)
	}
	for i := range t.Attempts {
		all |= TraitNode(t.Attempts[i].Node)
	}
	for key, value := range t.Spec.Labels { // the order does not matter
		all |= TraitLabel(key, "") | TraitLabel(key, value)
	}
	return all
}

// lack reports whether a task certainly lacks one of the wanted traits. Zero traits are unknown.
func (all Traits) lack(wanted []Traits) bool {
	return all != 0 && slices.ContainsFunc(wanted, func(w Traits) bool { return all&w != w })
}
