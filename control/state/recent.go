package state

// maxRecent is how many changes of owners a snapshot remembers at most.
const maxRecent = 256

// ownerChange says that a log entry has changed the waiting or running tasks of an owner. The changes
// form a list that snapshots share. The list is not part of the replicated state.
type ownerChange struct {
	owner   string
	earlier *ownerChange
	length  int
}

// noteOwner adds an owner to the list. A full list is replaced by a new one.
func (c *change) noteOwner(owner string) {
	last := c.recent
	c.recent = &ownerChange{owner: owner}
	if last != nil && last.length < maxRecent {
		c.recent.earlier, c.recent.length = last, last.length+1
	}
}

// OwnersSince returns the owners whose waiting or running tasks have changed since an earlier snapshot,
// some of them more than once. known is false if that was too many changes ago, or if ceilings have changed.
func (sn *Snapshot) OwnersSince(earlier *Snapshot) (owners []string, known bool) {
	for at := sn.queues.recent; at != earlier.queues.recent; at = at.earlier {
		if at == nil {
			return nil, false
		}
		owners = append(owners, at.owner)
	}
	return owners, earlier.queues.recent != nil && sn.ceilings == earlier.ceilings
}
