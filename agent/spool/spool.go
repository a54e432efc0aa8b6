package spool

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ecs/internal/task"
)

// ErrLost means that the spool does not have the stream: it never did, or the stream was
// released or evicted.
var ErrLost = errors.New("this node does not have the output, or no longer has it")

// ErrRequest means that a request is invalid: an unknown stream, or a negative offset or
// limit.
var ErrRequest = errors.New("invalid request for output")

// The names of the streams that can be read.
const (
	Stdout = task.StreamStdout
	Stderr = task.StreamStderr
	// Outputs is the tar of the task's files.
	Outputs = task.StreamOutputs
)

const (
	// ChunkBytes is the maximum size of a Chunk.
	ChunkBytes = 32 << 10
	// heldBytes limits the memory of finished entries that are not released. The tasks'
	// records contain them, or soon will.
	heldBytes = 32 << 20
	// heldEntries limits the number of finished entries in files, and of those in memory.
	heldEntries = 16 << 10
)

// Spool stores the output of one agent's attempts. All methods are safe for concurrent
// use.
type Spool struct {
	dir   string
	limit int64
	// entries is heldEntries, except in tests.
	entries   int
	window    int64 // windowBytes, except in tests
	log       *slog.Logger
	abandoned atomic.Bool // see Abandon

	mu struct {
		sync.Mutex
		records map[task.AttemptID]*record
		files   usage
		// inMemory has the finished records without files, in the order in which they finished.
		inMemory  list.List
		memory    int64 // bytes of finished records' heads
		serial    uint64
		overLimit bool // a Transfer without space is being received
		// orphans are the names of an earlier process's unfinished entries, until they
		// are reopened, kept or swept.
		orphans map[string]bool
	}
}

// Open opens the spool in dir and creates it if necessary. It contains the finished
// entries of an earlier process; unfinished ones wait for Reopen or Sweep. An entry that
// is to be reopened after the Sweep needs a Keep before it. limit is the maximum size on
// disk in bytes. In addition, there may be one output that is received from another node, see
// Receive.
func Open(dir string, limit int64, log *slog.Logger) (*Spool, error) {
	s := &Spool{dir: dir, limit: limit, entries: heldEntries, window: windowBytes, log: log}
	s.mu.records, s.mu.orphans, s.mu.files = map[task.AttemptID]*record{}, map[string]bool{}, newUsage()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("make the output spool: %w", err)
	}
	if err := s.load(); err != nil {
		return nil, fmt.Errorf("open the output spool %s: %w", dir, err)
	}
	return s, nil
}

// Create makes the entry of an attempt, which keeps the first maxOutput bytes of each
// stream. An existing entry of the attempt is dropped.
func (s *Spool) Create(tok task.AttemptID, maxOutput int64) *Entry {
	s.Release(tok)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.serial++
	r := newRecord(s, tok, fileName(tok, s.mu.serial), maxOutput)
	s.mu.records[tok] = r
	return &Entry{record: r}
}

// Abandon stops all writes and removals, as the end of the process would. Readers
// continue.
func (s *Spool) Abandon() { s.abandoned.Store(true) }

// Release drops an attempt's output: the task's record contains it, or the task was
// deleted. Reads in progress get what is still available.
func (s *Spool) Release(tok task.AttemptID) {
	s.mu.Lock()
	r := s.mu.records[tok]
	if r != nil {
		s.removeLocked(r)
	}
	s.mu.Unlock()
	if r != nil {
		r.drop()
	}
}

// Usage returns the number of entries and their size on disk in bytes.
func (s *Spool) Usage() (entries int, disk int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.records), s.mu.files.bytes
}

// Read sends a stream of an attempt, or its tar of outputs, in chunks of at most
// ChunkBytes. It begins at offset and sends at most limit bytes (0: all). There is always
// at least one chunk; the last one has Bytes set, and End if the stream has ended. With
// follow, Read continues until the stream ends or limit is reached.
//
// It returns ErrLost if the output is not available, ErrDamaged if its file is damaged,
// ErrRequest if the request is invalid, and any error of send or ctx.
func (s *Spool) Read(ctx context.Context, tok task.AttemptID, stream string, offset, limit int64, follow bool, send func(Chunk) error) error {
	st, err := s.find(tok, stream, offset, limit)
	if err != nil {
		return err
	}
	rd := reader{from: st, offset: offset, left: limit, all: limit == 0, follow: follow}
	defer rd.close()
	return rd.run(ctx, send)
}

// find checks a request and returns its stream.
func (s *Spool) find(tok task.AttemptID, name string, offset, limit int64) (*stream, error) {
	if offset < 0 || limit < 0 {
		return nil, fmt.Errorf("%w: offset %d, limit %d", ErrRequest, offset, limit)
	}
	if !slices.Contains([]string{Stdout, Stderr, Outputs}, name) {
		return nil, fmt.Errorf("%w: stream %q, want %s, %s or %s", ErrRequest, name, Stdout, Stderr, Outputs)
	}
	s.mu.Lock()
	r := s.mu.records[tok]
	s.mu.Unlock()
	if r != nil && r.undescribed {
		return nil, ErrDamaged
	}
	if r == nil || r.readable(name) == nil {
		return nil, ErrLost
	}
	return r.readable(name), nil
}

func (s *Spool) holds(r *record) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.records[r.tok] == r
}

// finished allows a record to be evicted. It returns false if the record was released.
func (s *Spool) finished(r *record, memory int64) bool {
	s.mu.Lock()
	held := s.mu.records[r.tok] == r
	var victims []*record
	if held {
		s.holdLocked(r, memory, time.Now())
		victims = s.evictLocked()
	}
	s.mu.Unlock()
	dropAll(victims)
	return held
}

func (s *Spool) holdLocked(r *record, memory int64, at time.Time) {
	r.at, r.inMemory = at, r.disk == 0
	if r.inMemory {
		r.place = insertByAge(&s.mu.inMemory, r)
	} else {
		s.mu.files.hold(r)
	}
	r.memory = memory
	s.mu.memory += memory
}

// reserve reserves n more bytes on disk, and evicts finished records for them if
// necessary. If that would not be enough, it evicts nothing.
func (s *Spool) reserve(r *record, n int64) bool {
	s.mu.Lock()
	if s.mu.records[r.tok] != r || !s.leavesRoomLocked(r, n) {
		s.mu.Unlock()
		return false
	}
	s.mu.files.charge(r, n)
	victims, ok := s.victimsLocked(r)
	if !ok {
		s.mu.files.charge(r, -n)
	}
	s.removeLocked(victims...)
	s.mu.Unlock()
	dropAll(victims)
	return ok
}

// addUsage counts bytes that are on disk already.
func (s *Spool) addUsage(r *record, n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.records[r.tok] == r {
		s.mu.files.charge(r, n)
	}
}

// unreserve releases bytes that could not be written.
func (s *Spool) unreserve(r *record, n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.records[r.tok] == r {
		s.mu.files.charge(r, -n)
	}
}

// MaxAge is how long output is kept without a call of KeepFor.
const MaxAge = 7 * 24 * time.Hour

// reportedWithin is how long a result may take to reach the leader. The task's record counts
// its age from then, so the output is kept that much longer.
const reportedWithin = 15 * time.Minute

// KeepFor sets for how long the record of the task is kept, and with it the output. Call
// it before Finish. The default is MaxAge.
func (e *Entry) KeepFor(retention time.Duration) { e.record.keep = retention + reportedWithin }

// Expire removes output whose time to be kept is over, or that finished more than oldest ago. It
// also removes the windows of attached readers that have not reconnected.
func (s *Spool) Expire(now time.Time, oldest time.Duration) {
	var victims, rest []*record
	s.mu.Lock()
	for _, r := range s.mu.records {
		switch {
		case r.place == nil: // live
		case now.Sub(r.at) > min(r.keep, oldest):
			s.removeLocked(r)
			victims = append(victims, r)
		default:
			rest = append(rest, r)
		}
	}
	s.mu.Unlock()
	dropAll(victims)
	for _, r := range rest {
		for _, st := range r.streams {
			if st.hasWindow() {
				st.dropUnwanted(now)
			}
		}
	}
}
