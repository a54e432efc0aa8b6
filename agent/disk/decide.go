package disk

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"ecs/proto/api"
)

const (
	// releaseTimeout is how long a cancelled download or save may take to delete the files that it has written. After
	// that time, Decide no longer expects their space to become free.
	releaseTimeout = 15 * time.Second
	// removalTimeout is how long the removal of an ended task's files may take. After that time, Decide no longer
	// expects their space to become free.
	removalTimeout = 2 * time.Minute
	// criticalRemovalTimeout replaces removalTimeout if the disk is about to be full.
	criticalRemovalTimeout = 30 * time.Second
	// recoveryTimeout decides when a disk shortage ends. It ends once the free space has stayed at or above the
	// required minimum for this long. It ends at once if the free space reaches 1.5 times that minimum
	// (levelRecovered).
	recoveryTimeout = time.Minute
)

// Decide returns what has to be done about a disk now. The actions are sorted by their Step. Decide has no side
// effects.
//
// The caller carries out the actions and calls Decide again with a new sample. Decide frees little at a time, because
// only the next sample shows how much a removal has freed.
func Decide(s State) []Action {
	// Start with the steps that harm no running task: cancelling downloads and saves, and cleaning the image cache.
	actions := slices.Concat(s.revocations(), s.cleanup())
	freeing := s.isFreeing(actions)

	if len(s.Tasks) > 0 && s.below(levelEarlyCleanup) {
		actions = append(actions, Action{Step: RemoveContainers})
	}
	answers, unmet := s.admit(actions, freeing)
	actions = append(actions, answers...)

	// A task is evicted only when no harmless way to free space is left.
	var evictions []Action
	if !freeing {
		evictions = s.evictIfNeeded(unmet)
	}
	// Before evicting a task, cancel the sandbox saves that keep a temporary copy on this disk, because a save can be
	// retried. The first step above cancels them only if free space is low. But a large request for disk space can
	// require an eviction even when free space is not low.
	if cancellations := s.saveCancellations(); len(evictions) > 0 && len(cancellations) > 0 {
		actions = append(actions, cancellations...)
		evictions = nil
	}
	if reason, lacking := s.whyUnhealthy(len(evictions) > 0); reason != "" {
		actions = append(actions, Action{Step: StopTakingTasks, Resource: lacking, Reason: reason})
	}
	// Choosing a task to evict requires the size of each task's files. Scanning them is slow, so it starts early, while
	// space is still being freed in other ways.
	if len(s.Tasks) > 0 && (s.isShort() || len(unmet) > 0) {
		actions = append(actions, Action{Step: ScanFiles})
	}
	actions = append(actions, evictions...)

	slices.SortStableFunc(actions, func(a, b Action) int { return cmp.Compare(a.Step, b.Step) })
	return actions
}

// neededForTasks returns how much disk space must be free for the node to accept tasks. The amount is higher during a
// shortage, so that the node does not flip between healthy and unhealthy.
func (s *State) neededForTasks() Amount {
	if s.WasShort && s.Now.Sub(s.BelowMinimumAt) < recoveryTimeout {
		return s.at(levelRecovered)
	}
	return s.at(levelMinimum)
}

func (s *State) isShort() bool { return !s.has(s.neededForTasks()) }

// revocations returns the actions that cancel disk writes before they use up the space that tasks need. It cancels two
// kinds of writes: image downloads, and the temporary copies that are made when a sandbox's files are saved. It never
// cancels an upload of input files, because an upload reserves the space for each piece before writing it.
func (s *State) revocations() (actions []Action) {
	if s.below(levelLow) {
		actions = s.saveCancellations()
	}
	if !s.below(levelDownloads) {
		return actions
	}
	for i, r := range s.Reservations {
		if r.Kind == Download && r.granted() && !r.revoked() {
			overflow := &Overflow{Resource: s.scarcer(s.lack(s.at(levelDownloads))), Shared: s.runningDownloads() > 1}
			actions = append(actions, Action{Step: RevokeDownload, Index: i, Err: overflow})
		}
	}
	return actions
}

// saveCancellations returns the actions that would free the disk space used for saving sandboxes. Saving a sandbox can
// make a temporary copy of its files. Each action cancels one save, so that its copy is deleted.
func (s *State) saveCancellations() (actions []Action) {
	for i, r := range s.Reservations {
		if r.Kind == SaveCopy && r.granted() && !r.revoked() {
			actions = append(actions, Action{Step: RevokeSaveCopy, Index: i, Err: ErrNoSpace})
		}
	}
	return actions
}

// cleanup returns at most one action, which frees disk space by deleting an unused image or the layers of failed
// downloads.
func (s *State) cleanup() []Action {
	wantsSpace := !s.has(s.wantedFree())
	switch {
	case s.Cache.Running != 0:
		return nil
	// The container engine cannot tell the leftover layers of a failed download from the layers of a running one. So
	// leftover layers are deleted only while no download runs.
	case wantsSpace && s.Cache.Partial && s.runningDownloads() == 0:
		return []Action{{Step: DropPartial}}
	case wantsSpace && s.saveCopyWillBeDeleted():
		return nil
	case wantsSpace && s.Cache.Unused:
		return []Action{{Step: RemoveImage}}
	case s.Cache.Idle && !s.has(s.Size.times(preferredFreeShare)):
		return []Action{{Step: RemoveIdleImage}}
	}
	return nil
}

// wantedFree returns the target for the disk's free space. Unused images are removed until that much is free.
func (s *State) wantedFree() Amount {
	wanted := s.at(levelLow)
	if s.runningDownloads() > 0 {
		wanted = s.at(levelEarlyCleanup)
	}
	for i := range s.Reservations {
		if r := &s.Reservations[i]; r.waiting() {
			wanted = wanted.atLeast(s.wantedFor(r))
		}
	}
	return wanted
}

func (s *State) runningDownloads() (n int) {
	for _, r := range s.Reservations {
		if r.Kind == Download && r.granted() {
			n++
		}
	}
	return n
}

// saveCopyWillBeDeleted reports whether the temporary copy of a sandbox's files will soon be deleted. That is the case
// if the save that uses the copy is about to be cancelled, or was cancelled a moment ago.
func (s *State) saveCopyWillBeDeleted() bool {
	return slices.ContainsFunc(s.Reservations, func(r ReservationState) bool {
		if r.Kind != SaveCopy || !r.granted() {
			return false
		}
		if r.revoked() {
			return s.isReleasing(r)
		}
		return s.below(levelLow)
	})
}

func (s *State) isReleasing(r ReservationState) bool {
	return r.revoked() && s.Now.Sub(r.RevokedAt) < releaseTimeout
}

// isFreeing reports whether space is being freed without evicting a task, either by the given actions or by earlier
// actions that have not finished.
func (s *State) isFreeing(actions []Action) bool {
	if s.Cache.Running != 0 || slices.ContainsFunc(s.Reservations, s.isReleasing) {
		return true
	}
	return len(actions) > 0
}

// whyUnhealthy returns the reason why the node must accept no new tasks, or "" if it may accept them. The parameter
// evicting is true if Decide has just decided to evict a task.
func (s *State) whyUnhealthy(evicting bool) (reason string, lacking Resource) {
	needed := s.neededForTasks()
	lack := s.lack(needed)
	switch {
	case lack.Bytes > 0:
		return fmt.Sprintf("the disk with %s is nearly full: %s are free, and tasks need %s",
			s.Dir, rounded(s.Free.Bytes), rounded(needed.Bytes)), Bytes
	case lack.Inodes > 0:
		return fmt.Sprintf("the disk with %s has nearly no inodes left: %d are free, and tasks need %d",
			s.Dir, s.Free.Inodes, needed.Inodes), Inodes
	case evicting || s.evictionIsRunning():
		return "the disk with " + s.Dir + " ran short of space, and an evicted task has not freed its files yet", Bytes
	}
	return "", Bytes
}

// evictionIsRunning reports whether the node is waiting for an evicted task to free its space. Either an evicted
// sandbox still has time to delete files, or the container of an evicted task is being removed.
func (s *State) evictionIsRunning() bool {
	return slices.ContainsFunc(s.Tasks, func(t Task) bool {
		return t.isBeingEvicted() && (!t.ended() || s.isBeingRemoved(&t))
	})
}

func (s *State) isBeingRemoved(t *Task) bool {
	timeout := removalTimeout
	if s.below(levelCritical) {
		timeout = criticalRemovalTimeout
	}
	return t.ended() && s.Now.Sub(t.EndedAt) < timeout
}

// rounded prepares a size for use in a message. A size of 10 MiB or more is rounded down to whole MiB.
func rounded(bytes int64) api.Size {
	if bytes >= 10<<20 {
		bytes = bytes >> 20 << 20
	}
	return api.Size(bytes)
}
