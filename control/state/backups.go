package state

import (
	"cmp"
	"math"
	"slices"
	"time"

	"ecs/control/state/tree"
	"ecs/internal/task"
)

// BackupKind says where a backup is.
type BackupKind uint32

// The kinds of backups. Stored data depends on the numbers.
const (
	// BackupInStore is in the cluster's object store.
	BackupInStore BackupKind = 1
	// BackupInFile was sent to a caller.
	BackupInFile BackupKind = 2
	// BackupsUnknown stands for the backups that a restored cluster does not know, because they are newer than its state.
	BackupsUnknown BackupKind = 3
)

// MaxFileBackups is how many backups to files the state records. The oldest one makes room for a new one.
const MaxFileBackups = 1000

// Backup is the record of a backup. While it exists, the objects that the backup needs stay in the store; see held.go.
type Backup struct {
	ID   string // for BackupInStore, it is also the folder in the object store
	Kind BackupKind
	At   time.Time // when it was begun
	// Key is the fingerprint of the key for which it is encrypted. It is empty unless the record stands for backups in the store.
	Key string
	// The index of the saved state is between From and To, inclusive.
	From, To uint64
	Complete bool
	Bytes    int64 // in the object store
	// Missing says that the store lacks a complete backup, or has a damaged one. The backup keeps its layers, because
	// an operator may put it back.
	Missing bool
	// Checksum is the SHA-256 of what the store has of the backup, in hexadecimal. It is empty if it is not known yet.
	Checksum string
	// ResultsReleased says that deleted results no longer stay in the store for this backup, because it was full.
	ResultsReleased bool
}

// Usable reports whether the backup can be restored.
func (b Backup) Usable() bool { return b.Complete && !b.Missing }

// Open reports whether it is not known yet which state the backup has.
func (b Backup) Open() bool { return b.To == math.MaxUint64 }

// Backups are the records of a cluster's backups. The caller must not change them.
type Backups struct {
	All []Backup // the oldest first
	// Failure is why the last backup into the store has failed. It is empty after one has succeeded.
	Failure string
	// HeldBytes is the size of the layers that stay in the store only for backups.
	HeldBytes int64
	// HeldResults is how many folders of deleted tasks and batches stay in the store only for backups.
	HeldResults int
	// Pending has the revocations, rotations and changed secrets that no backup in the store contains yet. For each
	// cause, such as CauseAdmins, it has the index of the last one.
	Pending map[string]uint64
}

// Backups returns the records of the cluster's backups.
func (sn *Snapshot) Backups() Backups { return sn.backups }

// Newest returns the newest usable backup of a kind.
func (x Backups) Newest(kind BackupKind) (_ Backup, found bool) {
	for _, b := range slices.Backward(x.All) {
		if b.Kind == kind && b.Usable() {
			return b, true
		}
	}
	return Backup{}, false
}

// MissingBackups returns how many backups are missing or damaged in the store. It leaves out those from before a
// restore, which the earlier cluster may have removed in order.
func (sn *Snapshot) MissingBackups() (n int) {
	for _, b := range sn.backups.All {
		if b.Missing && b.To >= sn.recoveredAt {
			n++
		}
	}
	return n
}

// Has reports whether a backup has a record.
func (x Backups) Has(id string) bool { return x.position(id) >= 0 }

func (x Backups) position(id string) int {
	return slices.IndexFunc(x.All, func(b Backup) bool { return b.ID == id })
}

// backupIndexes is the writer's side of Backups. Snapshots share All, so each change replaces it with a copy.
type backupIndexes struct {
	Backups
	held tree.Index[heldFolder]
}

func (x *backupIndexes) add(b Backup) { x.All = append(slices.Clip(x.All), b) }

// BeginBackup announces a backup of this state or a later one. It holds the objects of all those states, until
// AdvanceBackup says which one it has.
type BeginBackup struct {
	ID   string
	Kind BackupKind
	Key  string
}

// AdvanceBackup records the index of the state that a backup has, and whether the backup is complete. After that it
// changes only Missing, and a Checksum that is still empty.
type AdvanceBackup struct {
	ID       string
	Index    uint64
	Complete bool
	Bytes    int64
	Missing  bool
	Checksum string
}

// ForgetBackups removes records, and gives up the objects that only they have needed.
type ForgetBackups struct {
	IDs     []string
	Failure string // replaces Backups.Failure, unless it is empty
	// ReleaseResults sets Backup.ResultsReleased in the remaining records.
	ReleaseResults bool
}

func (cmd BeginBackup) apply(c *change) Outcome {
	switch {
	case c.logVersion < LogVersionBackups:
		return Outcome{Err: ErrLogVersionPending("a backup into the object store")}
	case cmd.ID == "" || cmd.Kind != BackupInStore && cmd.Kind != BackupInFile:
		return refuse(task.CodeBadRequest, "a backup needs an id and a kind")
	case c.backups.Has(cmd.ID):
		return Outcome{Existed: true}
	}
	c.backups.add(Backup{ID: cmd.ID, Kind: cmd.Kind, Key: cmd.Key, At: c.now, From: c.index, To: math.MaxUint64})
	files := slices.DeleteFunc(slices.Clone(c.backups.All), func(b Backup) bool { return b.Kind != BackupInFile })
	if len(files) > MaxFileBackups {
		ForgetBackups{IDs: []string{files[0].ID}}.apply(c)
	}
	return Outcome{}
}

func (cmd AdvanceBackup) apply(c *change) Outcome {
	i := c.backups.position(cmd.ID)
	if i < 0 || cmd.Index < c.backups.All[i].From || cmd.Index > min(c.backups.All[i].To, c.index) {
		return refuse(task.CodeStale, "the cluster has given up this backup, because it took too long; try again")
	}
	c.backups.All = slices.Clone(c.backups.All)
	b := &c.backups.All[i]
	if c.logVersion >= LogVersionFullStore {
		b.Checksum = cmp.Or(b.Checksum, cmd.Checksum)
	}
	if b.Complete {
		b.Missing = cmd.Missing
		return Outcome{}
	}
	b.From, b.To, b.Complete, b.Bytes = cmd.Index, cmd.Index, cmd.Complete, cmd.Bytes
	if b.Complete && b.Kind == BackupInStore {
		c.backups.Failure = ""
		c.noteBackedUp(b.To)
	}
	if b.Complete {
		c.releaseFolders()
	}
	return Outcome{}
}

func (cmd ForgetBackups) apply(c *change) Outcome {
	if cmd.Failure != "" && c.logVersion >= LogVersionBackups {
		c.backups.Failure = cmd.Failure
	}
	newest, hadBackup := c.backups.Newest(BackupInStore)
	var kept []Backup
	for _, b := range c.backups.All {
		if cmd.ReleaseResults && c.logVersion >= LogVersionFullStore {
			b.ResultsReleased = true
		}
		if !slices.Contains(cmd.IDs, b.ID) {
			kept = append(kept, b)
		} else if b.Kind == BackupInStore {
			c.forgotten = append(c.forgotten, task.ID(b.ID))
		}
	}
	c.backups.All = kept
	if hadBackup && !c.backups.Has(newest.ID) {
		c.awaitBackup(CauseAdmins) // it may have been the only backup with the last revocations
	}
	c.releaseFolders()
	return Outcome{}
}

// recoverBackups adapts the records to a new incarnation of the cluster.
func (c *change) recoverBackups() {
	if c.inUse.logVersion < LogVersionBackups {
		return
	}
	if c.copyOf != "" { // the backups belong to the original
		c.backups.All, c.backups.Failure = nil, ""
		c.backups.Pending = nil
		c.releaseFolders()
		return
	}
	// A restore may have taken revocations from newer backups, which a sweep deletes.
	c.awaitBackup(CauseAdmins)
	c.backups.All = slices.Clone(c.backups.All)
	key := ""
	for i, b := range c.backups.All {
		c.backups.All[i].To = min(b.To, c.before.index) // a backup's own record is still open in it
		key = cmp.Or(b.Key, key)
	}
	// The operator may still go on to a newer backup. Each object of that is either held by this record, or unknown to
	// this state, so that it waits for a sweep. Uploads must become unknown too, because they may have been completed.
	c.backups.add(Backup{ID: "before-" + c.recovery, Kind: BackupsUnknown, Key: key, To: c.before.index, Complete: true})
	for b := range c.before.images.Blobs() {
		if b.Digest == "" {
			c.images.byID.Remove(b)
			c.countBlob(b, -1)
		}
	}
}
