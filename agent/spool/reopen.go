package spool

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"ecs/internal/task"
)

// Reopen continues the entry of that name, which an earlier process created for the
// attempt. It returns how many bytes of each stream the entry has received and secured. A
// tar is dropped. If there is no such entry, a new one is created.
//
// A stream whose file is damaged continues with the right size and hash, but keeps no more, and
// reading what it has kept returns ErrDamaged.
func (s *Spool) Reopen(tok task.AttemptID, name string, maxOutput int64) (e *Entry, stdout, stderr int64, err error) {
	if name != fileName(tok, serialOf(name)) {
		return nil, 0, 0, fmt.Errorf("reopen output: %q is not the name of an entry of %v", name, tok)
	}
	s.mu.Lock()
	finished := s.mu.records[tok]
	if finished != nil && finished.name == name {
		s.removeLocked(finished)
	} else {
		finished = nil
	}
	delete(s.mu.orphans, name)
	s.mu.serial = max(s.mu.serial, serialOf(name))
	s.mu.Unlock()
	s.Release(tok)
	r := newRecord(s, tok, name, maxOutput)
	r.foundOnDisk()
	if finished != nil {
		if err := finished.revert(r); err != nil {
			return nil, 0, 0, fmt.Errorf("reopen output: %w", err)
		}
	}
	if err := r.remove(suffixOutputs); err != nil { // the tar is written again
		return nil, 0, 0, fmt.Errorf("reopen output: %w", err)
	}
	s.mu.Lock()
	s.mu.records[tok] = r
	s.mu.Unlock()
	var taken [2]int64
	for i, p := range r.counts.load(r) {
		if taken[i], err = r.streams[i].resume(p); err != nil {
			s.Release(tok)
			return nil, 0, 0, fmt.Errorf("reopen output: %w", err)
		}
	}
	return &Entry{record: r}, taken[0], taken[1], nil
}

// revert turns the files of a finished record into those of the live record r.
func (finished *record) revert(r *record) error {
	for _, st := range finished.streams {
		m := st.describe()
		p := progress{bytes: m.Bytes}
		if m.SHA256 != nil {
			p.kept, p.sha256 = m.Kept, [sha256.Size]byte(m.SHA256)
		}
		r.counts.set(r, st.suffix, p)
	}
	return finished.remove(suffixMeta)
}

// resume restores a stream from its file and its stored progress, and returns how many bytes it
// has received. The file may have more than was stored: the process may have ended between the two
// writes, or an earlier version may have continued the stream.
func (s *stream) resume(p progress) (int64, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.writing.secured = true
	head, sums, err := s.reread(p)
	if err != nil && p.kept == 0 {
		return 0, err
	}
	if err != nil {
		s.markDamaged(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.damaged {
		s.mu.kept, s.mu.sha256 = p.kept, p.sha256[:]
	} else {
		s.mu.kept, s.mu.head, s.mu.sums = sums.end, head, sums
	}
	if s.mu.kept > int64(len(s.mu.head)) {
		s.writing.reserved, s.mu.file = true, true
		s.record.spool.addUsage(s.record, s.mu.kept)
	}
	s.mu.bytes = max(p.bytes, s.mu.kept)
	s.writing.full = s.mu.damaged || s.mu.bytes > s.mu.kept
	s.window.resume()
	return s.mu.bytes, nil
}

// reread hashes the stream's file, checks that it begins as p says, and leaves it open where
// writing continues. The caller holds writing.
func (s *stream) reread(p progress) (head []byte, all sums, err error) {
	all = sumsFrom(0, ChunkBytes)
	f, err := os.OpenFile(s.record.path(s.suffix), os.O_RDWR, 0o600)
	if errors.Is(err, fs.ErrNotExist) && p.kept == 0 {
		return nil, all, nil
	}
	if err != nil {
		return nil, all, err
	}
	head, err = io.ReadAll(io.LimitReader(f, task.HeadBytes))
	from, to := io.MultiReader(bytes.NewReader(head), f), io.MultiWriter(s.writing.sum, &all)
	if err == nil && p.kept > 0 {
		if _, err = io.CopyN(to, from, p.kept); errors.Is(err, io.EOF) {
			err = fmt.Errorf("it has %d bytes, want %d", all.end, p.kept)
		} else if err == nil && !bytes.Equal(s.writing.sum.Sum(nil), p.sha256[:]) {
			err = errChecksum
		}
	}
	if err == nil {
		_, err = io.Copy(to, from)
	}
	if err != nil {
		return nil, all, errors.Join(err, f.Close())
	}
	s.writing.file = f
	return head, all, nil
}
