package disk

import (
	"cmp"
)

// These thresholds say how much an owner's tasks must have written for the owner to be blamed for a nearly full disk.
// Ending the tasks of an owner who has written less would free too little. Both thresholds are fractions of the minimum
// free space that a node needs to take tasks. writesSignificant normally applies. writesNoticeable replaces it when
// less than half of that minimum is free.
const (
	writesSignificant level = 1.0 / 2
	writesNoticeable  level = 1.0 / 8
)

// fillerShare is the fraction of the disk that an owner must use to be blamed for filling it. When the agent decides
// whether to end a task (tasksHaveFilledDisk), it counts the owner's files and images. When it decides whose fault a
// failed program was (history.whoseFiles), it counts only the files.
const fillerShare = 1.0 / 10

// holdings says how much of a disk each task and each owner occupies. All amounts are either bytes or inodes, depending
// on which of the two is scarcer.
type holdings struct {
	state    *State
	resource Resource
	lack     int64

	// ofTask holds, for each task, the size of its own files plus its share of its image. It is indexed like
	// State.Tasks.
	ofTask []int64
	// held maps each owner to the total size of the files and images of that owner's running tasks.
	held map[string]int64
	// written maps each owner to the total size of the files of that owner's running tasks, without their images.
	written map[string]int64
	// leaving maps each owner to the total size of the files and images of that owner's ended tasks. Those tasks will
	// soon be removed.
	leaving map[string]int64

	// The field first identifies the task that will be ended, or blocked from writing, if disk space has to be freed.
	// It is an index into State.Tasks, or -1 if no running task occupies any space.
	first int
}

// holdings adds up the disk usage of the tasks' files and images. The parameter lack says how many more bytes and
// inodes should be free. The result counts only the scarcer of these two resources.
func (s *State) holdings(lack Amount) holdings {
	r := s.scarcer(lack)
	h := holdings{
		state:    s,
		resource: r,
		lack:     lack.of(r),
		ofTask:   s.sharesOfImages(r),
		held:     map[string]int64{},
		written:  map[string]int64{},
		leaving:  map[string]int64{},
	}
	for i := range s.Tasks {
		t := &s.Tasks[i]
		h.ofTask[i] += t.Written.of(r)
		if !t.ended() {
			h.held[t.Owner] += h.ofTask[i]
			h.written[t.Owner] += t.Written.of(r)
		} else if s.isBeingRemoved(t) {
			h.leaving[t.Owner] += h.ofTask[i]
		}
	}
	h.first = h.firstToGiveWay()
	return h
}

// sharesOfImages returns how much image space is attributed to each task. The size of each layer is divided among the
// tasks that use the layer. A layer that several owners use counts for nobody, because no single owner could free it.
func (s *State) sharesOfImages(r Resource) []int64 {
	type use struct {
		tasks  int64
		owner  string
		shared bool
	}
	uses := map[string]use{}
	for _, t := range s.Tasks {
		for _, l := range t.Layers {
			before := uses[l.Dir]
			shared := before.shared || before.tasks > 0 && before.owner != t.Owner
			uses[l.Dir] = use{tasks: before.tasks + 1, owner: t.Owner, shared: shared}
		}
	}
	shares := make([]int64, len(s.Tasks))
	for i, t := range s.Tasks {
		for _, l := range t.Layers {
			if u := uses[l.Dir]; !u.shared {
				shares[i] += l.Size.of(r) / u.tasks
			}
		}
	}
	return shares
}

// firstToGiveWay chooses the task to end, or to block from writing, when disk space has to be freed. It returns the
// task's index, or -1 if there is none.
//
// It picks the owner who uses the most space, and then that owner's largest running task without a disk limit. Tasks
// with a limit are spared, because they use only what they asked for. But if each of the owner's tasks either has a
// limit or is smaller than writesNoticeable, it simply picks the largest of them.
func (h holdings) firstToGiveWay() int {
	s := h.state
	noticeable := s.at(writesNoticeable).of(h.resource)
	unlimited := func(i int) int64 {
		if s.Tasks[i].HasLimit || h.ofTask[i] < noticeable {
			return 0
		}
		return h.ofTask[i]
	}
	compare := func(i, j int) int {
		a, b := &s.Tasks[i], &s.Tasks[j]
		return cmp.Or(
			cmp.Compare(h.held[a.Owner], h.held[b.Owner]),
			cmp.Compare(unlimited(i), unlimited(j)),
			cmp.Compare(h.ofTask[i], h.ofTask[j]),
			// In a tie, prefer a task that the agent has already ended or blocked from writing. AskedAt is the time of
			// that action, and is zero for other tasks.
			a.AskedAt.Compare(b.AskedAt),
		)
	}
	first := -1
	for i := range s.Tasks {
		if s.Tasks[i].ended() || h.ofTask[i] == 0 {
			continue
		}
		if first < 0 || compare(i, first) > 0 {
			first = i
		}
	}
	return first
}

// mostWritten adds up what each owner's running tasks have written, and returns the largest of these totals.
func (h holdings) mostWritten() (most int64) {
	for _, written := range h.written {
		most = max(most, written)
	}
	return most
}
