package disk

import (
	"fmt"
	"slices"
	"time"
)

const (
	// countTimeout limits how long the Manager waits for fresh measurements of all tasks' disk usage. After that time,
	// it chooses the task to end from the sizes known so far.
	countTimeout = 10 * time.Second
	// urgentCountTimeout replaces countTimeout if the disk is about to be full and one owner occupies most of the disk.
	urgentCountTimeout = 200 * time.Millisecond
	// taskEndTimeout is how long a Claim for disk space waits for running tasks to finish by themselves. After that
	// time, the Manager may end a task to free the space. The timeout restarts whenever an image is removed or a
	// download ends.
	taskEndTimeout = 2 * time.Minute

	// longGrace is how long a sandbox gets to delete files after it was blocked from writing to a nearly full disk. If
	// space is still short after that time, the sandbox is ended. longGrace applies if no other owner needs the node.
	longGrace = 5 * time.Minute
	// criticalGrace replaces longGrace if the disk is about to be full.
	criticalGrace = 10 * time.Second
	// maxDelay limits how long one owner's sandboxes may keep other owners waiting. Others have to wait because the
	// node takes no new tasks while a sandbox is blocked from writing. State.Delays adds up this waiting time for each
	// owner who causes it. Once the sum reaches maxDelay, that owner's sandboxes get no time to delete files while
	// other owners need the node. The sum covers all recent shortages of disk space, so that an owner can't stall the
	// node by filling the disk again and again.
	maxDelay = 10 * time.Second
	// stopGrace is a short wait before a sandbox is ended. It applies even if the sandbox gets no time to delete files.
	// The sandbox's writing processes are killed before the wait. That may already free enough space, because a deleted
	// file occupies the disk for as long as a process has it open.
	stopGrace = time.Second

	// growthTolerance is how many bytes a sandbox's files may grow before the sandbox counts as still writing. When the
	// Manager chooses which sandboxes to block, it applies the tolerance to Task.Growth. After it has killed a
	// sandbox's writing processes, it applies the tolerance to the growth from the smallest size since that kill.
	growthTolerance = 1 << 20
)

// giveWay returns the actions that free disk space by blocking a sandbox's writes or by ending a task. It acts if the
// disk has too little space for new tasks, or for a Claim in unmet. Each Claim in unmet is a request for disk space
// that is still waiting. giveWay returns nil if no task has to free space.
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
// else has filled the disk, the result is false, so the running tasks are allowed to keep writing.
//
// An owner is blamed if the amount that its tasks have written reaches the threshold writesSignificant. The lower
// threshold writesNoticeable applies once the disk has less than half of the free space that a node needs to take tasks
// (levelShort).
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
	// An owner whose tasks have written little can still fill a disk with images. Blame such an owner only if other
	// owners have queued tasks that are waiting for this node.
	owner := s.Tasks[h.first].Owner
	return s.othersWait(owner) && h.held[owner] >= s.Size.times(fillerShare).of(h.resource)
}

// mayEndTasks reports whether running tasks may be ended to free the disk space that c requests. That is allowed only
// if the task that needs the space can't go to another node, and waiting is unlikely to free the space.
func (s *State) mayEndTasks(c *Claim) bool {
	return c.LastResort && (!s.otherTaskWillEnd(c) || s.timeWithoutProgress(c) > taskEndTimeout)
}

// mustGiveWayTo reports whether the owner who uses the most disk space must free some, so that c gets the space that it
// requests. That is the case only if this owner uses more than c.Owner would use after getting the space. So a task is
// never ended to make room for another task of the same owner.
func (h holdings) mustGiveWayTo(c *Claim) bool {
	s := h.state
	if h.first < 0 {
		return false
	}
	need := c.Need.atLeast(s.at(writesSignificant)).of(h.resource)
	return h.held[s.Tasks[h.first].Owner] > h.held[c.Owner]+need
}

// askFirst returns the actions that make the chosen task, h.first, free disk space. If the task is a sandbox whose
// grace period has not run out (see hasGrace), its writes are blocked. Otherwise the task is ended. askFirst returns
// nil if pending measurements could change the choice, or if removing the containers of ended tasks will free enough
// space.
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

// countsArePending reports whether unfinished measurements of the tasks' disk usage could change which task is ended.
// Choosing without them is often wrong, because the task with the most files takes the longest to measure.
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
			// t is the task that has been chosen to free disk space. The disk is about to be full, so don't wait for a
			// fresh measurement of t. Finding more of its files would only confirm the choice.
			continue
		}
		if t.Outdated {
			return true
		}
		if h.first < 0 {
			continue
		}
		// h.first is the task that has been chosen to free disk space, but t may be the one that fills the disk. Once
		// t's program has exited, its files can't be measured, and t.Uncounted is an upper bound for their size. If
		// that bound exceeds what the owner of h.first uses, wait until t's container has been removed.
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
	// A short task often ends before its files are measured, so removing its container may free much more space than is
	// known. If such a task has the same owner as h.first, the task chosen to free space, assume that the removal frees
	// enough.
	for _, t := range s.Tasks {
		if t.Owner == first && s.isBeingRemoved(&t) && t.Uncounted.of(h.resource) > 0 {
			return true
		}
	}
	most := h.held[first]
	var freed int64
	for owner, leaving := range h.leaving {
		// leaving is the space that this owner's ended tasks occupy. It normally counts as freed. The exception is when
		// the disk has been completely full, and this owner uses less of it than the owner who has been chosen to free
		// space. The ended tasks have then probably failed because of the full disk, and their retries will need the
		// space again.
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
	// A sandbox is first blocked from writing, even if it gets no time to delete files. Blocking also kills the
	// processes that write, which releases the deleted files that they hold open. That may free enough space.
	if !sandbox.asked() || sandbox.Stopping {
		return grace > 0 || s.CountingSince.IsZero() || s.Now.Sub(s.CountingSince) < stopGrace
	}
	return s.Now.Sub(sandbox.AskedAt) < grace
}

// othersHaveTasks reports whether a different owner has a task on the node. Tasks that have not started yet or have
// just ended count too.
func (s *State) othersHaveTasks(owner string) bool {
	return slices.ContainsFunc(s.Tasks, func(t Task) bool { return t.Owner != owner })
}

// othersWait reports whether a different owner has a queued task that is waiting for this node.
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
