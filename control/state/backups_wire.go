package state

import (
	"fmt"
	"iter"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// backupsToWire sets the kind of m if c is a command about backups.
func backupsToWire(c Command, m *ecsv1.Command) {
	switch c := c.(type) {
	case BeginBackup:
		m.Kind = &ecsv1.Command_BeginBackup{BeginBackup: &ecsv1.Backup{Id: c.ID, Kind: uint32(c.Kind), Key: c.Key}}
	case AdvanceBackup:
		m.Kind = &ecsv1.Command_AdvanceBackup{AdvanceBackup: &ecsv1.Backup{Id: c.ID, To: c.Index, Complete: c.Complete,
			Bytes: c.Bytes, Missing: c.Missing, Checksum: c.Checksum}}
	case ForgetBackups:
		m.Kind = &ecsv1.Command_ForgetBackups{ForgetBackups: &ecsv1.ForgetBackups{Ids: c.IDs, Failure: c.Failure,
			ReleaseResults: c.ReleaseResults}}
	}
}

// backupsFromWire is the inverse of backupsToWire. It returns nil for other commands.
func backupsFromWire(m *ecsv1.Command) Command {
	switch k := m.GetKind().(type) {
	case *ecsv1.Command_BeginBackup:
		b := toBackup(k.BeginBackup)
		return BeginBackup{ID: b.ID, Kind: b.Kind, Key: b.Key}
	case *ecsv1.Command_AdvanceBackup:
		b := toBackup(k.AdvanceBackup)
		return AdvanceBackup{ID: b.ID, Index: b.To, Missing: b.Missing, Complete: b.Complete, Bytes: b.Bytes,
			Checksum: b.Checksum}
	case *ecsv1.Command_ForgetBackups:
		return ForgetBackups{IDs: k.ForgetBackups.GetIds(), Failure: k.ForgetBackups.GetFailure(),
			ReleaseResults: k.ForgetBackups.GetReleaseResults()}
	}
	return nil
}

func toBackup(m *ecsv1.Backup) Backup {
	return Backup{ID: m.GetId(), Kind: BackupKind(m.GetKind()), At: wire.ToTime(m.GetAt()), Key: m.GetKey(),
		From: m.GetFrom(), To: m.GetTo(), Complete: m.GetComplete(), Bytes: m.GetBytes(), Missing: m.GetMissing(),
		Checksum: m.GetChecksum(), ResultsReleased: m.GetResultsReleased()}
}

// backupRecords returns the backups, and then the held folders.
func (sn *Snapshot) backupRecords() iter.Seq[*ecsv1.SnapshotRecord] {
	return func(yield func(*ecsv1.SnapshotRecord) bool) {
		for _, b := range sn.backups.All {
			m := &ecsv1.Backup{Id: b.ID, Kind: uint32(b.Kind), At: wire.FromTime(b.At), Key: b.Key, From: b.From, To: b.To,
				Missing: b.Missing, Complete: b.Complete, Bytes: b.Bytes, Checksum: b.Checksum,
				ResultsReleased: b.ResultsReleased}
			if !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Backup{Backup: m}}) {
				return
			}
		}
		sn.held.Scan(func(f heldFolder) bool {
			m := &ecsv1.HeldFolder{Id: string(f.id), Added: f.added, Removed: f.removed, Layer: f.layer, Owner: f.owner, Bytes: f.bytes}
			return yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_HeldFolder{HeldFolder: m}})
		})
	}
}

func (c *change) readBackupRecord(m *ecsv1.SnapshotRecord) error {
	switch k := m.GetKind().(type) {
	case *ecsv1.SnapshotRecord_Backup:
		c.backups.All = append(c.backups.All, toBackup(k.Backup))
	case *ecsv1.SnapshotRecord_HeldFolder:
		f := k.HeldFolder
		c.countHeld(heldFolder{id: task.ID(f.GetId()), added: f.GetAdded(), removed: f.GetRemoved(), layer: f.GetLayer(), owner: f.GetOwner(), bytes: f.GetBytes()}, 1)
	default:
		return fmt.Errorf("unexpected record %T", k)
	}
	return nil
}
