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
	if c.inUse.logVersion < LogVersionKeyLifetimes || !c.makesBackups() {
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

// makesBackups reports whether a backup will remove what awaitBackup records. The first backup of a cluster is due in
// any case, so the changes before it need no record.
func (c *change) makesBackups() bool {
	const keySetting = "backup_key"
	hasKey := c.settings.Set[keySetting].Value != ""
	for _, local := range c.settings.Local { // the order does not matter
		hasKey = hasKey || local.Values[keySetting] != ""
	}
	return hasKey && slices.ContainsFunc(c.backups.All, func(b Backup) bool { return b.Kind == BackupInStore })
}
