package disk

import (
	"maps"
	"time"

	"ecs/internal/task"
)

// failureWindow is how long a full disk remains a likely cause of a program's failure. A program whose write has failed
// is expected to exit within this time.
const failureWindow = time.Minute

// Failure describes a program that has exited with an error.
type Failure struct {
	StartedAt time.Time
	ExitedAt  time.Time
	// SaysNoSpace is true if the program's output contains the error message for a full disk.
	SaysNoSpace bool
}

// Cause says whether a full disk has caused a Failure or an eviction, and if so, whose files have filled the disk.
type Cause int

// These are the possible causes of a Failure.
const (
	// NotTheDisk means that nothing points to a full disk.
	NotTheDisk Cause = iota
	// OwnFiles means that the failed task is to blame. It has filled the disk alone, or together with other tasks of
	// the same owner that have written a similar amount.
	OwnFiles
	// OthersFiles means that the disk was filled mostly by files that the failed task did not write. The task therefore
	// deserves a retry.
	OthersFiles
)

// history remembers when the disk that holds the containers was last low on space. The agent needs it to tell whether a
// program has failed because of a full disk. By the time the program exits, the disk may have space again.
type history struct {
	lowAt  time.Time // lowAt is when the free space was last below levelLow.
	fullAt time.Time // fullAt is when the disk was last so full that writes probably failed.

	// lowest is the sample with the least free space since the free space fell below levelLow.
	lowest   Sample
	lowestAt time.Time
	// writers records the tasks that had written a lot while the disk was low on space. The threshold is
	// noticeableWrites, which is 128 MiB on a disk of 20 GiB or more. A task stays in the map even after its container
	// has been removed. Its entry expires failureWindow (one minute) after the task was last seen in a sample with low
	// space.
	writers map[task.AttemptID]pastWriter
}

// pastWriter records the largest size that a task's files had while the disk was low on space.
type pastWriter struct {
	owner   string
	written Amount
	seenAt  time.Time
}

// record adds a sample to the history.
func (h *history) record(s *State) {
	if !s.below(levelLow) {
		return
	}
	isNew := s.Now.Sub(h.lowAt) > failureWindow
	if isNew {
		h.writers = map[task.AttemptID]pastWriter{}
	}
	if isNew || s.below(levelFull) || s.headroom(0) < h.lowest.headroom(0) {
		h.lowest = s.Sample
		h.lowestAt = s.Now
	}
	noticeable := s.at(noticeableWrites)
	for _, t := range s.Tasks {
		written := t.Written.atLeast(h.writers[t.ID].written)
		if !written.minus(noticeable).isZero() {
			h.writers[t.ID] = pastWriter{owner: t.Owner, written: written, seenAt: s.Now}
		}
	}
	maps.DeleteFunc(h.writers, func(_ task.AttemptID, w pastWriter) bool { return s.Now.Sub(w.seenAt) > failureWindow })

	h.lowAt = s.Now
	if s.below(levelFull) {
		h.fullAt = s.Now
	}
}

// lacking returns the resource, Bytes or Inodes, that was scarcer when the disk was at its fullest.
func (h *history) lacking() Resource { return h.lowest.scarcer(h.lowest.lack(h.lowest.at(levelLow))) }

// explains reports whether a program has probably failed for lack of disk space. The kernel does not say whose writes
// have failed, so either of two signs is accepted:
//
//   - The disk was full shortly before the program exited.
//   - The disk was low on space during the run, and the program printed a "no space" error. The disk may then have
//     been full only briefly, between two samples.
func (h *history) explains(f Failure) bool {
	wasFull := h.fullAt.After(f.StartedAt) && f.ExitedAt.Sub(h.fullAt) < failureWindow
	wasLow := h.lowAt.After(f.StartedAt)
	return wasFull || wasLow && f.SaysNoSpace
}

// whoseFiles decides whether the disk, when it was fullest, was filled by the failed task's own files or by other files.
func (h *history) whoseFiles(failed task.AttemptID, owner string, written Amount) Cause {
	r := h.lacking()
	own := written.atLeast(h.writers[failed].written).of(r)
	ofOwner, largestOfOwner := own, int64(0)
	for id, w := range h.writers {
		wasGoneEarlier := w.seenAt.Before(h.lowestAt)
		if id != failed && w.owner == owner && !wasGoneEarlier {
			ofOwner += w.written.of(r)
			largestOfOwner = max(largestOfOwner, w.written.of(r))
		}
	}
	used := h.lowest.Size.minus(h.lowest.Free).of(r)
	return blame(used, ofOwner, own, largestOfOwner)
}

// blame decides whether a task has filled a disk. If that is unclear, it returns OthersFiles, which allows a retry. A
// needless retry does less harm than a task that fails for good.
//
// The task is at fault only if both of these hold:
//
//   - Its owner's tasks together occupy more than half of what is used on the disk.
//   - The task itself occupies at least half as much as its owner's largest task.
func blame(used, ofOwner, own, largestOfOwner int64) Cause {
	ownerHasFilled := 2*ofOwner > used
	if ownerHasFilled && 2*own >= largestOfOwner {
		return OwnFiles
	}
	return OthersFiles
}
