package state

import (
	"iter"

	"ecs/internal/task"
)

// NoteStoredFiles records that the object store has the files that a task or a batch waits for. Only
// the first one has an effect, so that the files never change under an attempt that reads them.
type NoteStoredFiles struct {
	Of    task.ID // a task that is no item of a batch, or a batch
	Files task.StoredFiles
}

// ErrFilesNotAwaited refuses the files of a task or batch that has no use for them.
var ErrFilesNotAwaited = &task.Error{Code: task.CodeStale, Message: "it does not wait for files any more, because it has finished or was cancelled"}

func (cmd NoteStoredFiles) apply(c *change) Outcome {
	switch {
	case c.logVersion < LogVersionObjectStore:
		return Outcome{Err: ErrLogVersionPending("keeping files in the object store")}
	case cmd.Files.Name == "" || cmd.Files.Bytes <= 0:
		return refuse(task.CodeBadRequest, "stored files need a name and a size")
	}
	b, t := c.batchOrInput(cmd.Of), c.task(cmd.Of)
	switch {
	case b != nil && b.Template.StoredFiles != nil, t != nil && t.StoredFiles != nil:
		return Outcome{Existed: true}
	case b != nil && b.AwaitsFiles():
		if err := c.refuseFiles(b.Template.Owner, cmd.Files.Bytes); err != nil {
			StopBatch{Batch: cmd.Of, Outcome: task.StartFailed, Reason: err.Message}.apply(c)
			return Outcome{Err: err}
		}
		template := *b.Template
		template.StoredFiles = &cmd.Files
		c.batches.change(cmd.Of).Template = &template
		c.countStored(template.Owner, StoredBytes(&template))
		return c.adoptInput(c.batches.get(cmd.Of))
	case t != nil && t.Spec.AwaitFiles && t.Batch == "" && t.State != task.Finished:
		if err := c.refuseFiles(t.Owner, cmd.Files.Bytes); err != nil {
			return Outcome{Err: err} // its agent has them, so this attempt runs
		}
		next := *t
		next.StoredFiles = &cmd.Files
		c.put(t, &next)
	default:
		return Outcome{Err: ErrFilesNotAwaited}
	}
	return Outcome{}
}

// trackUnsupplied updates the index behind Snapshot.Unsupplied after a task has been added or changed.
func (c *change) trackUnsupplied(t *task.Task) {
	switch {
	case t.StoredFiles == nil:
	case t.State == task.Assigned && !t.Spec.Stored.Saved:
		c.unsupplied.Insert(pendingEntry{seq: t.Seq, task: t})
	default:
		c.unsupplied.Remove(pendingEntry{seq: t.Seq})
	}
}

// Unsupplied iterates over the tasks whose live attempt may wait for files that the object store has.
// The items of batches are not among them.
func (sn *Snapshot) Unsupplied() iter.Seq[*task.Task] {
	return func(yield func(*task.Task) bool) {
		sn.unsupplied.Scan(func(p pendingEntry) bool { return yield(p.task) })
	}
}

// WatchUnsupplied returns a channel that closes when Unsupplied may have changed.
func (sn *Snapshot) WatchUnsupplied() <-chan struct{} { return sn.unsuppliedChanged }

// AwaitsFiles reports whether the batch waits for its files to arrive in the object store. No item
// starts before that.
func (b *Batch) AwaitsFiles() bool {
	return b.Template.Spec.AwaitFiles && b.Template.StoredFiles == nil && b.SharedFilesOf == "" && b.StopAs == ""
}

// FilesToCopy returns the batches of which a retry still needs the files, either for its own copy or for the
// attempts of its items. Such a batch is not removed, because its files would go with it.
func (sn *Snapshot) FilesToCopy() map[task.ID]bool { return filesToCopy(sn.OpenBatches()) }

func filesToCopy(open iter.Seq[*Batch]) map[task.ID]bool {
	sources := make(map[task.ID]bool)
	for b := range open {
		b.markSources(sources)
	}
	return sources
}

// markSources adds the other batches whose files this one still needs to a set.
func (b *Batch) markSources(sources map[task.ID]bool) {
	if b.RetryOf != "" && b.AwaitsFiles() {
		sources[b.RetryOf] = true
	}
	if b.ItemFilesOf != "" && !b.HoldsItemFiles() && !b.Finished() {
		sources[b.ItemFilesOf] = true
	}
}
