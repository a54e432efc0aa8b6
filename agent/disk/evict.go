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
	// slowScanTimeout replaces scanTimeout if the disk is not about to be full, and an unfinished scan could show that
	// another owner uses the most space. Scanning millions of files takes minutes.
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
	// maxDelay limits how long the grace periods of one owner's sandboxes may keep other owners waiting. After that,
	// the owner's sandboxes get no grace period while others need the node. The limit applies to the sum over all
	// recent shortages, so that an owner can't stall the node by filling the disk again and again.
	maxDelay = 10 * time.Second
	// killFirstPeriod applies to a sandbox without a grace period. For this long after the scanning has begun, the
	// Manager only kills the sandbox's writing processes instead of ending it. If they held deleted files open, that
	// alone may free enough space.
	killFirstPeriod = time.Second

	// growthTolerance is how many bytes a sandbox's files may grow before the sandbox counts as still writing.
	growthTolerance = 1 << 20
)

// evictIfNeeded returns the actions that evict a task, or nil if no task has to be evicted. An eviction has one of two
// causes: the disk is too full for new tasks, or it is too full for one of the waiting reservations in unmet.
func (s *State) evictIfNeeded(unmet []*ReservationState) []Action {
	if s.isShort() {
		u := s.usage(s.lack(s.neededForTasks()))
		if u.tasksHaveFilledDisk() {
			if !u.victimOwnsMoreThan(blameShare) {
				// Evict a small owner's task only while less than the minimum is free. Once the minimum is free again,
				// the shortage ends by itself within a minute.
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
// Tasks are to blame if those of any one owner have written enough. For example, on a disk where tasks need 1 GiB free,
// 512 MiB is enough. Once less than half of that 1 GiB is free, 128 MiB is enough.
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
	// An owner whose tasks have written little can still fill a disk with images. Blame such an owner only if other
	// owners have queued tasks that are waiting for this node.
	return s.othersWait(s.Tasks[u.victim].Owner) && u.victimOwnsMoreThan(blameShare)
}

// waitingMayHelp reports whether r should wait for other tasks to finish by themselves, instead of having a task
// evicted now.
func (u usage) waitingMayHelp(r *ReservationState) bool {
	s := u.state
	if !s.otherTaskWillEnd(r) || s.timeWithoutProgress(r) > taskEndTimeout {
		return false
	}
	if !s.Tasks[u.victim].IsSandbox {
		return true
	}
	// A sandbox does not finish by itself. So waiting helps only if the tasks that do finish will free enough.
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

// evictVictim returns the actions that evict the chosen task. A sandbox is only blocked from writing until its grace
// period runs out. Any other task is ended at once.
//
// evictVictim returns nil if running scans could change the choice, or if space is about to become free anyway.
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
	return []Action{{Step: EndTask, Index: u.victim, Reason: u.whyEnded()}}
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
		// Don't evict the wrong owner's task. The disk may have been filled by a task of another owner that has just
		// exited, and whose files can no longer be scanned. If those files could be larger than the total of the owner
		// chosen for eviction, wait until they have been removed.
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

// unscannedFilesWillGo reports whether an eviction should wait for the removal of a container of unknown size. A short
// task often ends before its files are scanned, so removing its container may free much more space than is known.
func (u usage) unscannedFilesWillGo() bool {
	s := u.state
	victim := &s.Tasks[u.victim]
	if s.hasScannedFor(scanTimeout) && weightedSize(victim.Growth) > growthTolerance {
		return false // The chosen task keeps filling the disk, so waiting longer is too risky.
	}
	return slices.ContainsFunc(s.Tasks, func(t Task) bool {
		// Tasks that end long after the scanning began don't count. A series of them could delay the eviction forever.
		endedLate := !s.ScanningAllSince.IsZero() && t.EndedAt.Sub(s.ScanningAllSince) > scanTimeout
		if !s.isBeingRemoved(&t) || endedLate {
			return false
		}
		if t.Owner == victim.Owner {
			return t.MaxUnscanned.of(u.resource) > 0
		}
		// Another owner's container is worth waiting for only if that owner may have used the most space.
		return t.MaxUnscanned.of(u.resource) > u.byOwner[victim.Owner] && !u.victimOwnsMoreThan(1.0/2)
	})
}

// endedTasksFreeEnough reports whether removing the containers of ended tasks is likely to free enough disk space.
func (u usage) endedTasksFreeEnough() bool {
	s := u.state
	most := u.byOwner[s.Tasks[u.victim].Owner]
	var freed int64
	for owner, ended := range u.endedByOwner {
		// The files of ended tasks count as freed. But after the disk has been completely full, they count only if
		// their owner uses the most space. The ended tasks of a smaller owner have then probably failed because of the
		// full disk, so their retries will need the same space again.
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
	// Even a sandbox without a grace period is first blocked, if the scanning has only just begun. Blocking kills its
	// writing processes, and so releases any deleted files that they hold open. That may free enough space.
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
