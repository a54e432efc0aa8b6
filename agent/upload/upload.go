// Package upload writes the output and the files of attempts to the cluster's object store.
//
// The streams are uploaded from the spool while the program runs, and the files go from the container
// straight to the store. Whatever is not uploaded stays in the spool, from which the leader copies it
// later.
//
// The assignment names the store and the task's folder. A small file has the offset and the state of the hash, so that
// a restarted agent continues an upload. If the upload of the files fails, the runner collects them again, into the
// spool. The result is reported after the last object, so no result names missing bytes. An agent never uploads after
// that report.
package upload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/armon/go-metrics"

	"ecs/agent/spool"
	"ecs/internal/objectstore"
	"ecs/internal/shares"
	"ecs/internal/task"
)

// ErrUnusable means that the agent could not open the store, for example for a lack of credentials.
var ErrUnusable = errors.New("the agent cannot use the object store")

// Place is where the leader wants the result of an attempt. The zero value means that the cluster has
// no object store.
type Place struct{ URL, Folder string }

// Service begins the uploads of a node. Its methods are safe for concurrent use.
type Service struct {
	open          func(url string) (objectstore.Store, error)
	uploader      *objectstore.Uploader
	metrics       *metrics.Metrics
	manyFilesPool *shares.Pool // see manyFilesSlots

	mu       sync.Mutex
	stores   map[string]objectstore.Store // by URL
	unopened error                        // why the last store could not be opened
}

// New returns a Service that gets its stores from open.
func New(open func(url string) (objectstore.Store, error), m *metrics.Metrics) *Service {
	if open == nil {
		open = func(string) (objectstore.Store, error) { return nil, errors.ErrUnsupported }
	}
	return &Service{open: open, uploader: objectstore.NewUploader(), metrics: m,
		manyFilesPool: shares.NewPool(manyFilesSlots), stores: map[string]objectstore.Store{}}
}

// Problem returns why the last upload has failed, or nil if one has succeeded since.
func (s *Service) Problem() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unopened != nil {
		return s.unopened
	}
	return s.uploader.Problem()
}

// store returns the store with that URL. After an error the next call tries again, so that an operator
// can correct the credentials without a restart.
func (s *Service) store(url string) (objectstore.Store, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	store, known := s.stores[url]
	if s.unopened = nil; !known {
		var err error
		if store, err = s.open(url); err != nil {
			s.unopened = fmt.Errorf("%w: %w", ErrUnusable, err)
			return nil, s.unopened
		}
		s.stores[url] = store
	}
	return store, nil
}

// Attempt is the upload of one attempt's result. One goroutine may use it, and must call Close.
type Attempt struct {
	*Service
	log       *slog.Logger
	owner     string
	maxOutput int64
	folder    objectstore.Folder
	broken    error // why the store cannot be used at all
	streams   []*stream
	persist   func(fitsSpool bool) bool // see Finish; a stream may call it after its end
	short     atomic.Bool               // see IncludeShortStreams
	cancel    context.CancelFunc
	running   sync.WaitGroup
}

// Begin starts to upload the first maxOutput bytes of each stream of entry, until ctx ends. Call it
// before the program writes, and after Entry.ChargeTo.
func (s *Service) Begin(ctx context.Context, place Place, entry *spool.Entry, maxOutput int64, log *slog.Logger) *Attempt {
	a := &Attempt{Service: s, log: log, owner: entry.Owner(), maxOutput: maxOutput, folder: objectstore.Folder{Path: place.Folder}}
	ctx, a.cancel = context.WithCancel(ctx)
	if a.folder.Store, a.broken = s.store(place.URL); a.broken != nil {
		return a
	}
	for _, name := range []string{spool.Stdout, spool.Stderr} {
		st := newStream(a, name, entry.Drain(name, maxOutput))
		a.streams = append(a.streams, st)
		a.running.Go(func() { st.run(ctx) })
	}
	return a
}

// Usable reports whether the agent could open the store.
func (a *Attempt) Usable() bool { return a.broken == nil }

// IncludeShortStreams makes the attempt also upload streams that would fit into the task's record. Call it before the
// entry finishes.
func (a *Attempt) IncludeShortStreams() { a.short.Store(true) }

// Finish waits until the store has the streams of a result, whose entry has finished, or until the
// store has failed or the context of Begin ends. It then changes the result to say what the store has, and why it lacks
// the rest. whole is false if a stream is shorter than it would be with a store that works.
//
// Before it gives up on a stream, it asks persist whether to try again, and tells it whether the spool has all of the
// stream.
func (a *Attempt) Finish(r *task.Result, persist func(fitsSpool bool) bool) (whole bool) {
	a.persist = persist
	results := []*task.Stream{&r.Stdout, &r.Stderr}
	for i, st := range a.streams {
		st.end(results[i].Kept)
	}
	a.running.Wait()
	for i, st := range a.streams {
		st.describe(results[i])
	}
	if a.broken != nil && len(r.OnlyOnAgent()) > 0 {
		a.failed("result", a.broken)
	}
	if len(r.OnlyOnAgent()) > 0 {
		r.NotStored = "its agent could not upload it in time; it stays there until the object store accepts it"
	}
	// Up to task.MaxOutput, a stream is short only if the spool was full, and the store cannot help that.
	return a.maxOutput <= task.MaxOutput || !slices.ContainsFunc(results, func(st *task.Stream) bool { return st.Kept < min(st.Bytes, a.maxOutput) })
}

// failed reports that an upload was given up. The error may name the store, so callers don't get it.
func (a *Attempt) failed(what string, err error) {
	a.metrics.IncrCounter([]string{"agent", "uploads_failed"}, 1)
	a.log.Warn("could not upload to the object store", "what", what, "err", err)
}

// Close ends the uploads that are still in progress.
func (a *Attempt) Close() {
	a.cancel()
	a.running.Wait()
}
