package api

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// BackupWithin is how long a control node may take to write a backup into the object store.
const BackupWithin = time.Hour

// Backups describes the backups that a cluster writes into its object store.
type Backups struct {
	// Off says why the cluster makes no backups, and what to do about it. It is empty if the cluster makes them.
	Off      string   `json:"off,omitempty"`
	Interval Duration `json:"interval"`
	// Problem says why a backup is overdue. It is empty if none is.
	Problem string `json:"problem,omitempty"`
	// Stored are the backups that the cluster keeps, the newest first.
	Stored []Backup `json:"stored"`
	// Missing is how many further backups something else than the cluster has removed from the store, or has damaged.
	Missing int `json:"missing,omitempty"`
	// Unchecked says why the backups could not be compared with the store. Stored then has those that were there last.
	Unchecked string `json:"unchecked,omitempty"`
	// Verified means that CheckBackups has read the newest backup, and has found it unchanged. That takes a checksum,
	// which a backup has only if it was made after the upgrade from release 1.4.0 was finalized.
	Verified bool `json:"verified,omitempty"`
	// BatchesWithoutRecords are the IDs of batches whose records, to which the backups refer, are missing in the store.
	BatchesWithoutRecords []string `json:"batches_without_records,omitempty"`
	// LastFile is when a caller last saved the cluster's state to a file, if the layers of that backup are still kept.
	LastFile time.Time `json:"last_file,omitzero"`
	// HeldBytes is the size of the deleted layers that stay in the store for backups.
	HeldBytes int64 `json:"held_bytes"`
}

// Backup is a backup in the object store.
type Backup struct {
	ID    string    `json:"id"`
	Time  time.Time `json:"time"`
	Bytes int64     `json:"bytes"` // without the layers and results that it refers to
	Key   string    `json:"key"`   // the fingerprint of the key for which it is encrypted
	// LacksResults means that the cluster has stopped keeping deleted results for this backup, to free a full store.
	LacksResults bool `json:"lacks_results,omitempty"`
}

// BackUp has the cluster write a backup into its object store, and waits for that. It needs the role backup or admin.
func (c *Client) BackUp(ctx context.Context) (*Backup, error) {
	return fetch[Backup](ctx, c, call{method: http.MethodPost, path: "/v2/cluster/backups", wait: BackupWithin})
}

// CheckBackups has a control node look up the backups in the object store, and describes them. The node also reads the
// newest backup if that is small or verify is set. CheckBackups needs the role operate. Releases up to 1.4.0 answer
// with CodeNotAllowed or CodeNotFound.
func (c *Client) CheckBackups(ctx context.Context, verify bool) (*Backups, error) {
	q := call{method: http.MethodGet, path: "/v2/cluster/backups"}
	if verify {
		q.query = url.Values{"verify": {"true"}}
		q.wait = BackupWithin
	}
	return fetch[Backups](ctx, c, q)
}

// BackupChoice selects backups for RemoveBackups. A backup is selected if one of the fields matches it.
type BackupChoice struct {
	IDs []string
	// Before selects all earlier backups, including those that were saved to files.
	Before time.Time
	// Missing selects the backups that are missing or damaged in the store.
	Missing bool
	// DryRun removes nothing, and only describes the removal.
	DryRun bool
}

// RemovedBackups describes a removal of backups.
type RemovedBackups struct {
	// Removed are the intact backups that are deleted from the store, the newest first.
	Removed []Backup `json:"removed"`
	// Missing is how many missing or damaged backups are removed too.
	Missing int `json:"missing"`
	// Files is how many backups to files no longer keep their layers in the store.
	Files int `json:"files"`
	// Left is how many backups remain in the store.
	Left int `json:"left"`
	// FreedBytes is the size of Removed, and of the deleted layers that only the removed backups have needed.
	FreedBytes int64 `json:"freed_bytes"`
	// HeldBytes is the size of the deleted layers that still stay for other backups.
	HeldBytes int64 `json:"held_bytes"`
}

// RemoveBackups deletes backups for good, also from a full store. The leader frees their space within seconds.
// RemoveBackups needs the role admin. If the answer is lost, the error is an *Uncertain.
func (c *Client) RemoveBackups(ctx context.Context, choice BackupChoice) (*RemovedBackups, error) {
	query := url.Values{}
	if len(choice.IDs) > 0 {
		query.Set("ids", strings.Join(choice.IDs, ","))
	}
	if !choice.Before.IsZero() {
		query.Set("before", choice.Before.UTC().Format(time.RFC3339Nano))
	}
	if choice.Missing {
		query.Set("missing", "true")
	}
	if choice.DryRun {
		query.Set("dry_run", "true")
	}
	q := call{method: http.MethodDelete, path: "/v2/cluster/backups", query: query, wait: BackupWithin}
	q.once = !choice.DryRun
	return fetch[RemovedBackups](ctx, c, q)
}
