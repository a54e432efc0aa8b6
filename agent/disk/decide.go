package disk

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"ecs/proto/api"
)

const (
	// releaseTimeout is how long Decide waits for a cancelled download or copy to delete what it has written.
	releaseTimeout = 15 * time.Second
	// removalTimeout is how long the files of an ended task are expected to stay on the disk.
	removalTimeout = 30 * time.Second
	// recoveryTimeout is how long the disk must have the minimum free space (levelShort) before a shortage ends. The
	// shortage ends at once if the free space reaches the higher levelRecovered.
	recoveryTimeout = time.Minute
)

// Decide returns what has to be done about a disk now. The actions are sorted by their Step. Decide has no side
// effects.
//
// The caller carries out the actions and calls Decide again with a new sample. Decide frees little at a time, because
// only the next sample shows how much a removal has freed.
func Decide(s State) []Action {
	// Space is first freed in ways that harm no running task: by cancelling copies and downloads, and by cleaning the
	// image cache.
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
	// Measuring the tasks' files takes time, so it begins while unused images are still being removed.
	if len(s.Tasks) > 0 && (s.isShort() || len(unmet) > 0) {
		actions = append(actions, Action{Step: CountFiles})
	}
	actions = append(actions, forWriter...)

	slices.SortStableFunc(actions, func(a, b Action) int { return cmp.Compare(a.Step, b.Step) })
	return actions
}

// neededForTasks returns the free space that the node needs to take tasks. The amount is higher during a shortage, so
// that the node's health does not change back and forth.
func (s *State) neededForTasks() Amount {
	if s.WasShort && s.Now.Sub(s.BelowShortAt) < recoveryTimeout {
		return s.at(levelRecovered)
	}
	return s.at(levelShort)
}

func (s *State) isShort() bool { return !s.has(s.neededForTasks()) }

// revocations returns actions that cancel image downloads and temporary copies of sandboxes before they use up the
// space that tasks need. Input files are never cancelled, because their writer asks for space before each piece.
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

// cleanup returns the next step for the image cache, if there is one.
func (s *State) cleanup() []Action {
	wantsSpace := !s.has(s.wantedFree())
	switch {
	case s.Cache.Running != 0:
		return nil
	// Partial layers are deleted only while no download runs. The container engine cannot tell the layers of a failed
	// download from those of a running one.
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

// copyIsGoing reports whether the temporary copy of a sandbox's files will soon free its space. That is the case if the
// copy is about to be cancelled, or has been cancelled and is being deleted.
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

// whyUnhealthy returns why the node must take no new tasks, or "" if it may take them. asking is true if the current
// decision blocks or ends a task to free space.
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

// taskIsGivingWay reports whether a task that was blocked or ended to free space is still on the disk. That is either a
// sandbox that is still blocked, or an ended task whose container is being removed.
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
