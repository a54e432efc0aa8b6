package storage

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
)

// Stores are the open and verified stores of a directory.
type Stores struct {
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore

	wal      *wal.WAL
	length   *lengthRecord
	wasEmpty bool // there was neither an entry nor a snapshot when the stores were opened
}

// SyncLength waits until the disk has the log's present length. Until then, a power failure
// leaves the length of the previous call.
func (s *Stores) SyncLength() error { return s.length.sync() }

// Close records the log's length and closes the files.
func (s *Stores) Close() error { return errors.Join(s.wal.Close(), s.length.close()) }

// open opens and verifies the stores.
func (d *Dir) open() (*Stores, error) {
	recorded, err := readLength(d.join(lengthFile))
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(d.join(logDir), 0o700); err != nil {
		return nil, fmt.Errorf("create the log's directory: %w", err)
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(d.path, retainSnapshots, d.opts.RaftLog)
	if err != nil {
		return nil, fmt.Errorf("open the snapshots in %s: %w", d.path, err)
	}
	record := new(lengthRecord)
	fail := d.opts.Fail
	if fail == nil {
		fail = func(error) {}
	}
	segments := newSegmentFiles(d.join(logDir))
	v := &verifier{dir: d, recorded: recorded, segments: segments,
		meta:      &metaStore{path: d.join(logDir, metadb.FileName), segments: segments, length: record, fail: fail},
		log:       &checkedLog{dir: d.join(logDir), length: record, fail: fail},
		snapshots: &checkedSnapshots{store: store, dir: d.join(snapshotsDir), length: record, fail: fail}}
	if err := v.openLog(); err != nil {
		return nil, err
	}
	s := &Stores{Log: v.log, Stable: v.log.wal, Snapshots: v.snapshots, wal: v.log.wal, length: record}
	found, err := v.verify()
	if err == nil {
		// An existing record is not raised to what was found: after a kill, the last entries may
		// be only in the kernel's cache.
		err = record.open(d.join(lengthFile), *cmp.Or(recorded, &found), recorded == nil)
	}
	if err == nil {
		err = v.deleteUnneeded()
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.wasEmpty = found.LogIndex == 0 && found.SnapshotIndex == 0
	return s, nil
}
