package disk

import (
	"cmp"
)

// Writes are significant from writesSignificant on, and noticeable from writesNoticeable on. Both are multiples of the
// minimum free space. An owner who has written less has not filled the disk, so ending its tasks would not help.
const (
	writesSignificant level = 1.0 / 2
	writesNoticeable  level = 1.0 / 8
)

// An owner who holds less than fillerShare of a disk is not considered to have filled that disk alone.
const fillerShare = 1.0 / 10

// holdings says who occupies how much of the resource that a disk lacks.
type holdings struct {
	state    *State
	resource Resource
	lack     int64

	// ofTask has each task's own files plus its share of its image, in the order of State.Tasks.
	ofTask []int64
	// held is the sum of ofTask over an owner's running tasks, and written is the same sum without the images.
	held    map[string]int64
	written map[string]int64
	// leaving is the sum of ofTask over an owner's ended tasks, whose files will soon be removed.
	leaving map[string]int64

	// first is the index of the task that gives way first, or -1 if no running task holds anything.
	first int
}

// holdings adds up the tasks' files and images in the resource of which more is lacking.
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

// sharesOfImages divides each layer among the tasks that use it. A layer that several owners use counts for nobody,
// because no single owner could free it.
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

// firstToGiveWay chooses among the running tasks of the owner who holds the most. The largest task without a disk limit
// comes first, unless it is tiny, because a task with a limit has stayed within what it asked for. Otherwise the
// largest task comes first.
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
			a.AskedAt.Compare(b.AskedAt), // Among equal sandboxes, the choice stays with one that was blocked.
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

// mostWritten returns the most that the running tasks of one owner have written.
func (h holdings) mostWritten() (most int64) {
	for _, written := range h.written {
		most = max(most, written)
	}
	return most
}
