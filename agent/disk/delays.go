package disk

import (
	"time"
)

// delayMemory is how long an owner's entry in State.Delays is kept after that owner has last delayed others.
const delayMemory = 10 * time.Minute

// delays keeps State.Delays up to date.
type delays struct {
	total     map[string]time.Duration // by owner
	lastAdded map[string]time.Time     // by owner
	updatedAt time.Time
}

func newDelays() delays {
	return delays{total: map[string]time.Duration{}, lastAdded: map[string]time.Time{}}
}

// update charges the time since its last call to each owner who has a blocked sandbox while others need the node.
func (d *delays) update(s *State) {
	elapsed := s.Now.Sub(d.updatedAt)
	d.updatedAt = s.Now
	for _, t := range s.Tasks {
		alreadyCharged := d.lastAdded[t.Owner].Equal(s.Now)
		if !t.asked() || t.ended() || alreadyCharged {
			continue
		}
		if s.othersHaveTasks(t.Owner) || s.othersWait(t.Owner) {
			d.total[t.Owner] += elapsed
			d.lastAdded[t.Owner] = s.Now
		}
	}
	for owner, at := range d.lastAdded {
		if s.Now.Sub(at) > delayMemory {
			delete(d.total, owner)
			delete(d.lastAdded, owner)
		}
	}
}
