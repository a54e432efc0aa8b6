package spool

import (
	"container/list"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ecs/internal/task"
)

// Entry receives the output of one attempt. The spool itself keeps less in memory, so the
// owner should drop the Entry after Finish.
type Entry struct {
	record *record

	once   sync.Once
	result [2]task.Stream
}

// Stdout returns the writer for standard output. Its Write never fails. It waits only for
// attached readers, see Attach and Flow. It is safe for concurrent use.
func (e *Entry) Stdout() io.Writer { return e.record.streams[0] }

// Stderr is the same for standard error.
func (e *Entry) Stderr() io.Writer { return e.record.streams[1] }

// Secure writes the output so far to disk, and from now on all further output at once, so
// that it survives the process however short it is. It is safe for concurrent use, and
// does nothing after the end.
func (e *Entry) Secure() {
	for _, s := range e.record.streams {
		s.secure()
	}
}

// Name returns the name by which Reopen finds the entry after a restart.
func (e *Entry) Name() string { return e.record.name }

// Finish ends both streams and returns their final state. Later writes are dropped
// without being counted. It is idempotent.
func (e *Entry) Finish() (stdout, stderr task.Stream) {
	e.once.Do(func() {
		for i, s := range e.record.streams {
			e.result[i] = s.finish()
		}
		e.record.finalize()
	})
	return e.result[0], e.result[1]
}

// KeepAsEarlier makes Finish write even short output to files, because another attempt may follow, and the task's record
// will then have none of this one's bytes. Call it before Finish.
func (e *Entry) KeepAsEarlier() { e.record.earlier = true }

// HasWindow reports whether an attached reader may still fetch output that is not kept.
func (e *Entry) HasWindow() bool {
	return e.record.streams[0].hasWindow() || e.record.streams[1].hasWindow()
}

// record is the part of an entry that the spool keeps.
type record struct {
	spool   *Spool
	tok     task.AttemptID
	name    string // of its files, without the suffix
	streams [2]*stream
	tar     *stream // see Tar; its writer does not use the stream's Write
	counts  counts
	keep    time.Duration // after the end
	// earlier means that another attempt may follow; see Entry.KeepAsEarlier.
	earlier bool
	made    atomic.Uint32 // a bit for each of suffixes with which a file may exist
	// evictsEarly means that the record has files only because it is earlier. Its owner loses such records before all
	// others, because many failures must not displace the only copy of a result.
	evictsEarly bool
	awaited     bool // see Entry.KeepAsAwaited
	// undescribed means that its meta file is damaged, so that none of its streams can be read.
	undescribed bool

	// Under spool.mu. The writer of the entry, which alone changes owner, may read that without it.
	owner        string
	place        *list.Element // once finished: in its owner's list, or in spool.mu.inMemory
	inMemory     bool
	copied       bool      // see Entry.EvictFirst
	disk, memory int64     // its part of the spool's usage
	at           time.Time // when it finished

	sparing bool // see Entry.SpareOthers
}

func newRecord(s *Spool, tok task.AttemptID, name string, maxOutput int64) *record {
	r := &record{spool: s, tok: tok, name: name, keep: MaxAge}
	for i, suffix := range []string{suffixStdout, suffixStderr} {
		r.streams[i] = newStream(r, suffix, maxOutput)
	}
	r.tar = newStream(r, suffixOutputs, 0)
	return r
}

// readable returns the stream that Read knows by that name, or nil.
func (r *record) readable(name string) *stream {
	switch {
	case name == Stdout:
		return r.streams[0]
	case name == Stderr:
		return r.streams[1]
	case name == Outputs && r.tar.inFile():
		return r.tar
	}
	return nil
}

// file returns the path of a file that is about to be created.
func (r *record) file(suffix string) string {
	r.made.Or(1 << slices.Index(suffixes(), suffix))
	return r.path(suffix)
}

// foundOnDisk records that an earlier process may have created any of the files.
func (r *record) foundOnDisk() { r.made.Store(1<<len(suffixes()) - 1) }

func (r *record) path(suffix string) string { return filepath.Join(r.spool.dir, r.name+suffix) }

// finalize either writes a finished record to files completely or leaves it in memory, so
// that after a restart all of it can be read or nothing.
func (r *record) finalize() {
	r.counts.close(r)
	for _, s := range r.streams {
		s.dropUnwanted(time.Now())
	}
	if r.spool.abandoned.Load() || !r.spool.holds(r) {
		return // released meanwhile
	}
	large := r.streams[0].inFile() || r.streams[1].inFile() || r.tar.inFile()
	r.evictsEarly = r.earlier && !large
	if large || r.evictsEarly && r.hasOutput() {
		if err := r.persist(); err != nil {
			r.warn("output will not survive a restart of the agent", err)
		}
	}
	var memory int64
	for _, s := range r.streams {
		memory += s.shrink()
	}
	if !r.spool.finished(r, memory) {
		r.drop() // released meanwhile, perhaps before the last file was written
	}
}

func (r *record) hasOutput() bool {
	_, stdout := r.streams[0].sizes()
	_, stderr := r.streams[1].sizes()
	return stdout+stderr > 0
}

func (r *record) persist() error {
	m := meta{Task: string(r.tok.Task), Attempt: r.tok.Attempt, Epoch: r.tok.Epoch, Owner: r.owner,
		Keep: int64(r.keep / time.Second), EvictsEarly: r.evictsEarly, Awaited: r.awaited}
	for i, into := range []*metaStream{&m.Stdout, &m.Stderr} {
		s := r.streams[i]
		if err := s.spill(); err != nil {
			return err
		}
		*into = s.describe()
	}
	m.Outputs = r.tar.describe()
	if err := m.write(r.file(suffixMeta)); err != nil {
		return err
	}
	return r.remove(suffixCounts)
}

// mayHave reports whether a file may exist.
func (r *record) mayHave(suffix string) bool {
	return r.made.Load()&(1<<slices.Index(suffixes(), suffix)) != 0
}

// remove removes a file if it may exist.
func (r *record) remove(suffix string) error {
	if !r.mayHave(suffix) {
		return nil
	}
	if err := os.Remove(r.path(suffix)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// drop ends writes that still go on and removes the files.
func (r *record) drop() {
	for _, s := range r.streams {
		s.drop()
	}
	r.tar.drop()
	r.counts.close(r)
	if r.spool.abandoned.Load() {
		return
	}
	for _, suffix := range suffixes() {
		if err := r.remove(suffix); err != nil {
			r.warn("could not remove an output file", err)
		}
	}
}

func (r *record) warn(message string, err error) {
	r.spool.log.Warn(message, slog.String("task", string(r.tok.Task)), slog.Int("attempt", r.tok.Attempt), slog.Any("err", err))
}
