package disk

import (
	"time"
)

// delayMemory is how long an owner's total in State.Delays is remembered after the total last increased.
const delayMemory = 10 * time.Minute

// delays adds up how long each owner's sandboxes have made other owners wait. The node takes no tasks while a sandbox
// is blocked from writing to free disk space. The totals become State.Delays.
type delays struct {
	total     map[string]time.Duration // total maps each owner to the delay that the owner has caused.
	lastAdded map[string]time.Time     // lastAdded maps each owner to the time when the total last increased.
	updatedAt time.Time
}

func newDelays() delays {
	return delays{total: map[string]time.Duration{}, lastAdded: map[string]time.Time{}}
}

// update adds the time since its last call to the total of each owner who has a blocked sandbox. The time counts only
// if another owner has tasks on the node or waits for the node.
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
