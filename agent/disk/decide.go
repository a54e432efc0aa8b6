package disk

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"ecs/proto/api"
)

const (
	// releaseTimeout is how long the holder of a revoked reservation is expected to need to free its space.
	releaseTimeout = 15 * time.Second
	// removalTimeout is how long the files of an ended task are expected to stay on the disk.
	removalTimeout = 30 * time.Second
	// recoveryTimeout is how long the free space has to stay at levelShort to end a shortage without levelRecovered.
	recoveryTimeout = time.Minute
)

// Decide returns what has to be done about a disk now, in the order of the steps. It is pure.
//
// The caller carries out the actions and calls Decide again with a new sample. Decide frees little at a time, because
// only the next sample shows how much a removal has freed.
func Decide(s State) []Action {
	// First, everything goes that no task depends on.
	actions := slices.Concat(s.revocations(), s.cleanup())
	freeing := s.isFreeing(actions)

	if len(s.Tasks) > 0 && s.below(levelEarly) {
		actions = append(actions, Action{Step: RemoveContainers})
	}
	answers, unmet := s.admit(actions, freeing)
	actions = append(actions, answers...)

	// A task gives way only after all of that is gone.
	var forWriter []Action
	if !freeing {
		forWriter = s.giveWay(unmet)
	}
	if reason := s.whyUnhealthy(len(forWriter) > 0); reason != "" {
		actions = append(actions, Action{Step: StopTakingTasks, Reason: reason})
	}
	// Counting takes time, so it begins while unused things are still being removed.
	if len(s.Tasks) > 0 && (s.isShort() || len(unmet) > 0) {
		actions = append(actions, Action{Step: CountFiles})
	}
	actions = append(actions, forWriter...)

	slices.SortStableFunc(actions, func(a, b Action) int { return cmp.Compare(a.Step, b.Step) })
	return actions
}

// neededForTasks returns the free space below which the disk is short.
func (s *State) neededForTasks() Amount {
	if s.WasShort && s.Now.Sub(s.BelowShortAt) < recoveryTimeout {
		return s.at(levelRecovered)
	}
	return s.at(levelShort)
}

func (s *State) isShort() bool { return !s.has(s.neededForTasks()) }

// revocations cancels the copies and downloads that would otherwise take the space that tasks need. Input files are
// not revoked, because they ask again before each piece that they write.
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
	// The engine cannot tell the layers of a failed download from those of a running one.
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

// wantedFree returns the free space up to which unused images are removed.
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

// copyIsGoing reports whether the copy for a save is about to be revoked, or is being deleted after its revocation.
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

// isFreeing reports whether space may still be freed without harm to a task, by these actions or by earlier ones.
func (s *State) isFreeing(actions []Action) bool {
	if s.Cache.Running != 0 || slices.ContainsFunc(s.Reservations, s.isReleasing) {
		return true
	}
	return len(actions) > 0
}

// whyUnhealthy returns why the node must take no new tasks, or "". asking is true if a task has to give way now.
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

// taskIsGivingWay reports whether a sandbox is still blocked, or an ended task still has the files that it was ended
// for.
func (s *State) taskIsGivingWay() bool {
	return slices.ContainsFunc(s.Tasks, func(t Task) bool {
		return t.asked() && (!t.ended() || s.isBeingRemoved(&t))
	})
}

func (s *State) isBeingRemoved(t *Task) bool {
	return t.ended() && s.Now.Sub(t.EndedAt) < removalTimeout
}

// rounded returns a size for a message. From 10 MiB on, it is a whole number of MiB.
func rounded(bytes int64) api.Size {
	if bytes >= 10<<20 {
		bytes = bytes >> 20 << 20
	}
	return api.Size(bytes)
}
