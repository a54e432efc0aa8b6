package state

// IndexSizes returns the number of entries in each index, including entries that readers
// can't see.
func (sn *Snapshot) IndexSizes() map[string]int {
	return map[string]int{
		"accepted": sn.accepted.Len(),
		"owners":   sn.owners.Len(),
		"keys":     sn.keys.Len(),
		"ended":    sn.ended.Len(),
		"past":     sn.packed.Len(),
		"spooled":  sn.spooled.Len(),
		"tasks":    sn.tasks.Len(),
		"due":      sn.due.Len(),
		"on":       sn.on.Len(),
		"touched":  sn.touched.Len(),
	}
}

const MaxStale = maxStale

// StaleEntries returns the number of stale entries in lines or in byNeed, whichever has more.
func (sn *Snapshot) StaleEntries() int {
	return max(sn.queues.lines.Len(), sn.queues.byNeed.Len()) - sn.counts.Pending
}
