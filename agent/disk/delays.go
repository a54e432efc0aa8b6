package disk

import (
	"time"
)

// delayMemory is how long the Manager remembers that an owner has made other owners wait (see State.Delays). The
// owner's total is dropped once it has not grown for this long.
const delayMemory = 10 * time.Minute

// delays adds up how long each owner has made other owners wait. When the disk runs short, the Manager may block a
// sandbox's writes. The node accepts no new tasks while that block lasts, which delays the other owners. The totals
// become State.Delays.
type delays struct {
	total     map[string]time.Duration // total maps each owner to the delay that the owner has caused.
	lastAdded map[string]time.Time     // lastAdded maps each owner to the time when the total last increased.
	updatedAt time.Time
}

func newDelays() delays {
	return delays{total: map[string]time.Duration{}, lastAdded: map[string]time.Time{}}
}

// update adds the time since the previous call to the total of each owner whose sandbox is blocked from writing. It
// does so only if another owner is affected, by having tasks on the node or tasks queued for it.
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
