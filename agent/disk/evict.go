package disk

import (
	"fmt"
	"slices"
	"time"
)

const (
	// scanTimeout limits how long the Manager waits for fresh scans of all tasks' files. After that time, it chooses
	// the task to evict from the sizes known so far.
	scanTimeout = 10 * time.Second
	// slowScanTimeout replaces scanTimeout if an unfinished scan could change which owner's task is evicted, and the
	// disk is not about to be full. It is long because scanning millions of files takes minutes.
	slowScanTimeout = 3 * time.Minute
	// urgentScanTimeout replaces scanTimeout if the disk is about to be full and one owner occupies most of it.
	urgentScanTimeout = 200 * time.Millisecond
	// taskEndTimeout is how long a request for disk space waits for running tasks to finish by themselves. After that
	// time, the Manager may evict a task to free the space. The timeout restarts whenever an image is removed or a
	// download ends.
	taskEndTimeout = 2 * time.Minute

	// longGrace is the normal grace period: the time that an evicted sandbox gets to delete files. The sandbox is ended
	// if the space is still needed afterwards. The period can be shorter if other owners need the node.
	longGrace = 5 * time.Minute
	// criticalGrace replaces longGrace if the disk is about to be full.
	criticalGrace = 10 * time.Second
	// maxDelay is how long one owner may keep other owners waiting. Others wait during a sandbox's grace period,
	// because the node takes no new tasks then. Once an owner has caused this much delay, its sandboxes get no grace
	// period while others need the node. The delays of all recent disk shortages are added up, so that an owner can't
	// stall the node by filling the disk again and again.
	maxDelay = 10 * time.Second
	// killFirstPeriod gives a last chance to a sandbox that is evicted without a grace period. The Manager first kills
	// only the sandbox's writing processes, and ends the sandbox if space is still needed. The kill alone may free
	// enough space, if the processes held deleted files open. The Manager skips this step once it has been scanning all
	// tasks' files for killFirstPeriod.
	killFirstPeriod = time.Second

	// growthTolerance is how many bytes a sandbox's files may grow before the sandbox counts as still writing.
	growthTolerance = 1 << 20
)

// evictIfNeeded returns the actions that evict a task, or nil if no task has to be evicted. A task may be evicted if
// the disk is too full for new tasks, or too full to grant a reservation. The argument lists the reservations that are
// waiting for space.
func (s *State) evictIfNeeded(unmet []*ReservationState) []Action {
	if s.isShort() {
		u := s.usage(s.lack(s.neededForTasks()))
		if u.tasksHaveFilledDisk() {
			if !u.victimOwnsMoreThan(blameShare) {
				// The chosen task's owner uses at most a tenth of the disk. Evict the task only if the free space is
				// below the minimum that tasks need, and not just to gain a margin above that minimum. Once the minimum
				// is free, the shortage ends by itself within a minute.
				u.lack = s.lack(s.at(levelMinimum)).of(u.resource)
			}
			return u.evictVictim()
		}
	}
	for _, r := range unmet {
		if !r.LastResort {
			continue
		}
		u := s.usage(s.lack(s.neededFor(r)))
		if u.justifiesEvictionFor(r) && !u.waitingMayHelp(r) {
			return u.evictVictim()
		}
	}
	return nil
}

// tasksHaveFilledDisk reports whether tasks are to blame for the shortage. If something else has filled the disk, such
// as an operator's files, the result is false and no task is evicted.
//
// Tasks are to blame if the tasks of a single owner have together written at least a threshold. On a disk of 20 GiB or
// more, the threshold is 512 MiB. It drops to 128 MiB when less than 512 MiB is free. On a smaller disk, these amounts
// shrink in proportion.
func (u usage) tasksHaveFilledDisk() bool {
	s := u.state
	if u.victim < 0 {
		return false
	}
	threshold := significantWrites
	if s.below(levelMinimum / 2) {
		threshold = noticeableWrites
	}
	if u.mostWritten() >= s.at(threshold).of(u.resource) {
		return true
	}
	// No owner's tasks have written much, but an owner can also fill a disk with images. Evict the chosen task
	// (u.victim) only if another owner has a task queued for this node, and the files and images of the victim's owner
	// take more than a tenth of the disk.
	return s.othersWait(s.Tasks[u.victim].Owner) && u.victimOwnsMoreThan(blameShare)
}

// waitingMayHelp reports whether r, a request for disk space, should wait until other tasks finish and free their
// space. The alternative is to evict a task now.
func (u usage) waitingMayHelp(r *ReservationState) bool {
	s := u.state
	if !s.otherTaskWillEnd(r) || s.timeWithoutProgress(r) > taskEndTimeout {
		return false
	}
	if !s.Tasks[u.victim].IsSandbox {
		return true
	}
	// The task chosen for eviction is a sandbox, which does not finish by itself. So waiting helps only if other tasks
	// will finish and free all of the missing space (u.lack).
	var willBeFreed int64
	for i := range s.Tasks {
		if s.Tasks[i].willEndWhileWaiting(r) {
			willBeFreed += u.byTask[i]
		}
	}
	return willBeFreed >= u.lack
}

// justifiesEvictionFor reports whether it is fair to evict the chosen task, u.victim, so that r gets its space. It is
// fair only if that task's owner uses more of the disk than r.Owner would use after getting the space. So a task is
// never evicted for another task of the same owner.
func (u usage) justifiesEvictionFor(r *ReservationState) bool {
	s := u.state
	if u.victim < 0 {
		return false
	}
	need := r.Need.atLeast(s.at(significantWrites)).of(u.resource)
	return u.byOwner[s.Tasks[u.victim].Owner] > u.byOwner[r.Owner]+need
}

// evictVictim returns the actions that evict the chosen task. An ordinary task is ended at once. A sandbox first has
// its writes blocked, and is ended only when its grace period for deleting files is over.
//
// evictVictim returns nil if space is about to become free anyway, or if unfinished scans of the tasks' files could
// change which task is chosen.
func (u usage) evictVictim() []Action {
	s := u.state
	waitsForImageSpace := s.Now.Sub(s.Cache.LastRemoval) < freeSpaceDelay && !s.below(levelCritical)
	if waitsForImageSpace || u.unscannedFilesWillGo() || u.mustWaitForScans() || u.endedTasksFreeEnough() {
		return nil
	}
	victim := &s.Tasks[u.victim]
	if victim.IsSandbox && s.hasGrace(victim) {
		return u.blockSandboxes()
	}
	return []Action{{Step: EndTask, Index: u.victim, Reason: u.whyEnded(), Cause: u.whoseFiles()}}
}

// mustWaitForScans reports whether unfinished scans of the tasks' files could change which task is evicted. Choosing
// without them is often wrong, because the task with the most files takes the longest to scan.
func (u usage) mustWaitForScans() bool {
	s := u.state
	if s.hasScannedFor(u.scanWait()) {
		return false
	}
	for i, t := range s.Tasks {
		if i == u.victim && s.below(levelCritical) && s.hasScannedFor(urgentScanTimeout) {
			// This task is already the one chosen for eviction, and the disk is about to be full. Don't wait for a
			// slow scan of its files, because finding more of them would only confirm the choice.
			continue
		}
		if t.SizeIsStale {
			return true
		}
		if u.victim < 0 {
			continue
		}
		// Don't evict the wrong owner's task. Task t may have filled the disk and then exited. Its files can then no
		// longer be scanned, so only an upper bound for their size is known (MaxUnscanned). If t has a different owner
		// than the victim, and that bound exceeds the disk usage of the victim's owner, wait for t's files to be
		// removed.
		if owner := s.Tasks[u.victim].Owner; t.Owner != owner && t.MaxUnscanned.of(u.resource) > u.byOwner[owner] {
			return true
		}
	}
	return false
}

// scanWait returns how long an eviction may wait for scans, counted from when the scanning began.
func (u usage) scanWait() time.Duration {
	s := u.state
	if u.victim < 0 {
		return scanTimeout
	}
	critical := s.below(levelCritical)
	// If one owner occupies more than half of the disk, no scan can reveal an owner who occupies more.
	ownerIsCertain := u.victimOwnsMoreThan(1.0 / 2)
	otherOwnerIsUnscanned := slices.ContainsFunc(s.Tasks, func(t Task) bool {
		return t.SizeIsStale && t.Owner != s.Tasks[u.victim].Owner
	})
	switch {
	case critical && ownerIsCertain:
		return urgentScanTimeout
	case !critical && !ownerIsCertain && otherOwnerIsUnscanned:
		return slowScanTimeout
	}
	return scanTimeout
}

// hasScannedFor reports whether the Manager has been scanning the files of all tasks for at least the given time.
func (s *State) hasScannedFor(d time.Duration) bool {
	return !s.ScanningAllSince.IsZero() && s.Now.Sub(s.ScanningAllSince) >= d
}

// unscannedFilesWillGo reports whether an eviction should wait because the container of an ended task is being removed,
// and its size is unknown. Short tasks often end before their files are measured. Removing that container may free so
// much space that no eviction is needed.
func (u usage) unscannedFilesWillGo() bool {
	s := u.state
	victim := &s.Tasks[u.victim]
	if s.hasScannedFor(scanTimeout) && weightedSize(victim.Growth) > growthTolerance {
		return false // The chosen task keeps filling the disk, so waiting longer is too risky.
	}
	return slices.ContainsFunc(s.Tasks, func(t Task) bool {
		// When space runs short, the agent begins to scan the files of all tasks. Do not wait for a task that ended
		// more than 10 s after that moment. Otherwise a steady stream of ending tasks could delay the eviction forever.
		endedLate := !s.ScanningAllSince.IsZero() && t.EndedAt.Sub(s.ScanningAllSince) > scanTimeout
		if !s.isBeingRemoved(&t) || endedLate {
			return false
		}
		if t.Owner == victim.Owner {
			return t.MaxUnscanned.of(u.resource) > 0
		}
		// This task has a different owner than the task chosen for eviction (the victim). Wait for its removal only if
		// its files may be larger than all files of the victim's owner. That is impossible if the victim's owner
		// occupies more than half of the disk.
		return t.MaxUnscanned.of(u.resource) > u.byOwner[victim.Owner] && !u.victimOwnsMoreThan(1.0/2)
	})
}

// endedTasksFreeEnough reports whether removing the containers of ended tasks is likely to free enough disk space.
func (u usage) endedTasksFreeEnough() bool {
	s := u.state
	most := u.byOwner[s.Tasks[u.victim].Owner]
	var freed int64
	for owner, ended := range u.endedByOwner {
		// The space of ended tasks normally counts as freed. The exception is a disk that has been completely full. The
		// tasks of owners who use little space have then probably failed because of the full disk, and their retries
		// will need the same space again. So in that case, an owner's ended tasks count only if the owner uses at least
		// as much space as the owner whose task would be evicted.
		if !s.WasFull || ended+u.byOwner[owner] >= most {
			freed += ended
		}
	}
	return freed >= u.lack
}

// hasGrace reports whether a sandbox that is being evicted still gets time to delete files before it is ended.
func (s *State) hasGrace(sandbox *Task) bool {
	owner := sandbox.Owner
	critical := s.below(levelCritical)

	grace := longGrace
	switch {
	case s.below(levelFull):
		grace = 0
	case s.othersHaveTasks(owner) && (critical || s.WasFull):
		grace = 0
	case (s.othersHaveTasks(owner) || s.othersWait(owner)) && s.DelayCaused[owner] >= maxDelay:
		grace = 0
	case critical:
		grace = criticalGrace
	}
	// Even if grace is 0, the sandbox is not ended during the first second (killFirstPeriod) of scanning the tasks'
	// files. Instead, its writes are blocked and the processes that were writing are killed. If those processes held
	// deleted files open, killing them may already free enough space.
	if !sandbox.isBeingEvicted() || sandbox.AwaitsRescan {
		return grace > 0 || !s.hasScannedFor(killFirstPeriod)
	}
	return s.Now.Sub(sandbox.EvictionBegan) < grace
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

// blockSandboxes returns the actions that block the writes of the sandbox chosen for eviction. Any other sandbox of the
// same owner is blocked too if its files are growing.
func (u usage) blockSandboxes() (actions []Action) {
	s := u.state
	owner := s.Tasks[u.victim].Owner
	for i, t := range s.Tasks {
		if !t.IsSandbox || t.Owner != owner || t.isBeingEvicted() || t.ended() {
			continue
		}
		if i == u.victim || weightedSize(t.Growth) > growthTolerance {
			actions = append(actions, Action{Step: BlockSandbox, Index: i, Resource: u.resource})
		}
	}
	return actions
}

// weightedSize combines bytes and inodes into one size in bytes. Each inode adds 1 KiB, so that empty files count too.
func weightedSize(a Amount) int64 { return a.Bytes + a.Inodes<<10 }

// whyEnded returns the message that tells an owner why their task was ended to free disk space.
func (u usage) whyEnded() string {
	s := u.state
	victim := &s.Tasks[u.victim]
	written := u.writtenByOwner[victim.Owner]
	images := u.byOwner[victim.Owner] - written
	switch {
	case u.resource == Inodes:
		return fmt.Sprintf("the disk of its node had nearly no inodes left, and its key or team had the most files: "+
			"%d, of which this task had %d", u.byOwner[victim.Owner], u.byTask[u.victim])
	case images > written:
		return fmt.Sprintf("the disk of its node was nearly full, and its key or team held the most: "+
			"%s of images, and %s that its tasks had written", rounded(images), rounded(written))
	}
	return fmt.Sprintf("the disk of its node was nearly full, and it had written most: %s of the %s of its key or team",
		rounded(victim.Written.Bytes+s.inputOf(victim).Bytes), rounded(written))
}
