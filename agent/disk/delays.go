package disk

import (
	"time"
)

// delayMemory is how long the Manager remembers that an owner has delayed other owners' tasks by filling the disk. An
// owner's total delay is reset to zero when it has not grown for this long.
const delayMemory = 10 * time.Minute

// delays adds up how long each owner has kept other owners waiting. Before a sandbox is ended for filling the disk, it
// gets a grace period in which to delete files. The node takes no new tasks meanwhile, so that time counts against the
// sandbox's owner. Decide gets the totals as State.DelayCaused.
type delays struct {
	total     map[string]time.Duration // total maps each owner to the delay that the owner has caused.
	lastAdded map[string]time.Time     // lastAdded maps each owner to the time when the total last increased.
	updatedAt time.Time
}

func newDelays() delays {
	return delays{total: map[string]time.Duration{}, lastAdded: map[string]time.Time{}}
}

// update adds the time since its previous call to the delay of each owner whose sandbox is being evicted. It does so
// only if another owner is affected, which means that the other owner has tasks on the node or queued for it.
func (d *delays) update(s *State) {
	elapsed := s.Now.Sub(d.updatedAt)
	d.updatedAt = s.Now
	for _, t := range s.Tasks {
		alreadyCharged := d.lastAdded[t.Owner].Equal(s.Now)
		if !t.isBeingEvicted() || t.ended() || alreadyCharged {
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
