package disk

import (
	"fmt"
	"slices"
	"time"
)

const (
	// countTimeout is how long the manager waits for every task's files to be counted again before it chooses which
	// task to end.
	countTimeout = 10 * time.Second
	// urgentCountTimeout replaces countTimeout if the disk is about to be full and one owner occupies most of the disk.
	urgentCountTimeout = 200 * time.Millisecond
	// taskEndTimeout is how long a request for disk space waits for running tasks to finish. After that time, a task
	// may be ended to free the space. The time starts again whenever an image is removed or a download ends.
	taskEndTimeout = 2 * time.Minute

	// longGrace is how long a sandbox that was blocked from writing may take to delete files before it is ended. It
	// applies if no other owner needs the node.
	longGrace = 5 * time.Minute
	// criticalGrace replaces longGrace if the disk is about to be full.
	criticalGrace = 10 * time.Second
	// maxDelay limits how long an owner's sandboxes may stay blocked from writing while other owners need the node. The
	// time adds up over several shortages of disk space. An owner could otherwise keep a node from taking tasks by
	// filling its disk again and again.
	maxDelay = 10 * time.Second
	// stopGrace is how long the end of a sandbox is postponed even if the sandbox gets no time to delete files. Killing
	// its processes may free enough space, because that releases the deleted files that they had open.
	stopGrace = time.Second

	// growthTolerance is how many bytes the files of a sandbox may grow before the sandbox counts as writing.
	growthTolerance = 1 << 20
)

// giveWay returns the actions that free disk space by blocking or ending a task, or nil if no task has to free space.
// Space is freed if the disk has too little for new tasks, or if a waiting reservation in unmet needs the space.
func (s *State) giveWay(unmet []*Claim) []Action {
	if s.isShort() {
		h := s.holdings(s.lack(s.neededForTasks()))
		if h.tasksHaveFilledDisk() {
			return h.askFirst()
		}
	}
	for _, c := range unmet {
		if !s.mayEndTasks(c) {
			continue
		}
		if h := s.holdings(s.lack(s.neededFor(c))); h.mustGiveWayTo(c) {
			return h.askFirst()
		}
	}
	return nil
}

// tasksHaveFilledDisk reports whether the tasks of some owner are to blame for the lack of disk space. If something
// else has filled the disk, the running tasks continue. They may then use up half of the space that is normally kept
// free.
func (h holdings) tasksHaveFilledDisk() bool {
	s := h.state
	if h.first < 0 {
		return false
	}
	threshold := writesSignificant
	if s.below(levelShort / 2) {
		threshold = writesNoticeable
	}
	if h.mostWritten() >= s.at(threshold).of(h.resource) {
		return true
	}
	// An owner who has written little can still fill a disk with images. Such an owner is blamed only if the tasks of
	// other owners wait for the node.
	owner := s.Tasks[h.first].Owner
	return s.othersWait(owner) && h.held[owner] >= s.Size.times(fillerShare).of(h.resource)
}

// mayEndTasks reports whether running tasks may be ended to free disk space for the reservation c. That is allowed only
// if c's own task can't go to another node, and waiting is unlikely to free the space.
func (s *State) mayEndTasks(c *Claim) bool {
	return c.LastResort && (!s.otherTaskWillEnd(c) || s.timeWithoutProgress(c) > taskEndTimeout)
}

// mustGiveWayTo reports whether the owner who occupies the most disk space must free space for the reservation c. That
// owner must occupy more than c's owner would after c is granted. An owner's task is therefore never ended for another
// task of the same owner.
func (h holdings) mustGiveWayTo(c *Claim) bool {
	s := h.state
	if h.first < 0 {
		return false
	}
	need := c.Need.atLeast(s.at(writesSignificant)).of(h.resource)
	return h.held[s.Tasks[h.first].Owner] > h.held[c.Owner]+need
}

// askFirst blocks or ends the task that was chosen to free disk space, which is the task at index h.first. It does
// nothing while the choice could still change, or if removing ended tasks will free enough.
func (h holdings) askFirst() []Action {
	s := h.state
	if h.countsArePending() || h.endedTasksFreeEnough() {
		return nil
	}
	first := &s.Tasks[h.first]
	if first.IsSandbox && s.hasGrace(first) {
		return h.blockSandboxes()
	}
	return []Action{{Step: EndTask, Index: h.first, Reason: h.whyEnded()}}
}

// countsArePending reports whether files that have not been counted yet could change which task is ended. An early
// choice is often wrong, because the task with the most files takes the longest to count.
func (h holdings) countsArePending() bool {
	s := h.state
	timeout := countTimeout
	if s.below(levelCritical) && h.firstHoldsMostOfDisk() {
		timeout = urgentCountTimeout
	}
	if !s.CountingSince.IsZero() && s.Now.Sub(s.CountingSince) >= timeout {
		return false
	}
	for i, t := range s.Tasks {
		if i == h.first && s.below(levelCritical) {
			continue // This task is already the chosen one, and finding more of its files would not change that.
		}
		if t.Outdated {
			return true
		}
		if h.first < 0 {
			continue
		}
		// Another owner's exited program may have filled the disk. Removing its container would then free the space.
		if owner := s.Tasks[h.first].Owner; t.Owner != owner && t.Uncounted.of(h.resource) > h.held[owner] {
			return true
		}
	}
	return false
}

// firstHoldsMostOfDisk reports whether the owner of the task that was chosen to free space occupies more than half of
// the disk. In that case, no other owner can turn out to occupy more.
func (h holdings) firstHoldsMostOfDisk() bool {
	s := h.state
	return h.first >= 0 && h.held[s.Tasks[h.first].Owner] > s.Size.of(h.resource)/2
}

// endedTasksFreeEnough reports whether removing the containers of ended tasks is likely to free enough disk space.
func (h holdings) endedTasksFreeEnough() bool {
	s := h.state
	first := s.Tasks[h.first].Owner
	// Short tasks often end before their files are counted, so their containers may occupy much space. Wait until those
	// containers are removed before ending a running task of the same owner.
	for _, t := range s.Tasks {
		if t.Owner == first && s.isBeingRemoved(&t) && t.Uncounted.of(h.resource) > 0 {
			return true
		}
	}
	most := h.held[first]
	var freed int64
	for owner, leaving := range h.leaving {
		// If the disk was full, the ended tasks of an owner with few files have probably failed for that reason. Their
		// space does not count as freed, because their retries will need it again.
		if !s.WasFull || leaving+h.held[owner] >= most {
			freed += leaving
		}
	}
	return freed >= h.lack
}

// hasGrace reports whether a sandbox that must free disk space still gets time to delete files before it is ended.
func (s *State) hasGrace(sandbox *Task) bool {
	owner := sandbox.Owner
	critical := s.below(levelCritical)

	grace := longGrace
	switch {
	case s.below(levelFull):
		grace = 0
	case s.othersHaveTasks(owner) && (critical || s.WasFull):
		grace = 0
	case (s.othersHaveTasks(owner) || s.othersWait(owner)) && s.Delays[owner] >= maxDelay:
		grace = 0
	case critical:
		grace = criticalGrace
	}
	// Even a sandbox that gets no time to delete files is blocked before it is ended. Blocking kills its writing
	// processes, which may free enough space.
	if !sandbox.asked() || sandbox.Stopping {
		return grace > 0 || s.CountingSince.IsZero() || s.Now.Sub(s.CountingSince) < stopGrace
	}
	return s.Now.Sub(sandbox.AskedAt) < grace
}

// othersHaveTasks reports whether any owner but this one has a task on the node, even one that has not
// started yet or has just ended.
func (s *State) othersHaveTasks(owner string) bool {
	return slices.ContainsFunc(s.Tasks, func(t Task) bool { return t.Owner != owner })
}

// othersWait reports whether any owner but this one has a queued task that waits for the node.
func (s *State) othersWait(owner string) bool {
	return slices.ContainsFunc(s.QueuedOwners, func(queued string) bool { return queued != owner })
}

// blockSandboxes blocks further writes by the sandbox that was chosen to free disk space. It also blocks the same
// owner's other sandboxes whose files are growing.
func (h holdings) blockSandboxes() (actions []Action) {
	s := h.state
	owner := s.Tasks[h.first].Owner
	for i, t := range s.Tasks {
		if !t.IsSandbox || t.Owner != owner || t.asked() || t.ended() {
			continue
		}
		if i == h.first || weight(t.Growth) > growthTolerance {
			actions = append(actions, Action{Step: BlockSandbox, Index: i, Resource: h.resource})
		}
	}
	return actions
}

// weight combines bytes and inodes into one size in bytes. Each inode adds 1 KiB, so that empty files count too.
func weight(a Amount) int64 { return a.Bytes + a.Inodes<<10 }

// whyEnded returns the message that tells an owner why their task was ended to free disk space.
func (h holdings) whyEnded() string {
	s := h.state
	first := &s.Tasks[h.first]
	written := h.written[first.Owner]
	images := h.held[first.Owner] - written
	switch {
	case h.resource == Inodes:
		return fmt.Sprintf("the disk of its node had nearly no inodes left, and its key or team had the most files: "+
			"%d, of which this task had %d", h.held[first.Owner], h.ofTask[h.first])
	case images > written:
		return fmt.Sprintf("the disk of its node was nearly full, and its key or team held the most: "+
			"%s of images, and %s that its tasks had written", rounded(images), rounded(written))
	}
	return fmt.Sprintf("the disk of its node was nearly full, and it had written most: %s of the %s of its key or team",
		rounded(first.Written.Bytes), rounded(written))
}
