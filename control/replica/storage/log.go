package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

var errChecksum = errors.New("its content does not match its checksum")

// checkedLog stores a checksum with each entry and verifies it at each read, which raft-wal does
// not do. The checksum is in the entry's field Extensions, which ECS does not use otherwise.
// Entries that an earlier release wrote have none.
type checkedLog struct {
	wal    *wal.WAL
	dir    string
	length *lengthRecord
	fail   func(error)
}

// entryHead returns the fields of an entry, other than its data, that the checksum covers.
func entryHead(e *raft.Log) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 17), e.Index)
	return append(binary.BigEndian.AppendUint64(b, e.Term), byte(e.Type))
}

// IsMonotonic implements raft.MonotonicLogStore.
func (l *checkedLog) IsMonotonic() bool { return l.wal.IsMonotonic() }

// FirstIndex implements raft.LogStore.
func (l *checkedLog) FirstIndex() (uint64, error) { return l.wal.FirstIndex() }

// LastIndex implements raft.LogStore.
func (l *checkedLog) LastIndex() (uint64, error) { return l.wal.LastIndex() }

// StoreLog implements raft.LogStore.
func (l *checkedLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l *checkedLog) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	summed := make([]*raft.Log, len(entries)) // copies, because other goroutines read the entries
	for i, e := range entries {
		summed[i] = new(*e)
		summed[i].Extensions = checksum(entryHead(e), e.Data)
		// A leader that went back to an earlier release sends the checksums on without verifying them.
		if len(e.Extensions) > 0 && !bytes.Equal(e.Extensions, summed[i].Extensions) {
			return fmt.Errorf("the leader has sent a damaged entry %d: %w", e.Index, errChecksum)
		}
	}
	if err := l.wal.StoreLogs(summed); err != nil {
		if errors.Is(err, wal.ErrSealed) { // raft-wal would never try again, but the next start does
			l.fail(fmt.Errorf("the log's next file could not be created in %s (runbook: A disk is full): %w", l.dir, err))
		}
		return err
	}
	last := entries[len(entries)-1]
	return l.length.update(func(n *length) { n.LogIndex, n.LogTerm = last.Index, last.Term })
}

// DeleteRange implements raft.LogStore. If the log gets shorter, the disk learns that first.
func (l *checkedLog) DeleteRange(from, to uint64) error {
	last, err := l.wal.LastIndex()
	if err != nil {
		return err
	}
	if to >= last {
		if err := l.length.update(func(n *length) { n.LogIndex, n.LogTerm = min(n.LogIndex, max(from, 1)-1), 0 }); err != nil {
			return err
		}
		if err := l.length.sync(); err != nil {
			return err
		}
	}
	return l.wal.DeleteRange(from, to)
}

// GetLog implements raft.LogStore.
func (l *checkedLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.read(index, entry)
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		err = l.read(index, entry) // the first read may have met a file that was just being deleted or closed
	}
	if err == nil || errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, wal.ErrClosed) {
		return err
	}
	if first, _ := l.wal.FirstIndex(); index < first {
		return raft.ErrLogNotFound // raft-wal still reads the deleted entries of its newest file
	}
	err = l.unreadable(index, err)
	l.fail(err)
	return err
}

// read returns a verified entry, without its checksum.
func (l *checkedLog) read(index uint64, entry *raft.Log) error {
	return unpanicked(func() error {
		if err := l.wal.GetLog(index, entry); err != nil {
			return err
		}
		sum := entry.Extensions
		entry.Extensions = nil
		switch {
		case entry.Index != index || entry.Type > raft.LogConfiguration:
			return errMalformed
		case len(sum) > 0 && !matches(sum, entryHead(entry), entry.Data):
			return errChecksum
		case entry.Type == raft.LogConfiguration:
			raft.DecodeConfiguration(entry.Data) // it panics if it fails, as it would in Raft
		}
		return nil
	})
}

// unreadable returns the error for an entry that read has refused.
func (l *checkedLog) unreadable(index uint64, err error) error {
	return asDamage(l.segmentOf(index), fmt.Errorf("entry %d can't be read: %w", index, err))
}

// segmentOf returns the path of the file that should have an entry, or that of the log's
// directory if there is no such file.
func (l *checkedLog) segmentOf(index uint64) string {
	path := l.dir
	files, _ := os.ReadDir(l.dir) // sorted by name, and so by first index
	for _, f := range files {
		var first, id uint64
		if _, err := fmt.Sscanf(f.Name(), "%020d-%016x.wal", &first, &id); err == nil && first <= index {
			path = filepath.Join(l.dir, f.Name())
		}
	}
	return path
}
