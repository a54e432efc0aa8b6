package state

import (
	"bytes"
	"cmp"
	"iter"

	"ecs/control/state/tree"
	"ecs/internal/task"
)

// batchIndexes spare most readers a look at all batches, of which tens of thousands may be finished.
type batchIndexes struct {
	open   tree.Index[task.ID] // the unfinished batches
	keys   tree.Index[batchKey]
	names  tree.Index[batchName]
	memory int64 // the sum of batchKey.memory
}

// batchKey finds a batch by its owner and idempotency key. Batches without a key have an entry too.
type batchKey struct {
	sum    [16]byte // see keyOf
	id     task.ID
	memory int64 // MemoryOf when the entry was made
}

func (a batchKey) less(b batchKey) bool {
	if a.sum != b.sum {
		return bytes.Compare(a.sum[:], b.sum[:]) < 0
	}
	return a.id < b.id
}

// batchName finds the batches with an owner and a name, which may be empty.
type batchName struct {
	owner, name string
	id          task.ID
}

func nameOfBatch(b *Batch) batchName { return batchName{b.Template.Owner, b.Name, b.ID()} }

func (a batchName) less(b batchName) bool {
	return cmp.Or(cmp.Compare(a.owner, b.owner), cmp.Compare(a.name, b.name), cmp.Compare(a.id, b.id)) < 0
}

func newBatchIndexes() batchIndexes {
	return batchIndexes{open: tree.NewIndex(degree, cmp.Less[task.ID]), keys: tree.NewIndex(degree, batchKey.less),
		names: tree.NewIndex(degree, batchName.less)}
}

func keyOfBatch(b *Batch) batchKey {
	return batchKey{sum: keyOf(b.Template.Owner, b.Template.Key).sum, id: b.ID(), memory: MemoryOf(b)}
}

func (x *batchIndexes) add(b *Batch) {
	key := keyOfBatch(b)
	x.keys.Insert(key)
	x.names.Insert(nameOfBatch(b))
	x.memory += key.memory
	if !b.Finished() {
		x.open.Insert(b.ID())
	}
}

func (x *batchIndexes) remove(b *Batch) {
	if key, ok := x.keys.Current().Get(keyOfBatch(b)); ok {
		x.keys.Remove(key)
		x.names.Remove(nameOfBatch(b))
		x.memory -= key.memory
		x.open.Remove(b.ID())
	}
}

// BatchMemory returns about the sum of MemoryOf for all batches.
func (sn *Snapshot) BatchMemory() int64 { return sn.batchMemory }

// OpenBatches iterates over the batches that have not finished, by ID.
func (sn *Snapshot) OpenBatches() iter.Seq[*Batch] { return batchesIn(sn.batches, sn.openBatches) }

func (c *change) openBatches() iter.Seq[*Batch] {
	return batchesIn(c.batches.byID, c.batchIndex.open.Current())
}

func batchesIn(all tree.Reader[*Batch], ids tree.Sorted[task.ID]) iter.Seq[*Batch] {
	return func(yield func(*Batch) bool) {
		ids.Scan(func(id task.ID) bool {
			b, _ := all.Get([]byte(id))
			return yield(b)
		})
	}
}

// BatchByKey finds an owner's batch by its idempotency key, or returns nil.
func (sn *Snapshot) BatchByKey(owner, key string) *Batch {
	return findBatch(sn.batches, sn.batchKeys, owner, key)
}

func (c *change) batchByKey(owner, key string) *Batch {
	return findBatch(c.batches.byID, c.batchIndex.keys.Current(), owner, key)
}

func findBatch(all tree.Reader[*Batch], keys tree.Sorted[batchKey], owner, key string) *Batch {
	if key == "" {
		return nil
	}
	sum := keyOf(owner, key).sum
	found, ok := keys.Ceiling(batchKey{sum: sum})
	if !ok || found.sum != sum {
		return nil
	}
	b, _ := all.Get([]byte(found.id))
	return b
}
