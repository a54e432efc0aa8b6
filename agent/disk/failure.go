package disk

import (
	"time"
)

const (
	// failureDelay is how long after a failed write a program is expected to exit.
	failureDelay = time.Minute
	// A program has filled the disk itself if it has written at least ownShare of the disk, and more than all other
	// tasks together.
	ownShare = 1.0 / 10
)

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
	OwnFiles                 // the program has filled the disk itself
	OthersFiles              // the disk was full of other files, so the task deserves a retry
)

// history remembers when the disk of the containers was last scarce. By the time at which a program exits, the disk
// may have space again.
type history struct {
	lowAt   time.Time // the last sample below levelLow
	shortAt time.Time // the last sample of a shortage
	fullAt  time.Time // the last sample below levelFull

	resource Resource // what was scarcer at lowAt
	size     Amount   // of the disk
	// mostWritten is the most that all tasks had written together since the disk has become low. It still includes a
	// task that has been ended and removed since.
	mostWritten Amount
}

// record adds a sample to the history.
func (h *history) record(s *State) {
	if !s.below(levelLow) {
		return
	}
	if s.Now.Sub(h.lowAt) > failureDelay {
		h.mostWritten = Amount{}
	}
	var written Amount
	for _, t := range s.Tasks {
		written = written.plus(t.Written)
	}
	h.mostWritten = h.mostWritten.atLeast(written)
	h.resource = s.scarcer(s.lack(s.at(levelLow)))
	h.size = s.Size
	h.lowAt = s.Now
	if s.isShort() {
		h.shortAt = s.Now
	}
	if s.below(levelFull) {
		h.fullAt = s.Now
	}
}

// explains reports whether a program has probably failed for lack of space. The kernel does not say whose writes have
// failed. A full disk shortly before the exit therefore counts as proof. So does the program's own message together
// with a disk that was low, because a program can fill the disk and delete its files between two samples.
func (h *history) explains(f Failure, now time.Time) bool {
	wasFull := h.fullAt.After(f.StartedAt) && now.Sub(h.fullAt) < failureDelay
	wasLow := h.lowAt.After(f.StartedAt)
	return wasFull || wasLow && f.SaysNoSpace
}

// whoseFiles says who has filled the disk on which a program has failed. counted is the last count of the program's
// files, and consumed is by how much the free space has shrunk since the program started.
func (h *history) whoseFiles(counted, consumed Amount) Cause {
	others := h.mostWritten.minus(counted)
	// The program may have exited before its files were counted. It is then charged with what other tasks cannot
	// account for.
	own := counted.atLeast(consumed.minus(others)).of(h.resource)
	if own >= h.size.times(ownShare).of(h.resource) && own > others.of(h.resource) {
		return OwnFiles
	}
	return OthersFiles
}
