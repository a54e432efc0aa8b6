package state

import (
	"iter"
	"slices"

	"ecs/control/state/tree"
)

// BatchesNamed iterates over an owner's runs of a name and over their retries, by ID.
func (sn *Snapshot) BatchesNamed(owner, name string) iter.Seq[*Batch] {
	return batchesNamed(sn.batches, owner, name)
}

func batchesNamed(in tree.Reader[*Batch], owner, name string) iter.Seq[*Batch] {
	return func(yield func(*Batch) bool) {
		for b := range in.Values(nil) {
			if b.Name == name && b.Template.Owner == owner && !yield(b) {
				return
			}
		}
	}
}

// supersede marks the earlier runs with the name of a new batch. The mark keeps the name from falling back to
// old results when the new run is deleted before them. A retry belongs to the run that it repeats.
func (x *batchChange) supersede(b *Batch) {
	switch {
	case b.Name == "":
	case b.RetryOf != "":
		of := x.get(b.RetryOf)
		b.Superseded = of == nil || of.Superseded
	default:
		for _, earlier := range slices.Collect(batchesNamed(x.byID, b.Template.Owner, b.Name)) {
			if !earlier.Superseded {
				x.change(earlier.ID()).Superseded = true
			}
		}
	}
}
