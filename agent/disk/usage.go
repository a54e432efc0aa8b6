package disk

import (
	"cmp"
)

// A disk shortage is blamed on the files that tasks have written only if one owner's tasks have together written
// enough. Otherwise an eviction would free too little. These two constants say how much is enough. Each is a fraction
// of the free space that a node needs to take tasks, which is 1 GiB or 5% of the disk, whichever is less.
const (
	// significantWrites is the threshold that normally applies. It is 512 MiB on a disk of 20 GiB or more.
	significantWrites level = 1.0 / 2
	// noticeableWrites is the lower amount that applies once less than half of the minimum free space is left. It is
	// 128 MiB on a disk of 20 GiB or more.
	noticeableWrites level = 1.0 / 8
)

// blameShare is a fraction of the disk's size. If an owner's files and images occupy more than this fraction, the
// owner's tasks are evicted more readily when the disk is too full for new tasks:
//   - They can be evicted until the node takes new tasks again. For other owners, eviction stops as soon as
//     the minimum free space (levelMinimum) is back.
//   - They can be evicted for their images alone, if tasks of other owners are waiting for the node.
const blameShare = 1.0 / 10

// usage says how much of a disk each task and each owner occupies. All amounts are in bytes, or all are in inodes,
// depending on which of the two is scarcer.
type usage struct {
	state    *State
	resource Resource
	lack     int64

	// byTask holds the size of each task's own files plus its share of its image. It is indexed like State.Tasks.
	byTask []int64
	// byOwner holds the total size of the files and images of each owner's running tasks.
	byOwner map[string]int64
	// writtenByOwner is like byOwner, but leaves out the images.
	writtenByOwner map[string]int64
	// endedByOwner is like byOwner, but for the tasks that have ended and whose containers are still being removed.
	endedByOwner map[string]int64

	// victim is the task that will be evicted if space has to be freed. It is an index into State.Tasks, or -1 if no
	// running task occupies any space.
	victim int
}

// usage adds up how much disk space each task and each owner occupies with files and images. The argument says how many
// bytes and inodes need to be freed. The result is in inodes if the disk is shorter of inodes than of bytes, and
// otherwise in bytes.
func (s *State) usage(lack Amount) usage {
	r := s.scarcer(lack)
	u := usage{
		state:          s,
		resource:       r,
		lack:           lack.of(r),
		byTask:         s.sharesOfImages(r),
		byOwner:        map[string]int64{},
		writtenByOwner: map[string]int64{},
		endedByOwner:   map[string]int64{},
	}
	for i := range s.Tasks {
		t := &s.Tasks[i]
		files := t.Written.plus(s.inputOf(t)).of(r)
		u.byTask[i] += files
		if !t.ended() {
			u.byOwner[t.Owner] += u.byTask[i]
			u.writtenByOwner[t.Owner] += files
		} else if s.isBeingRemoved(t) {
			u.endedByOwner[t.Owner] += u.byTask[i]
		}
	}
	u.victim = u.chooseVictim()
	return u
}

// inputOf estimates the disk space that a task's input files take before its program has started. At that time the
// files are still in an archive, which scans of the task's files do not see. The estimate is the space that is reserved
// for unpacking the archive, which is about the archive's size.
func (s *State) inputOf(t *Task) (total Amount) {
	for _, r := range s.Reservations {
		if r.Kind == Input && r.Task == t.ID.Task && r.granted() {
			total = total.plus(r.Need)
		}
	}
	return total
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

// chooseVictim returns the index of the task to evict if space has to be freed, or -1 if there is none.
//
// It first picks the owner who uses the most space. Among that owner's running tasks, it picks:
//
//  1. The largest task that has no disk limit or exceeds its limit. A task smaller than noticeableWrites
//     (128 MiB on a disk of 20 GiB or more) does not qualify.
//  2. Otherwise the largest task of any kind.
//
// This order spares tasks within their limit if possible, because they use only what they asked for.
func (u usage) chooseVictim() int {
	s := u.state
	noticeable := s.at(noticeableWrites).of(u.resource)
	unlimited := func(i int) int64 {
		if s.Tasks[i].WithinLimit || u.byTask[i] < noticeable {
			return 0
		}
		return u.byTask[i]
	}
	compare := func(i, j int) int {
		a, b := &s.Tasks[i], &s.Tasks[j]
		return cmp.Or(
			cmp.Compare(u.byOwner[a.Owner], u.byOwner[b.Owner]),
			cmp.Compare(unlimited(i), unlimited(j)),
			cmp.Compare(u.byTask[i], u.byTask[j]),
			// In a tie, prefer a task whose eviction has already begun.
			a.EvictionBegan.Compare(b.EvictionBegan),
		)
	}
	victim := -1
	for i := range s.Tasks {
		if s.Tasks[i].ended() || u.byTask[i] == 0 {
			continue
		}
		if victim < 0 || compare(i, victim) > 0 {
			victim = i
		}
	}
	return victim
}

// whoseFiles decides whether the task chosen for eviction has filled the disk. It may merely be the largest task on a
// disk that something else has filled, such as an operator's files.
func (u usage) whoseFiles() Cause {
	s := u.state
	owner := s.Tasks[u.victim].Owner
	var largestOfOwner int64
	for i := range s.Tasks {
		if s.Tasks[i].Owner == owner && !s.Tasks[i].ended() {
			largestOfOwner = max(largestOfOwner, u.byTask[i])
		}
	}
	used := s.Size.minus(s.Free).of(u.resource)
	return blame(used, u.byOwner[owner]+u.endedByOwner[owner], u.byTask[u.victim], largestOfOwner)
}

// mostWritten adds up what each owner's running tasks have written, and returns the largest of these totals.
func (u usage) mostWritten() (most int64) {
	for _, written := range u.writtenByOwner {
		most = max(most, written)
	}
	return most
}

// victimOwnsMoreThan reports whether the owner of the task chosen for eviction occupies more than the given fraction of
// the disk.
func (u usage) victimOwnsMoreThan(fraction float64) bool {
	s := u.state
	return u.byOwner[s.Tasks[u.victim].Owner] > s.Size.times(fraction).of(u.resource)
}
