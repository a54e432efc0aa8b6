package check

import (
	"slices"
	"time"
)

// BackupsTarget is the target of the faults that delete or damage a backup.
const BackupsTarget = "backups"

// FreedWithin is the limit of L10. It leaves time for a change of leader, and for another fault of the store.
const FreedWithin = 90 * time.Second

// The programs that call backups good.
const (
	Doctor     = "doctor"
	BackupTest = "backup test"
)

// Backups is what was seen of the backups in a run that harms them.
type Backups struct {
	Verdicts []Verdict
	// Replaced is how many lost backups the cluster has replaced by itself.
	Replaced int
	// Freed has the results that were deleted from a full store. The value is false if one has stayed there.
	Freed map[string]bool
}

// Verdict is one occasion on which a program has called a backup good.
type Verdict struct {
	By, Backup string
	// Untrue says why the backup was not the newest one, was not in the store unchanged, or did not restore.
	Untrue string
}

// backups checks S27 and L10.
func (r *report) backups(h *History) {
	if h.Backups == nil {
		return
	}
	for _, v := range h.Backups.Verdicts {
		if v.Untrue != "" {
			r.add("S27", "%s has called %s good, but %s", v.By, v.Backup, v.Untrue)
		}
	}
	for _, batch := range sorted(h.Backups.Freed) {
		if !h.Backups.Freed[batch] {
			const text = "the results of batch %s were still in the full store %s after their deletion"
			r.add("L10", text, batch, FreedWithin)
		}
	}
	for _, by := range []string{Doctor, BackupTest} {
		if !slices.ContainsFunc(h.Backups.Verdicts, func(v Verdict) bool { return v.By == by }) {
			r.add("floor", "%s has never called a backup good", by)
		}
	}
	if h.Backups.Replaced == 0 || len(h.Backups.Freed) == 0 {
		const text = "%d backups were replaced, and %d batches deleted from a full store; want one of each"
		r.add("floor", text, h.Backups.Replaced, len(h.Backups.Freed))
	}
}
