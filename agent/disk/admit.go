package disk

import (
	"slices"
	"time"
)

const (
	// firstTryTimeout is how long a Claim waits for disk space if its task can still go to another node.
	firstTryTimeout = 5 * time.Second
	// reservationLifetime is how long space stays reserved for a granted Claim. After that time, other claims may use
	// the space. Without this limit, a deliberately slow image registry could block the space for as long as it liked.
	reservationLifetime = 30 * time.Second
)

// admit grants or refuses the waiting claims, oldest first. The claims are the entries of s.Reservations, and each asks
// for disk space. The parameter earlier holds the actions that Decide chose before it called admit. The parameter
// freeing is true if space is being freed in ways that harm no task, such as removing unused images.
//
// The result unmet lists the claims that keep waiting because the disk has too little free space for them.
func (s State) admit(earlier []Action, freeing bool) (answers []Action, unmet []*Claim) {
	// The loops below update the claims, so that each decision takes the previous decisions into account. The loops
	// work on a copy, because the caller's state must not change.
	s.Reservations = slices.Clone(s.Reservations)
	for _, a := range earlier {
		switch a.Step {
		case RevokeCopy, RevokeDownload:
			// The claim is being revoked. Mark it as not waiting, so that the loop below does not also answer it.
			s.Reservations[a.Index].WaitingSince = time.Time{}
		case DropPartial:
			s.Cache.Running = DropPartial
		}
	}
	for i := range s.Reservations {
		c := &s.Reservations[i]
		if !c.waiting() {
			continue
		}
		wait, err := s.answer(c, freeing)
		if wait {
			if !s.has(s.neededFor(c)) {
				unmet = append(unmet, c)
			}
			continue
		}
		answers = append(answers, Action{Step: Answer, Index: i, Err: err})
		c.recordAnswer(err, s.Now)
	}
	return answers, unmet
}

// recordAnswer records that c has been granted or refused the disk space that it was waiting for. A nil err means
// granted.
func (c *Claim) recordAnswer(err error, now time.Time) {
	c.WaitingSince = time.Time{}
	if err != nil {
		c.Need = Amount{}
	} else if !c.granted() {
		c.GrantedAt = now
	}
}

// answer decides whether c keeps waiting for disk space, is granted the space or is refused. If wait is false, a nil
// error means that c is granted. freeing is true if space is being freed without harming tasks, for example by removing
// unused images.
func (s *State) answer(c *Claim, freeing bool) (wait bool, err error) {
	fits := s.has(s.neededFor(c).plus(s.reservedByOthers(c)))
	switch {
	case !s.couldHold(c.Need):
		return false, ErrNoSpace
	case freeing && !s.has(s.wantedFor(c)) && s.timeWithoutProgress(c) < firstTryTimeout:
		// Wait while unused images are removed. If c were granted now, the new files would leave running tasks too
		// little free space.
		return true, nil
	case fits && s.mayBegin(c):
		return false, nil
	case c.Kind == Copy:
		// c asks for space for a temporary copy of a sandbox's files, which is made while the sandbox is saved. The
		// save also works without the copy, so c is refused instead of waiting.
		return false, ErrNoSpace
	case c.Kind == Download && c.granted():
		// A running download cannot wait for more space, because it would keep writing meanwhile. The download has to
		// stop and ask again.
		return false, ErrNoSpace
	case !c.LastResort && s.Now.Sub(c.WaitingSince) > firstTryTimeout:
		return false, ErrTryElsewhere
	case s.has(s.neededFor(c)):
		return true, nil // c will fit once other reservations of disk space have ended or expired.
	case freeing || s.tasksMayFree(c):
		return true, nil
	}
	return false, ErrNoSpace
}

// timeWithoutProgress returns how long c has been waiting for disk space. The time starts again whenever an image is
// removed or an image download ends.
func (s *State) timeWithoutProgress(c *Claim) time.Duration {
	return min(s.Now.Sub(c.WaitingSince), s.Now.Sub(s.Cache.LastProgress))
}

// neededFor returns how much disk space must be free before c can be granted, ignoring the space reserved for others.
// That is the amount that c asks for (c.Need) plus a safety margin, which depends on c.Kind.
func (s *State) neededFor(c *Claim) Amount {
	switch c.Kind {
	case Copy:
		return s.at(levelLow).plus(c.Need)
	case Download:
		return s.at(levelReserve).plus(c.Need)
	}
	return s.at(levelShort).plus(c.Need)
}

// wantedFor returns how much free disk space the agent aims for while c waits for the space that it has asked for. The
// agent removes unused images until that much is free.
func (s *State) wantedFor(c *Claim) Amount {
	switch {
	case c.Kind == Copy || !s.couldHold(c.Need):
		return Amount{}
	case c.Overflowed && !c.granted():
		// An earlier try of this download filled the disk, so c.Need is probably too low. Returning the size of the
		// whole disk makes the agent remove all unused images.
		return s.Size
	}
	return s.at(levelLow).plus(c.Need).plus(s.reservedByOthers(c))
}

// reservedByOthers returns the disk space that c must not use, because it is reserved for other image downloads or for
// the input files of tasks.
func (s *State) reservedByOthers(c *Claim) (total Amount) {
	for i := range s.Reservations {
		other := &s.Reservations[i]
		if other == c || other.Kind == Copy || !other.granted() || other.waiting() {
			continue
		}
		// Space normally stays reserved for another Claim only for reservationLifetime. That limit does not apply if c
		// is an image download that has run out of space before, because c must not run out again.
		if c.Overflowed || s.Now.Sub(other.GrantedAt) < reservationLifetime {
			total = total.plus(other.Need)
		}
	}
	return total
}

// mayBegin reports whether c may be granted its disk space now, assuming that enough is free. Only an image download
// that has not started yet may have to wait.
func (s *State) mayBegin(c *Claim) bool {
	if c.Kind != Download || c.granted() {
		return true
	}
	if s.Cache.Running == DropPartial {
		// The container engine is deleting the leftovers of failed downloads, and would delete this download's
		// unfinished layers too.
		return false
	}
	// Downloads that have run out of space before are retried one at a time. Their sizes are unknown, so two of them
	// together could fill the disk again.
	isRival := func(other Claim) bool { return other.Overflowed && other.granted() }
	return !c.Overflowed || !slices.ContainsFunc(s.Reservations, isRival)
}

// tasksMayFree reports whether tasks may yet free the disk space that c is waiting for. Tasks free space when they end
// by themselves, or when the agent ends them for that purpose.
func (s *State) tasksMayFree(c *Claim) bool {
	if s.otherTaskWillEnd(c) {
		return true
	}
	h := s.holdings(s.lack(s.neededFor(c)))
	return h.countsArePending() || h.mustGiveWayTo(c)
}

// otherTaskWillEnd reports whether some task will end by itself and free its space. The task that requested c does not
// count. Nor does a running sandbox, because it may stay for days.
func (s *State) otherTaskWillEnd(c *Claim) bool {
	return slices.ContainsFunc(s.Tasks, func(t Task) bool {
		return t.ID.Task != c.Task && t.HasImage && (!t.IsSandbox || t.ended())
	})
}
