package disk

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"ecs/proto/api"
)

const (
	// releaseTimeout is how long Decide expects disk space to be freed after it has cancelled an image download, or the
	// temporary copying of a sandbox's files. Both delete what they have written when they are cancelled.
	releaseTimeout = 15 * time.Second
	// removalTimeout is how long the removal of an ended task's files may take. After that time, Decide stops counting
	// on that space.
	removalTimeout = 30 * time.Second
	// A disk shortage begins when the free space falls below the threshold levelShort. It ends when the free space has
	// stayed at or above levelShort for recoveryTimeout, or as soon as it reaches the higher threshold levelRecovered.
	recoveryTimeout = time.Minute
)

// Decide returns what has to be done about a disk now. The actions are sorted by their Step. Decide has no side
// effects.
//
// The caller carries out the actions and calls Decide again with a new sample. Decide frees little at a time, because
// only the next sample shows how much a removal has freed.
func Decide(s State) []Action {
	// First try the ways to free space that harm no running task: cancel image downloads, cancel the temporary copies
	// that are made to save sandboxes, and clean the image cache.
	actions := slices.Concat(s.revocations(), s.cleanup())
	freeing := s.isFreeing(actions)

	if len(s.Tasks) > 0 && s.below(levelEarly) {
		actions = append(actions, Action{Step: RemoveContainers})
	}
	answers, unmet := s.admit(actions, freeing)
	actions = append(actions, answers...)

	// A task is blocked or ended only when no harmless way to free space is left.
	var forWriter []Action
	if !freeing {
		forWriter = s.giveWay(unmet)
	}
	if reason := s.whyUnhealthy(len(forWriter) > 0); reason != "" {
		actions = append(actions, Action{Step: StopTakingTasks, Reason: reason})
	}
	// To choose a task to block or end, Decide needs the size of each task's files. Measuring them is slow, so it
	// starts early, even while space is still being freed in other ways.
	if len(s.Tasks) > 0 && (s.isShort() || len(unmet) > 0) {
		actions = append(actions, Action{Step: CountFiles})
	}
	actions = append(actions, forWriter...)

	slices.SortStableFunc(actions, func(a, b Action) int { return cmp.Compare(a.Step, b.Step) })
	return actions
}

// neededForTasks returns how much disk space must be free for the node to accept tasks. The amount is higher once the
// disk has run short, so that the node does not flip between healthy and unhealthy.
func (s *State) neededForTasks() Amount {
	if s.WasShort && s.Now.Sub(s.BelowShortAt) < recoveryTimeout {
		return s.at(levelRecovered)
	}
	return s.at(levelShort)
}

func (s *State) isShort() bool { return !s.has(s.neededForTasks()) }

// revocations returns the actions that cancel two kinds of writing before they use up the space that tasks need:
// downloading an image, and making a temporary copy of a sandbox's files in order to save them. A third kind, receiving
// a task's input files, need not be cancelled, because it reserves space before it writes each piece.
func (s *State) revocations() (actions []Action) {
	for i, c := range s.Reservations {
		switch {
		case !c.granted() || c.revoked():
		case c.Kind == Copy && s.below(levelLow):
			actions = append(actions, Action{Step: RevokeCopy, Index: i, Err: ErrNoSpace})
		case c.Kind == Download && s.below(levelReserve):
			overflow := &Overflow{Resource: s.scarcer(s.lack(s.at(levelReserve))), Shared: s.runningDownloads() > 1}
			actions = append(actions, Action{Step: RevokeDownload, Index: i, Err: overflow})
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
	case wantsSpace && s.copyIsGoing():
		return nil
	case wantsSpace && s.Cache.Unused:
		return []Action{{Step: RemoveImage}}
	case s.Cache.Idle && !s.has(s.Size.times(idleShare)):
		return []Action{{Step: RemoveIdleImage}}
	}
	return nil
}

// wantedFree returns the target for the disk's free space. Unused images are removed until that much is free.
func (s *State) wantedFree() Amount {
	wanted := s.at(levelLow)
	if s.runningDownloads() > 0 {
		wanted = s.at(levelEarly)
	}
	for i := range s.Reservations {
		if c := &s.Reservations[i]; c.waiting() {
			wanted = wanted.atLeast(s.wantedFor(c))
		}
	}
	return wanted
}

func (s *State) runningDownloads() (n int) {
	for _, c := range s.Reservations {
		if c.Kind == Download && c.granted() {
			n++
		}
	}
	return n
}

// copyIsGoing reports whether space will soon be freed by deleting a temporary copy that was made to save a sandbox.
// That is the case if such a copy is about to be cancelled, or was cancelled a moment ago.
func (s *State) copyIsGoing() bool {
	return slices.ContainsFunc(s.Reservations, func(c Claim) bool {
		if c.Kind != Copy || !c.granted() {
			return false
		}
		if c.revoked() {
			return s.isReleasing(c)
		}
		return s.below(levelLow)
	})
}

func (s *State) isReleasing(c Claim) bool {
	return c.revoked() && s.Now.Sub(c.RevokedAt) < releaseTimeout
}

// isFreeing reports whether space is being freed without harm to a task, either by the given actions or by earlier
// actions that have not finished.
func (s *State) isFreeing(actions []Action) bool {
	if s.Cache.Running != 0 || slices.ContainsFunc(s.Reservations, s.isReleasing) {
		return true
	}
	return len(actions) > 0
}

// whyUnhealthy returns the reason why the node must accept no new tasks, or "" if it may accept them. The argument
// asking is true if Decide is about to make a task free disk space, by blocking its writes or by ending it (see
// askFirst).
func (s *State) whyUnhealthy(asking bool) string {
	needed := s.neededForTasks()
	lack := s.lack(needed)
	switch {
	case lack.Bytes > 0:
		return fmt.Sprintf("the disk with %s is nearly full: %s are free, and tasks need %s",
			s.Dir, rounded(s.Free.Bytes), rounded(needed.Bytes))
	case lack.Inodes > 0:
		return fmt.Sprintf("the disk with %s has nearly no inodes left: %d are free, and tasks need %d",
			s.Dir, s.Free.Inodes, needed.Inodes)
	case asking || s.taskIsGivingWay():
		return "the disk with " + s.Dir + " has no space for an image or input files until a task has given way"
	}
	return ""
}

// taskIsGivingWay reports whether the node is still waiting for a task to free disk space. That is the case while a
// sandbox is blocked from writing. It is also the case after a task was ended to free space, while its container is
// being removed.
func (s *State) taskIsGivingWay() bool {
	return slices.ContainsFunc(s.Tasks, func(t Task) bool {
		return t.asked() && (!t.ended() || s.isBeingRemoved(&t))
	})
}

func (s *State) isBeingRemoved(t *Task) bool {
	return t.ended() && s.Now.Sub(t.EndedAt) < removalTimeout
}

// rounded prepares a size for use in a message. A size of 10 MiB or more is rounded down to whole MiB.
func rounded(bytes int64) api.Size {
	if bytes >= 10<<20 {
		bytes = bytes >> 20 << 20
	}
	return api.Size(bytes)
}
