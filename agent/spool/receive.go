package spool

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"ecs/internal/task"
)

// ErrFull means that the spool has no space: its entries are live, belong to owners that
// hold less, or are newer output of the same owner.
var ErrFull = errors.New("the spool is full")

// ErrBusy means that the output would fit only after an eviction, and that another output which
// needs an eviction is being received already.
var ErrBusy = errors.New("the spool has no space until another output has been received")

// errAltered means that the received data is not what was announced.
var errAltered = errors.New("it differs from the task's record")

// Held describes a finished stream, or a tar.
type Held struct {
	Bytes, Kept int64
	SHA256      [sha256.Size]byte // of the kept bytes
}

// Transfer is the output of an attempt that finished on another node, while it is being
// received. It can be read once Keep has returned. It is used by one goroutine.
type Transfer struct {
	record    *record
	parts     [3]incomingPart // in the order of record.parts
	size      int64
	overLimit bool // Keep has to make space for it; guarded by spool.mu
}

// incomingPart is a stream or the tar of a Transfer.
type incomingPart struct {
	stream *stream
	want   Held
	file   *os.File
	got    int64
	sums   sums
}

// parts returns a record's streams and tar, in the order of Transfer.parts.
func (r *record) parts() [3]*stream { return [3]*stream{r.streams[0], r.streams[1], r.tar} }

// partNames are their names for Read.
func partNames() [3]string { return [3]string{Stdout, Stderr, Outputs} }

// Receive begins to receive the output that another node has of an attempt, whose task
// finished at the given time. If there is no space, Keep evicts entries once everything
// was received: those of owners that hold more, and those of the same owner that
// finished earlier. If that would not be enough, Receive returns
// ErrFull. Until Keep, the output exceeds the spool's limit. Only one output at a time
// may do so; others get ErrBusy. If Receive returns neither a Transfer nor an error, the
// spool already has the output. A copy that is known to be damaged does not count, and is dropped.
func (s *Spool) Receive(tok task.AttemptID, owner string, finished time.Time, stdout, stderr, outputs Held) (*Transfer, error) {
	want := [3]Held{stdout, stderr, outputs}
	size := int64(0)
	for _, h := range want {
		if h.Kept < 0 || h.Bytes < h.Kept {
			return nil, fmt.Errorf("%w: %d bytes kept of %d", ErrRequest, h.Kept, h.Bytes)
		}
		size += h.Kept
	}
	if now := time.Now(); finished.After(now) {
		finished = now // another node's clock may be ahead
	}
	s.releaseDamaged(tok)
	s.mu.Lock()
	if old := s.mu.records[tok]; old != nil {
		s.mu.Unlock()
		return nil, old.sameAs(want)
	}
	s.mu.serial++
	r := newRecord(s, tok, fileName(tok, s.mu.serial), 0)
	r.owner, r.at = owner, finished
	beyond, err := s.admitLocked(r, size)
	s.mu.Unlock()
	if err != nil {
		return nil, fmt.Errorf("%w: %d bytes", err, size)
	}
	t := &Transfer{record: r, size: size, overLimit: beyond}
	for i, st := range r.parts() {
		t.parts[i] = incomingPart{stream: st, want: want[i], sums: sumsFrom(0, ChunkBytes)}
	}
	return t, nil
}

// KeepFor is like Entry.KeepFor. Call it before Keep.
func (t *Transfer) KeepFor(retention time.Duration) { t.record.keep = retention + reportedWithin }

// releaseDamaged drops an attempt's finished output if some of it is known to be damaged.
func (s *Spool) releaseDamaged(tok task.AttemptID) {
	s.mu.Lock()
	r := s.mu.records[tok]
	finished := r != nil && r.place != nil
	s.mu.Unlock()
	if finished && r.damaged() {
		s.Release(tok)
	}
}

// admitLocked reserves n bytes, or checks that Keep can make space for them.
func (s *Spool) admitLocked(r *record, n int64) (beyond bool, err error) {
	victims, ok := s.displacedLocked(r, n)
	switch {
	case !ok:
		return false, ErrFull
	case len(victims) == 0:
		s.mu.files.charge(r, n)
		return false, nil
	case s.mu.overLimit:
		return false, ErrBusy
	}
	s.mu.overLimit = true
	return true, nil
}

// sameAs returns an error if the record differs from what another node has.
func (r *record) sameAs(want [3]Held) error {
	for i, st := range r.parts() {
		if v := st.view(0, false, false); !v.ended && st != r.tar || v.kept != want[i].Kept {
			return fmt.Errorf("there is another output of the same attempt: %w", errAltered)
		}
	}
	return nil
}

// displacedLocked returns the records that have to be evicted for a received record, which needs
// so many more bytes than are reserved for it. ok is false if it may not displace enough.
func (s *Spool) displacedLocked(r *record, more int64) (victims []*record, ok bool) {
	f, reserved := &s.mu.files, r.disk
	f.charge(r, more)
	f.hold(r)
	victims, ok = s.victimsLocked(r)
	f.take(r)
	r.disk = 0
	f.charge(r, reserved)
	return victims, ok
}

// Write appends data to a stream, or to the tar. After an error the Transfer can only be
// dropped.
func (t *Transfer) Write(name string, p []byte) error {
	for i, known := range partNames() {
		if known == name {
			return t.parts[i].write(p)
		}
	}
	return fmt.Errorf("%w: stream %q", ErrRequest, name)
}

func (p *incomingPart) write(data []byte) (err error) {
	if p.got+int64(len(data)) > p.want.Kept {
		return fmt.Errorf("received more than %d bytes: %w", p.want.Kept, errAltered)
	}
	if p.stream.record.spool.abandoned.Load() {
		return ErrLost
	}
	if p.file == nil {
		if p.file, err = os.OpenFile(p.stream.record.file(p.stream.suffix), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
			return err
		}
	}
	n, err := p.file.Write(data)
	p.got += int64(n)
	p.stream.writing.sum.Write(data[:n])
	p.sums.Write(data[:n])
	return err
}

// Keep checks that everything was received correctly, syncs it to disk, makes space for it
// and publishes it to readers. It then survives a crash of the machine. After an error
// the Transfer has to be dropped; ErrFull means that there is no space after all.
//
// The entries that it replaces stay on disk until the new one is there. After a crash in
// between, Open evicts them.
func (t *Transfer) Keep() error {
	r := t.record
	m := meta{Task: string(r.tok.Task), Attempt: r.tok.Attempt, Epoch: r.tok.Epoch, Owner: r.owner}
	into := [3]*metaStream{&m.Stdout, &m.Stderr, &m.Outputs}
	for i := range t.parts {
		p := &t.parts[i]
		if err := p.verify(); err != nil {
			return fmt.Errorf("keep %s: %w", partNames()[i], err)
		}
		*into[i] = metaStream{Bytes: p.want.Bytes, Kept: p.want.Kept, Sums: p.sums.encode(nil)}
	}
	if r.spool.abandoned.Load() {
		return ErrLost
	}
	if err := m.writeSynced(r.file(suffixMeta), r.at); err != nil {
		return err
	}
	for i := range t.parts {
		if err := t.parts[i].stream.restore(*into[i]); err != nil {
			return err
		}
	}
	return r.spool.add(t)
}

// verify checks one part and syncs it to disk.
func (p *incomingPart) verify() error {
	if p.got != p.want.Kept {
		return fmt.Errorf("received %d of %d bytes: %w", p.got, p.want.Kept, errAltered)
	}
	if p.got == 0 {
		return nil
	}
	if [sha256.Size]byte(p.stream.writing.sum.Sum(nil)) != p.want.SHA256 {
		return fmt.Errorf("received %d bytes with another hash: %w", p.got, errAltered)
	}
	f := p.file
	p.file = nil
	return errors.Join(f.Sync(), f.Close())
}

// writeSynced writes the file and syncs it and its directory to disk. The file's time is
// when the entry finished, which a later process reads.
func (m meta) writeSynced(path string, at time.Time) error {
	if err := m.write(path); err != nil {
		return err
	}
	if err := os.Chtimes(path, at, at); err != nil {
		return err
	}
	for _, name := range []string{path, filepath.Dir(path)} {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return fmt.Errorf("sync %s to disk: %w", name, err)
		}
	}
	return nil
}

// add adds a completely received record to the spool, in the order of its age, and drops
// the entries that it replaces.
func (s *Spool) add(t *Transfer) error {
	s.mu.Lock()
	victims, err := s.addLocked(t)
	s.mu.Unlock()
	dropAll(victims)
	return err
}

func (s *Spool) addLocked(t *Transfer) ([]*record, error) {
	r := t.record
	if s.mu.records[r.tok] != nil {
		return nil, errors.New("the same output was received twice at the same time")
	}
	more := int64(0) // bytes that are not reserved yet
	if t.overLimit {
		more = t.size
	}
	victims, ok := s.displacedLocked(r, more)
	if !ok {
		return nil, fmt.Errorf("%w: %d bytes, as there was other output meanwhile", ErrFull, t.size)
	}
	s.removeLocked(victims...)
	if t.overLimit {
		t.overLimit, s.mu.overLimit = false, false
		s.mu.files.charge(r, t.size)
	}
	s.mu.records[r.tok] = r
	s.holdLocked(r, 0, r.at)
	return victims, nil
}

// Drop removes everything that was received.
func (t *Transfer) Drop() {
	for i := range t.parts {
		if f := t.parts[i].file; f != nil {
			_ = f.Close() // the file is removed
			t.parts[i].file = nil
		}
	}
	s := t.record.spool
	s.mu.Lock()
	s.mu.files.charge(t.record, -t.record.disk)
	if t.overLimit {
		t.overLimit, s.mu.overLimit = false, false
	}
	s.mu.Unlock()
	t.record.drop()
}

// Free returns how many more bytes fit into the spool.
func (s *Spool) Free() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(0, s.limit-s.mu.files.bytes)
}
