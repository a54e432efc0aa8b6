package disk

import (
	"slices"
	"time"
)

const (
	// firstTryTimeout is how long a reservation waits for disk space if its task can still go to another node.
	//
	// It also limits a second wait. Even if there is enough space, a reservation may wait while unused images are
	// removed, so that running tasks keep some free space. That wait ends after firstTryTimeout without progress (a
	// removed image or an ended download).
	firstTryTimeout = 5 * time.Second
	// reservationLifetime is how long granted space stays reserved. After that time, other reservations may use the
	// space. Without this limit, a deliberately slow image registry could block the space for as long as it liked.
	reservationLifetime = 30 * time.Second
)

// admit decides, for each waiting reservation, whether to grant it, refuse it or let it wait. The oldest goes first.
// admit returns an action for each reservation that it grants or refuses. It also returns the reservations that keep
// waiting because the disk has too little free space.
//
// The first argument holds the actions that Decide has chosen so far. The second is true if space is being freed
// without evicting a task, for example by removing unused images.
func (s State) admit(earlier []Action, freeing bool) (answers []Action, unmet []*ReservationState) {
	// The loops below update the reservations, so that each decision takes the previous ones into account. They work on
	// a copy, because the caller's state must not change.
	s.Reservations = slices.Clone(s.Reservations)
	for _, a := range earlier {
		switch a.Step {
		case RevokeSaveCopy, RevokeDownload:
			// The reservation is being revoked. Mark it as not waiting, so that the next loop does not grant or refuse
			// it as well.
			s.Reservations[a.Index].WaitingSince = time.Time{}
		case DropPartial:
			s.Cache.Running = DropPartial
		}
	}
	for i := range s.Reservations {
		r := &s.Reservations[i]
		if !r.waiting() {
			continue
		}
		wait, err := s.answer(r, freeing)
		if wait {
			if !s.has(s.neededFor(r)) {
				unmet = append(unmet, r)
			}
			continue
		}
		answers = append(answers, Action{Step: Answer, Index: i, Err: err})
		r.recordAnswer(err, s.Now)
	}
	return answers, unmet
}

// recordAnswer records that r has been granted or refused the space that it was waiting for. A nil err means granted.
func (r *ReservationState) recordAnswer(err error, now time.Time) {
	r.WaitingSince = time.Time{}
	if err != nil {
		r.Need = Amount{}
	} else if !r.granted() {
		r.GrantedAt = now
	}
}

// answer decides what happens to r, a request for disk space. There are three possible results:
//
//   - (true, nil): r keeps waiting.
//   - (false, nil): r is granted.
//   - (false, an error): r is refused.
//
// The parameter freeing is true if space is being freed without evicting a task, for example by removing unused images.
func (s *State) answer(r *ReservationState, freeing bool) (wait bool, err error) {
	fits := s.has(s.neededFor(r).plus(s.reservedByOthers(r)))
	switch {
	case !s.couldHold(r.Need):
		return false, ErrNoSpace
	case freeing && !s.has(s.wantedFor(r)) && s.timeWithoutProgress(r) < firstTryTimeout:
		// Wait while space is being freed, for example by removing unused images. If r were granted now, the files
		// written for r would leave too little free space for the running tasks.
		return true, nil
	case fits && s.mayBegin(r):
		return false, nil
	case r.Kind == SaveCopy:
		// Refuse the reservation instead of making it wait. It is for a temporary copy of a sandbox's files, and the
		// sandbox can also be saved without that copy.
		return false, ErrNoSpace
	case r.Kind == Download && r.granted():
		// A running download is asking for more space. It keeps writing while its request waits, so waiting for tasks
		// to free space could fill the disk. The request is refused instead. The download has to stop and ask again.
		return false, ErrNoSpace
	case !r.LastResort && s.Now.Sub(r.WaitingSince) > firstTryTimeout:
		return false, ErrTryElsewhere
	case s.has(s.neededFor(r)):
		return true, nil // r will fit once other reservations have ended or expired.
	case freeing || s.tasksMayFree(r):
		return true, nil
	}
	return false, ErrNoSpace
}

// timeWithoutProgress returns how long r has been waiting for disk space. The time starts again whenever an image is
// removed or an image download ends.
func (s *State) timeWithoutProgress(r *ReservationState) time.Duration {
	return min(s.Now.Sub(r.WaitingSince), s.Now.Sub(s.Cache.LastProgress))
}

// neededFor returns how much disk space must be free before r can be granted: r.Need plus a safety margin that depends
// on r.Kind. The result does not include the space that is reserved for others.
func (s *State) neededFor(r *ReservationState) Amount {
	switch r.Kind {
	case SaveCopy:
		return s.at(levelLow).plus(r.Need)
	case Download:
		return s.at(levelDownloads).plus(r.Need)
	}
	return s.at(levelMinimum).plus(r.Need)
}

// wantedFor returns how much disk space should be free while the reservation r is waiting. Unused images are removed
// until that much is free. A result of zero means that no image is removed for r.
func (s *State) wantedFor(r *ReservationState) Amount {
	switch {
	case r.Kind == SaveCopy || !s.couldHold(r.Need):
		return Amount{}
	case r.Overflowed && !r.granted():
		// An earlier try of this download filled the disk, so r.Need is probably too low. Returning the size of the
		// whole disk makes the Manager remove all unused images.
		return s.Size
	}
	return s.at(levelLow).plus(r.Need).plus(s.reservedByOthers(r))
}

// reservedByOthers returns the disk space that r must not use, because it is reserved for other image downloads or for
// the input files of tasks.
func (s *State) reservedByOthers(r *ReservationState) (total Amount) {
	for i := range s.Reservations {
		other := &s.Reservations[i]
		if other == r || other.Kind == SaveCopy || !other.granted() || other.waiting() {
			continue
		}
		// A reservation normally stops counting after reservationLifetime, so that a slow download cannot block the
		// space forever. But if r retries a download that has filled the disk, older reservations count too. Otherwise
		// r could fill the disk again.
		if r.Overflowed || s.Now.Sub(other.GrantedAt) < reservationLifetime {
			total = total.plus(other.Need)
		}
	}
	return total
}

// mayBegin reports whether r may be granted now, assuming that enough space is free. Only an image download that has
// not started yet may have to wait.
func (s *State) mayBegin(r *ReservationState) bool {
	if r.Kind != Download || r.granted() {
		return true
	}
	if s.Cache.Running == DropPartial {
		// The container engine is deleting the partial layers of failed downloads. If this download began now, the
		// engine would delete its unfinished layers too.
		return false
	}
	// Downloads that have run out of space before are retried one at a time. Their sizes are unknown, so two of them
	// together could fill the disk again.
	isRunningRetry := func(other ReservationState) bool { return other.Overflowed && other.granted() }
	return !r.Overflowed || !slices.ContainsFunc(s.Reservations, isRunningRetry)
}

// tasksMayFree reports whether the space that r is waiting for may yet become free, because other tasks finish or are
// evicted.
func (s *State) tasksMayFree(r *ReservationState) bool {
	if s.otherTaskWillEnd(r) {
		return true
	}
	u := s.usage(s.lack(s.neededFor(r)))
	return u.mustWaitForScans() || u.justifiesEvictionFor(r)
}

// otherTaskWillEnd reports whether the reservation r can expect another task to end by itself and free disk space.
func (s *State) otherTaskWillEnd(r *ReservationState) bool {
	return slices.ContainsFunc(s.Tasks, func(t Task) bool { return t.willEndWhileWaiting(r) })
}

// willEndWhileWaiting reports whether the task t can be expected to end by itself and free its space while the
// reservation r waits. It returns false for the task that is waiting for r, and for a task that still waits for its
// image. It also returns false for a running sandbox, which may stay for days.
func (t *Task) willEndWhileWaiting(r *ReservationState) bool {
	return t.ID.Task != r.Task && t.HasImage && (!t.IsSandbox || t.ended())
}
