package disk

import (
	"maps"
	"time"

	"ecs/internal/task"
)

// failureDelay is how long after a failed write a program is expected to exit.
const failureDelay = time.Minute

// Failure describes a program that has exited with an error.
type Failure struct {
	StartedAt time.Time
	// SaysNoSpace is true if its output has the message for a full disk.
	SaysNoSpace bool
}

// Cause says what the disk has to do with a Failure.
type Cause int

// The causes.
const (
	NotTheDisk  Cause = iota // the disk had enough space
	OwnFiles                 // the program has filled the disk, alone or with similar tasks of its owner
	OthersFiles              // the disk was full of other files, so the task deserves a retry
)

// history remembers when the disk of the containers was last scarce. By the time at which a program exits, the disk
// may have space again.
type history struct {
	lowAt   time.Time // the last sample below levelLow
	shortAt time.Time // the last sample of a shortage
	fullAt  time.Time // the last sample below levelFull

	lowest Sample // the sample with the least free space since the disk has become low
	// writers has the tasks that have recently held noticeable files on the low disk. It still includes a task that
	// has been ended and removed since.
	writers map[task.AttemptID]pastWriter
}

// pastWriter is the most that a task had written while the disk was low.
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
	isNew := s.Now.Sub(h.lowAt) > failureDelay
	if isNew {
		h.writers = map[task.AttemptID]pastWriter{}
	}
	if isNew || s.below(levelFull) || s.headroom(0) < h.lowest.headroom(0) {
		h.lowest = s.Sample
	}
	noticeable := s.at(writesNoticeable)
	for _, t := range s.Tasks {
		written := t.Written.atLeast(h.writers[t.ID].written)
		if !written.minus(noticeable).isZero() {
			h.writers[t.ID] = pastWriter{owner: t.Owner, written: written, seenAt: s.Now}
		}
	}
	maps.DeleteFunc(h.writers, func(_ task.AttemptID, w pastWriter) bool { return s.Now.Sub(w.seenAt) > failureDelay })

	h.lowAt = s.Now
	if s.isShort() {
		h.shortAt = s.Now
	}
	if s.below(levelFull) {
		h.fullAt = s.Now
	}
}

// lacking returns the resource that was scarcer.
func (h *history) lacking() Resource { return h.lowest.scarcer(h.lowest.lack(h.lowest.at(levelLow))) }

// explains reports whether a program has probably failed for lack of space. The kernel does not say whose writes have
// failed. A full disk shortly before the exit therefore counts as proof. So does the program's own message together
// with a disk that was low, because a program can fill the disk and delete its files between two samples.
func (h *history) explains(f Failure, now time.Time) bool {
	wasFull := h.fullAt.After(f.StartedAt) && now.Sub(h.fullAt) < failureDelay
	wasLow := h.lowAt.After(f.StartedAt)
	return wasFull || wasLow && f.SaysNoSpace
}

// whoseFiles says who has filled the disk on which a task has failed. In doubt it blames others, because a needless
// retry does less harm than a lost task.
//
// The task is at fault if its owner has written fillerShare of the disk and more than all other owners together, and
// the task has written at least half as much as that owner's largest task.
func (h *history) whoseFiles(failed task.AttemptID, owner string, written Amount) Cause {
	r := h.lacking()
	own := written.atLeast(h.writers[failed].written).of(r)
	var ofOwner, ofOtherOwners, largestOfOwner int64
	for id, w := range h.writers {
		switch {
		case id == failed:
		case w.owner == owner:
			ofOwner += w.written.of(r)
			largestOfOwner = max(largestOfOwner, w.written.of(r))
		default:
			ofOtherOwners += w.written.of(r)
		}
	}
	ofOwner += own
	ownerHasFilled := ofOwner >= h.lowest.Size.times(fillerShare).of(r) && ofOwner > ofOtherOwners
	if ownerHasFilled && 2*own >= largestOfOwner {
		return OwnFiles
	}
	return OthersFiles
}
