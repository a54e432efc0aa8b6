package disk

import (
	"slices"
	"time"
)

const (
	// firstTryTimeout is how long a request waits if its task can still go to another node.
	firstTryTimeout = 5 * time.Second
	// reservationLifetime is how long other requests have to leave the space that a reservation was granted. Without
	// this limit, a registry that is slow on purpose could keep the space from everybody else.
	reservationLifetime = 30 * time.Second
)

// admit answers the reservations that wait, in the order of their arrival. earlier has the actions that are decided
// already, and freeing is the result of isFreeing.
//
// It also returns the reservations that keep waiting, and that fit only if tasks free space.
func (s State) admit(earlier []Action, freeing bool) (answers []Action, unmet []*Claim) {
	// Each answer is recorded in a copy of the list, so that it counts for the reservations after it.
	s.Reservations = slices.Clone(s.Reservations)
	for _, a := range earlier {
		switch a.Step {
		case RevokeCopy, RevokeDownload:
			s.Reservations[a.Index].WaitingSince = time.Time{} // The revocation is its answer.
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

// recordAnswer ends the wait of a claim. err is nil if the claim is granted.
func (c *Claim) recordAnswer(err error, now time.Time) {
	c.WaitingSince = time.Time{}
	if err != nil {
		c.Need = Amount{}
	} else if !c.granted() {
		c.GrantedAt = now
	}
}

// answer decides about one reservation that waits. Unless it has to wait longer, a nil error grants it.
func (s *State) answer(c *Claim, freeing bool) (wait bool, err error) {
	fits := s.has(s.neededFor(c).plus(s.reservedByOthers(c)))
	switch {
	case !s.couldHold(c.Need):
		return false, ErrNoSpace
	case freeing && !s.has(s.wantedFor(c)) && s.timeWithoutProgress(c) < firstTryTimeout:
		return true, nil // Unused images go first, so that the holder does not use up the tasks' margin.
	case fits && s.mayBegin(c):
		return false, nil
	case c.Kind == Copy:
		return false, ErrNoSpace // A save also works without a copy.
	case c.Kind == Download && c.granted():
		return false, ErrNoSpace // A download keeps writing while it waits, so it has to stop and ask again.
	case !c.LastResort && s.Now.Sub(c.WaitingSince) > firstTryTimeout:
		return false, ErrTryElsewhere
	case s.has(s.neededFor(c)):
		return true, nil // Only other reservations are in its way.
	case freeing || s.tasksMayFree(c):
		return true, nil
	}
	return false, ErrNoSpace
}

// timeWithoutProgress returns how long a reservation has waited since an image was last removed or a download ended.
func (s *State) timeWithoutProgress(c *Claim) time.Duration {
	return min(s.Now.Sub(c.WaitingSince), s.Now.Sub(s.Cache.LastProgress))
}

// neededFor returns the free space that a reservation needs if there are no others.
func (s *State) neededFor(c *Claim) Amount {
	switch c.Kind {
	case Copy:
		return s.at(levelLow).plus(c.Need)
	case Download:
		return s.at(levelReserve).plus(c.Need)
	}
	return s.at(levelShort).plus(c.Need)
}

// wantedFor returns the free space up to which unused images are removed for a reservation that waits.
func (s *State) wantedFor(c *Claim) Amount {
	switch {
	case c.Kind == Copy || !s.couldHold(c.Need):
		return Amount{}
	case c.Overflowed && !c.granted():
		return s.Size // Nobody knows how much it needs, so all unused images go.
	}
	return s.at(levelLow).plus(c.Need).plus(s.reservedByOthers(c))
}

// reservedByOthers returns the space that a reservation has to leave for other downloads and input files.
func (s *State) reservedByOthers(c *Claim) (total Amount) {
	for i := range s.Reservations {
		other := &s.Reservations[i]
		if other == c || other.Kind == Copy || !other.granted() || other.waiting() {
			continue
		}
		// A download that has overflowed leaves space even for old reservations, so that it does not overflow again.
		if c.Overflowed || s.Now.Sub(other.GrantedAt) < reservationLifetime {
			total = total.plus(other.Need)
		}
	}
	return total
}

// mayBegin reports whether anything but the free space keeps a download from beginning.
func (s *State) mayBegin(c *Claim) bool {
	if c.Kind != Download || c.granted() {
		return true
	}
	if s.Cache.Running == DropPartial {
		return false // The engine would drop the new layers too.
	}
	// Two downloads of unknown size would cancel each other again.
	isRival := func(other Claim) bool { return other.Overflowed && other.granted() }
	return !c.Overflowed || !slices.ContainsFunc(s.Reservations, isRival)
}

// tasksMayFree reports whether a reservation has a chance to get its space from tasks. Tasks free space when they end
// by themselves, or when they have to give way.
func (s *State) tasksMayFree(c *Claim) bool {
	if s.otherTaskWillEnd(c) {
		return true
	}
	h := s.holdings(s.lack(s.neededFor(c)))
	return h.countsArePending() || h.mustGiveWayTo(c)
}

// otherTaskWillEnd reports whether the node has another task that will soon free its space without being asked.
// A sandbox does not count, because it may stay for days.
func (s *State) otherTaskWillEnd(c *Claim) bool {
	return slices.ContainsFunc(s.Tasks, func(t Task) bool {
		return t.ID.Task != c.Task && t.HasImage && (!t.IsSandbox || t.ended())
	})
}
