package disk

import (
	"slices"
	"time"
)

const (
	// firstTryTimeout is how long a request waits for disk space if its task can still go to another node.
	firstTryTimeout = 5 * time.Second
	// reservationLifetime is how long the space granted to a reservation is kept from other requests. Without this
	// limit, an image registry that is slow on purpose could keep the space from everybody else.
	reservationLifetime = 30 * time.Second
)

// admit grants or refuses the waiting reservations, in the order of their arrival. earlier holds the actions that
// Decide has already chosen. freeing is true if space may still be freed without harm to a task.
//
// The result unmet lists the reservations that keep waiting and will fit only if tasks free space.
func (s State) admit(earlier []Action, freeing bool) (answers []Action, unmet []*Claim) {
	// Each answer is recorded in the list, so that the later reservations take it into account. The list is copied
	// first, because the caller's state must not change.
	s.Reservations = slices.Clone(s.Reservations)
	for _, a := range earlier {
		switch a.Step {
		case RevokeCopy, RevokeDownload:
			// A revoked reservation needs no other answer, so it stops waiting.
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

// recordAnswer records that a waiting reservation has been granted or refused. err is nil if it has been granted.
func (c *Claim) recordAnswer(err error, now time.Time) {
	c.WaitingSince = time.Time{}
	if err != nil {
		c.Need = Amount{}
	} else if !c.granted() {
		c.GrantedAt = now
	}
}

// answer decides whether a reservation keeps waiting, is granted or is refused. If wait is false, a nil error means
// that the reservation is granted.
func (s *State) answer(c *Claim, freeing bool) (wait bool, err error) {
	fits := s.has(s.neededFor(c).plus(s.reservedByOthers(c)))
	switch {
	case !s.couldHold(c.Need):
		return false, ErrNoSpace
	case freeing && !s.has(s.wantedFor(c)) && s.timeWithoutProgress(c) < firstTryTimeout:
		// The request waits for the removal of unused images. Otherwise its writes would leave running tasks too little
		// free space.
		return true, nil
	case fits && s.mayBegin(c):
		return false, nil
	case c.Kind == Copy:
		return false, ErrNoSpace // A sandbox can also be saved without a temporary copy of its files.
	case c.Kind == Download && c.granted():
		// A running download cannot wait for more space, because it would keep writing meanwhile. The download has to
		// stop and ask again.
		return false, ErrNoSpace
	case !c.LastResort && s.Now.Sub(c.WaitingSince) > firstTryTimeout:
		return false, ErrTryElsewhere
	case s.has(s.neededFor(c)):
		return true, nil // The request will fit once other reservations have ended or expired.
	case freeing || s.tasksMayFree(c):
		return true, nil
	}
	return false, ErrNoSpace
}

// timeWithoutProgress returns how long a reservation has been waiting. The time starts again whenever an image is
// removed or a download ends.
func (s *State) timeWithoutProgress(c *Claim) time.Duration {
	return min(s.Now.Sub(c.WaitingSince), s.Now.Sub(s.Cache.LastProgress))
}

// neededFor returns how much space must be free to grant a reservation, ignoring all other reservations. That is the
// requested amount plus the margin that this kind of reservation must leave free.
func (s *State) neededFor(c *Claim) Amount {
	switch c.Kind {
	case Copy:
		return s.at(levelLow).plus(c.Need)
	case Download:
		return s.at(levelReserve).plus(c.Need)
	}
	return s.at(levelShort).plus(c.Need)
}

// wantedFor returns the target for the free space while a reservation waits. Unused images are removed until that much
// is free.
func (s *State) wantedFor(c *Claim) Amount {
	switch {
	case c.Kind == Copy || !s.couldHold(c.Need):
		return Amount{}
	case c.Overflowed && !c.granted():
		// This download has filled the disk once before, so its real size is unknown. Asking for the whole disk removes
		// all unused images.
		return s.Size
	}
	return s.at(levelLow).plus(c.Need).plus(s.reservedByOthers(c))
}

// reservedByOthers returns the space that is reserved for other downloads and input files, and that c must not use.
func (s *State) reservedByOthers(c *Claim) (total Amount) {
	for i := range s.Reservations {
		other := &s.Reservations[i]
		if other == c || other.Kind == Copy || !other.granted() || other.waiting() {
			continue
		}
		// A reservation normally stops counting after reservationLifetime. If c is a download that has run out of space
		// before, older reservations count too, so that c does not run out again.
		if c.Overflowed || s.Now.Sub(other.GrantedAt) < reservationLifetime {
			total = total.plus(other.Need)
		}
	}
	return total
}

// mayBegin reports whether a request may be granted, provided that the disk has space for it. Only a new download can
// have another reason to wait.
func (s *State) mayBegin(c *Claim) bool {
	if c.Kind != Download || c.granted() {
		return true
	}
	if s.Cache.Running == DropPartial {
		return false // The container engine is deleting partial layers, and would delete the new ones too.
	}
	// Downloads that have run out of space before are retried one at a time. Their sizes are unknown, so two of them
	// together could fill the disk again.
	isRival := func(other Claim) bool { return other.Overflowed && other.granted() }
	return !c.Overflowed || !slices.ContainsFunc(s.Reservations, isRival)
}

// tasksMayFree reports whether tasks may yet free the space that a reservation needs. Tasks free space when they end by
// themselves, or when the agent ends them for that purpose.
func (s *State) tasksMayFree(c *Claim) bool {
	if s.otherTaskWillEnd(c) {
		return true
	}
	h := s.holdings(s.lack(s.neededFor(c)))
	return h.countsArePending() || h.mustGiveWayTo(c)
}

// otherTaskWillEnd reports whether the node has a task, other than the reservation's own, that will end by itself and
// free its space. A running sandbox does not count, because it may stay for days.
func (s *State) otherTaskWillEnd(c *Claim) bool {
	return slices.ContainsFunc(s.Tasks, func(t Task) bool {
		return t.ID.Task != c.Task && t.HasImage && (!t.IsSandbox || t.ended())
	})
}
