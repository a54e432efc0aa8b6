// Package upload writes the output and the files of attempts to the cluster's object store. The leader names the store
// and the task's folder when it assigns an attempt.
//
// An attempt's two streams, stdout and stderr, first go to the spool, which holds task output on the node's disk. They
// are uploaded from there while the program runs. A small file records the offset and the hash state of each upload, so
// that a restarted agent can continue the upload.
//
// An attempt's files go from the container straight to the store. If that upload fails, the agent copies the files from
// the container to the spool instead. Whatever is not uploaded stays in the spool, from which the leader copies it
// later.
//
// The agent reports an attempt's result only after the last upload has ended, so a result never refers to bytes that
// the store lacks. The agent uploads nothing for the attempt after that report.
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

// Place names the object store, and the folder in it, to which an attempt's result is uploaded. The leader chooses
// both. The zero value means that the cluster has no object store.
type Place struct{ URL, Folder string }

// Service uploads the results of this node's attempts. Its methods are safe for concurrent use.
type Service struct {
	open          func(url string) (objectstore.Store, error)
	uploader      *objectstore.Uploader
	metrics       *metrics.Metrics
	manyFilesPool *shares.Pool // see manyFilesSlots

	mu       sync.Mutex
	stores   map[string]objectstore.Store // by URL
	unopened error                        // unopened is the error from the latest call of the method store, or nil.
}

// New returns a Service that gets its stores from open.
func New(open func(url string) (objectstore.Store, error), m *metrics.Metrics) *Service {
	if open == nil {
		open = func(string) (objectstore.Store, error) { return nil, errors.ErrUnsupported }
	}
	return &Service{open: open, uploader: objectstore.NewUploader(), metrics: m,
		manyFilesPool: shares.NewPool(manyFilesSlots), stores: map[string]objectstore.Store{}}
}

// Problem returns the error of the last failed upload. It returns nil if a later upload has succeeded.
func (s *Service) Problem() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unopened != nil {
		return s.unopened
	}
	return s.uploader.Problem()
}

// store returns the object store at the given URL, and opens it on first use. If opening fails, the next call tries
// again, so that an operator can correct the credentials without restarting the agent.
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

// Attempt is the upload of one attempt's result. It is not safe for concurrent use. The caller must call Close.
type Attempt struct {
	*Service
	log       *slog.Logger
	owner     string
	maxOutput int64
	folder    objectstore.Folder
	broken    error // broken is the error from opening the object store, or nil.
	streams   []*stream
	// persist is the callback that decides whether to retry a stalled upload of stdout or stderr. It is nil until
	// Finish sets it. Finish then marks the streams as ended, so a stream's goroutine must see that mark before it
	// calls persist.
	persist func(fitsSpool bool) bool
	short   atomic.Bool // short is set by IncludeShortStreams.
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// Begin starts to upload an attempt's stdout and stderr, reading them from the given spool entry. It uploads the first
// maxOutput bytes of each, and stops when ctx ends. Call Begin after entry.ChargeTo has set the entry's owner, and
// before the program writes any output.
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

// IncludeShortStreams makes the Attempt upload stdout and stderr even if they are short. Normally a stream of at most 8
// KiB (task.HeadBytes) is not uploaded, because the task's record in the cluster's state holds all of it. The call must
// come before spool.Entry.Finish ends the streams.
func (a *Attempt) IncludeShortStreams() { a.short.Store(true) }

// Finish waits until the uploads of stdout and stderr have succeeded, failed or been cancelled. It then records in r
// how much of the output the object store has, and why the rest is missing. Call it after spool.Entry.Finish. It
// returns false if output was lost that a working object store would have kept.
//
// If an upload stalls, the callback persist decides whether to keep retrying. Its argument, fitsSpool, is true if the
// node's disk holds the complete stream.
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
	// Return false only if output was lost that a working object store would have kept. The agent keeps up to
	// task.MaxOutput (64 MiB) of a stream by itself, and needs the store only for more. So if the task's output limit
	// is no higher than that, the store is never to blame: output within the limit is lost only when the agent's local
	// space for output is full.
	return a.maxOutput <= task.MaxOutput || !slices.ContainsFunc(results, func(st *task.Stream) bool { return st.Kept < min(st.Bytes, a.maxOutput) })
}

// failed logs and counts an upload that was given up. The error may reveal the object store's address, so it is not
// shown to the API's callers.
func (a *Attempt) failed(what string, err error) {
	a.metrics.IncrCounter([]string{"agent", "uploads_failed"}, 1)
	a.log.Warn("could not upload to the object store", "what", what, "err", err)
}

// Close ends the uploads that are still in progress.
func (a *Attempt) Close() {
	a.cancel()
	a.running.Wait()
}
