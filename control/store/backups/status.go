package backups

import (
	"cmp"
	"slices"
	"time"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/proto/api"
)

// lateAfter is how long a backup may be due before the operator is told. It leaves time for other nodes to step in.
const lateAfter = 3 * stepInAfter

// Status describes the cluster's backups as their last check has found them. It does not use the store.
func (s *Service) Status() *api.Backups {
	sn, policy := s.cfg.State.Snapshot(), s.cfg.Policy()
	all := sn.Backups()
	v := &api.Backups{Interval: api.Duration(policy.Interval), HeldBytes: all.HeldBytes, Stored: []api.Backup{}}
	v.Missing = sn.MissingBackups()
	for _, b := range slices.Backward(all.All) {
		if isStored(b) {
			v.Stored = append(v.Stored, render(b))
		}
	}
	if b, ok := all.Newest(state.BackupInFile); ok {
		v.LastFile = b.At.UTC()
	}
	if err := s.cfg.Monitor.Problem(); err != nil && !objects.OnlyRefusesWrites(err) {
		v.Unchecked = "control node " + s.cfg.Node + " cannot use the object store"
	}
	if s.cfg.State.Leads() { // the other nodes would not notice that the records are back
		v.BatchesWithoutRecords = s.checker.batchesWithoutRecords()
	}
	last, _ := lastComplete(all)
	switch err := s.obstacle(); {
	case err != nil:
		v.Off = messageOf(err)
	case last.Missing:
		v.Problem = "the newest backup, " + last.ID + ", is missing or damaged in the object store, and " +
			cmp.Or(all.Failure, "is being replaced")
	case overdue(all, policy):
		v.Problem = cmp.Or(all.Failure, "no control node has completed the backup that is due")
	}
	return v
}

func render(b state.Backup) api.Backup {
	return api.Backup{ID: b.ID, Time: b.At.UTC(), Bytes: b.Bytes, Key: b.Key, LacksResults: b.ResultsReleased}
}

// overdue reports whether the operator has to look at the backups. A node that dies in each attempt records no failure.
func overdue(all state.Backups, p Policy) bool {
	if newest, ok := all.Newest(state.BackupInStore); ok {
		return time.Since(newest.At).Abs() > p.Interval+lateAfter
	}
	return all.Failure != "" || slices.ContainsFunc(all.All, func(b state.Backup) bool {
		return b.Kind == state.BackupInStore && time.Since(b.At) > lateAfter
	})
}
