package disk

import (
	"fmt"
	"slices"
	"time"
)

const (
	// countTimeout is how long the choice of a task waits for a new count of every task's files.
	countTimeout = 10 * time.Second
	// urgentCountTimeout replaces countTimeout if the disk is critical and one owner holds most of it.
	urgentCountTimeout = 200 * time.Millisecond
	// taskEndTimeout is how long a reservation waits for other tasks to end by themselves before a task is ended for it.
	// The time starts again whenever an image is removed or a download ends.
	taskEndTimeout = 2 * time.Minute

	// longGrace is how long a blocked sandbox may take to delete files if no other owner needs the node.
	longGrace = 5 * time.Minute
	// criticalGrace replaces longGrace on a critical disk.
	criticalGrace = 10 * time.Second
	// maxDelay is how long in total an owner's sandboxes may stay blocked while another owner's tasks run on the node
	// or wait for it. The time adds up over several shortages, so that an owner cannot keep a node from taking tasks by
	// filling its disk again and again.
	maxDelay = 10 * time.Second
	// stopGrace is how long a sandbox without any grace is spared to see whether killing its processes is enough.
	// That frees the deleted files that the processes had open.
	stopGrace = time.Second

	// growthTolerance is how many bytes the files of a sandbox may grow before the sandbox counts as writing.
	growthTolerance = 1 << 20
)

// giveWay returns the actions against the task that has to give way, if there is one. A task gives way because the
// disk is short, or because one of the unmet reservations needs its space.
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

// tasksHaveFilledDisk reports whether an owner can be held responsible for a shortage. If something else has filled
// the disk, the running tasks continue, and may use half of the minimum free space.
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
	// An owner who has written little can still fill a disk with images. That matters once others wait for the node.
	owner := s.Tasks[h.first].Owner
	return s.othersWait(owner) && h.held[owner] >= s.Size.times(fillerShare).of(h.resource)
}

// mayEndTasks reports whether a reservation has run out of harmless ways to get its space.
func (s *State) mayEndTasks(c *Claim) bool {
	return c.LastResort && (!s.otherTaskWillEnd(c) || s.timeWithoutProgress(c) > taskEndTimeout)
}

// mustGiveWayTo reports whether the owner who holds the most has to give way to a reservation. That owner must hold
// more than the reservation's owner would hold with the reserved space. Nobody therefore gives way to their own task.
func (h holdings) mustGiveWayTo(c *Claim) bool {
	s := h.state
	if h.first < 0 {
		return false
	}
	need := c.Need.atLeast(s.at(writesSignificant)).of(h.resource)
	return h.held[s.Tasks[h.first].Owner] > h.held[c.Owner]+need
}

// askFirst blocks or ends the task that gives way first, unless there is a reason to wait.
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

// countsArePending reports whether files that have not been counted yet could change which task gives way. That is
// likely at first, because the task with the most files takes the longest to count.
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
			continue // The rest of its files can only confirm the choice.
		}
		if t.Outdated {
			return true
		}
		if h.first < 0 {
			continue
		}
		// A program that has exited may have filled the disk. The removal of its container then ends the shortage.
		if owner := s.Tasks[h.first].Owner; t.Owner != owner && t.Uncounted.of(h.resource) > h.held[owner] {
			return true
		}
	}
	return false
}

// firstHoldsMostOfDisk reports whether the first task's owner holds so much that no count can change the choice.
func (h holdings) firstHoldsMostOfDisk() bool {
	s := h.state
	return h.first >= 0 && h.held[s.Tasks[h.first].Owner] > s.Size.of(h.resource)/2
}

// endedTasksFreeEnough reports whether the removal of containers is likely to free what the disk lacks.
func (h holdings) endedTasksFreeEnough() bool {
	s := h.state
	first := s.Tasks[h.first].Owner
	// A batch of short tasks leaves many files that were never counted. They have to go before its running tasks do.
	for _, t := range s.Tasks {
		if t.Owner == first && s.isBeingRemoved(&t) && t.Uncounted.of(h.resource) > 0 {
			return true
		}
	}
	most := h.held[first]
	var freed int64
	for owner, leaving := range h.leaving {
		// On a disk that was full, the tasks of a smaller owner have probably failed. Their retries need the space again.
		if !s.WasFull || leaving+h.held[owner] >= most {
			freed += leaving
		}
	}
	return freed >= h.lack
}

// hasGrace reports whether a sandbox that has to give way still gets time to delete files.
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
	// Even a sandbox without any grace is blocked first, because killing its processes may free enough.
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

// blockSandboxes blocks the first task, which is a sandbox, and the other sandboxes of its owner that are writing.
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

// weight returns a size in bytes that also grows with empty files, each of which counts as 1 KiB.
func weight(a Amount) int64 { return a.Bytes + a.Inodes<<10 }

// whyEnded explains to its owner why the first task is ended.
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
