package state

import (
	"maps"
	"slices"
)

// A cause is who has taken access away or changed a secret, in the terms of Backups.Pending. The causes are kept apart,
// so that a flood of changes from one of them does not delay the others. Stored data depends on their names.

// CauseAdmins is the cause of the changes that only admins can make.
const CauseAdmins = "admins"

// ownerCause is the cause of changes to an owner's secrets, registry credentials and links.
func ownerCause(owner string) string { return "owner " + owner }

// keyCause is the cause of the rotations that a key makes itself.
func keyCause(id string) string { return "key " + id }

// awaitBackup records a change that a restore should not lose.
func (c *change) awaitBackup(cause string) {
	if c.inUse.logVersion < LogVersionKeyLifetimes || !makesBackups(c.settings, c.backups.Backups) {
		return
	}
	pending := make(map[string]uint64)
	maps.Copy(pending, c.backups.Pending)
	pending[cause] = c.index
	c.backups.Pending = pending
}

// noteBackedUp removes the changes that the state with an index contains.
func (c *change) noteBackedUp(index uint64) {
	c.backups.Pending = maps.Clone(c.backups.Pending)
	maps.DeleteFunc(c.backups.Pending, func(_ string, changed uint64) bool { return changed <= index })
}

// MakesBackups reports whether the cluster writes backups into its object store, and has begun to.
func (sn *Snapshot) MakesBackups() bool { return makesBackups(sn.settings, sn.backups) }

// makesBackups reports whether a backup will remove what awaitBackup records. The first backup of a cluster is due in
// any case, so the changes before it need no record.
func makesBackups(settings *Settings, backups Backups) bool {
	const keySetting = "backup_key"
	hasKey := settings.Set[keySetting].Value != ""
	for _, local := range settings.Local { // the order does not matter
		hasKey = hasKey || local.Values[keySetting] != ""
	}
	return hasKey && slices.ContainsFunc(backups.All, func(b Backup) bool { return b.Kind == BackupInStore })
}
