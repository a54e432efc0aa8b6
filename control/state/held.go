package state

import (
	"iter"
	"strings"

	"ecs/internal/task"
)

// heldRecordBytes is the memory that the record of a held layer takes from its owner's share; see imageRecordsBytes.
const heldRecordBytes = 128

// heldFolder is a folder in the object store whose record is gone, but which a backup still needs.
//
// Every backup holds its layers. Only the newest backup in the store holds the results and files of tasks and batches,
// because those are short-lived and can be large. A backup holds only what existed at one moment, which
// each owner's ceiling limits. What is created and deleted between two backups is never held. If the store is full,
// the backups release the results; see ForgetBackups.
type heldFolder struct {
	id task.ID // as in Snapshot.Forgotten
	// The states with an index from added on and below removed have its record.
	added, removed uint64
	// These are for a blob of an image.
	layer bool
	owner string
	bytes int64
}

func (f heldFolder) less(other heldFolder) bool { return f.id < other.id }

// folderOf describes a folder that belongs to a task, or to the batch of which it is the template.
func folderOf(id task.ID, t *task.Task) heldFolder {
	return heldFolder{id: id, added: t.Seq >> ordinalBits}
}

// folderOfBlob describes the folder of a complete blob. A layer that only pauses by default have ever had is held like
// a result. Otherwise each backup could keep as much again as the room for those pauses allows.
func folderOfBlob(b *Blob) heldFolder {
	if b.Unasked && !b.isImage() {
		return heldFolder{id: task.ID(b.ID), added: b.added}
	}
	return heldFolder{id: task.ID(b.ID), added: b.added, layer: true, owner: b.Owner, bytes: b.Bytes}
}

// Held reports whether a folder in the object store is a backup, or stays for one.
func (sn *Snapshot) Held(id task.ID) bool {
	_, held := sn.held.Get(heldFolder{id: id})
	if !held && len(id) > BatchIDLength {
		_, held = sn.held.Get(heldFolder{id: ItemsOf(id[:BatchIDLength])})
	}
	return held || sn.backups.Has(string(id))
}

// HeldLayers iterates over the folders and sizes of the blobs that stay only for backups.
func (sn *Snapshot) HeldLayers() iter.Seq2[task.ID, int64] {
	return func(yield func(task.ID, int64) bool) {
		sn.held.Scan(func(f heldFolder) bool { return !f.layer || yield(f.id, f.bytes) })
	}
}

// HeldResultsOf reports whether results or files of a deleted task or batch stay in the store for a backup.
func (sn *Snapshot) HeldResultsOf(id task.ID) (held bool) {
	sn.held.Ascend(heldFolder{id: id}, func(f heldFolder) bool {
		held = strings.HasPrefix(string(f.id), string(id)) // the IDs of a batch's items begin with the batch's ID
		return false
	})
	return held
}

// HeldBytesFor returns what Backups.HeldBytes would be if only some of the backups were left.
func (sn *Snapshot) HeldBytesFor(left Backups) (bytes int64) {
	for f := range sn.held.Scan {
		if f.layer && left.need(f) {
			bytes += f.bytes
		}
	}
	return bytes
}

// need reports whether one of the backups needs a folder.
func (x Backups) need(f heldFolder) bool {
	replaced := false // by a newer backup in the store
	for i := len(x.All) - 1; i >= 0; i-- {
		b := &x.All[i]
		holdsResults := b.Kind == BackupInStore && !replaced || b.Kind == BackupsUnknown && b.Key != ""
		if (f.layer || holdsResults && !b.ResultsReleased) && f.added <= b.To && b.From < f.removed {
			return true
		}
		replaced = replaced || b.Kind == BackupInStore && b.Usable()
	}
	return false
}

// giveUp is called when the record of a folder is removed. The folder is deleted as soon as no backup needs it.
func (c *change) giveUp(f heldFolder) {
	if earlier, ok := c.backups.held.Current().Get(f); ok { // the ID of a batch can be used again
		f.added = earlier.added
		c.countHeld(earlier, -1)
	}
	if f.removed = c.index; c.backups.need(f) {
		c.countHeld(f, 1)
	} else {
		c.forgotten = append(c.forgotten, f.id)
	}
}

// releaseFolders forgets the held folders that no backup needs any longer.
func (c *change) releaseFolders() {
	var free []heldFolder
	for f := range c.backups.held.Current().Scan {
		if !c.backups.need(f) {
			free = append(free, f)
		}
	}
	for _, f := range free {
		c.countHeld(f, -1)
		c.forgotten = append(c.forgotten, f.id)
	}
}

// countHeld adds a held folder (sign 1), or removes it (sign -1).
func (c *change) countHeld(f heldFolder, sign int64) {
	if sign > 0 {
		c.backups.held.Insert(f)
	} else {
		c.backups.held.Remove(f)
	}
	if f.layer {
		c.backups.HeldBytes += sign * f.bytes
		c.images.countMemory(f.owner, sign*heldRecordBytes)
	} else {
		c.backups.HeldResults += int(sign)
	}
}
