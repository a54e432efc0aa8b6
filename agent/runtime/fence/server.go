package fence

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// startGrace is how long a restarted fence waits before it ends entries whose
	// deadline has passed meanwhile. A running agent reconnects within this time and
	// sends the new deadlines.
	startGrace = 500 * time.Millisecond
	// writeEvery is the shortest interval at which an entry's deadline is written.
	writeEvery = time.Second
	// sweepEvery is how often the fence checks for removed cgroups.
	sweepEvery = time.Minute
)

// ServerConfig holds the settings of NewServer.
type ServerConfig struct {
	Socket string // path; an existing file is replaced
	// StateDir stores the entries for the next process. Only one fence may use it. It
	// should be on a tmpfs.
	StateDir string
	Log      *slog.Logger
}

// Server is the fence.
type Server struct {
	cfg   ServerConfig
	pid   int // its own process id
	log   *slog.Logger
	store *store
	alarm *alarm
	kills sync.WaitGroup // the kills started by watch
	stale chan struct{}  // one slot: a deadline has to be written

	// files serialises changes of the state directory. It is locked before mu, never
	// while mu is held, so that a slow disk delays no deadline.
	files sync.Mutex

	mu struct {
		sync.Mutex
		entries map[string]*entry
		armed   time.Duration // when the alarm fires; 0: never
		trouble error         // the error of the last write
	}
}

// NewServer makes a Server without any I/O.
func NewServer(cfg ServerConfig) *Server {
	s := &Server{cfg: cfg, pid: os.Getpid(), log: cfg.Log, stale: make(chan struct{}, 1)}
	s.mu.entries = make(map[string]*entry)
	return s
}

// Run runs the fence until ctx ends. That ends no attempt: the next process continues
// with the same entries.
func (s *Server) Run(ctx context.Context) (err error) {
	if s.store, err = openStore(s.cfg.StateDir); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.store.close()) }()
	if s.alarm, err = newAlarm(); err != nil {
		return err
	}
	defer s.alarm.close()
	if err := s.load(); err != nil {
		return err
	}
	listener, err := listen(s.cfg.Socket)
	if err != nil {
		return err
	}
	s.log.Info("fencing", "socket", s.cfg.Socket, "state", s.cfg.StateDir, "entries", len(s.mu.entries))
	g, ctx := errgroup.WithContext(ctx)
	stop := context.AfterFunc(ctx, func() {
		s.alarm.close()
		listener.Close()
	})
	defer stop()
	g.Go(func() error { return s.watch(ctx) })
	g.Go(func() error { return s.serve(ctx, listener) })
	g.Go(func() error { return s.keep(ctx) })
	return g.Wait()
}

// load reads the entries of an earlier process.
func (s *Server) load() error {
	entries, err := s.store.load(s.log)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range entries {
		if e.Deadline != endedDeadline {
			e.Deadline = max(e.Deadline, Boottime()+startGrace)
		}
		s.mu.entries[e.ID] = newEntry(e)
		s.armLocked(e.Deadline)
	}
	return nil
}

// armLocked makes the alarm fire at t or earlier.
func (s *Server) armLocked(t time.Duration) {
	t = max(t, 1)
	if s.mu.armed != 0 && s.mu.armed <= t {
		return
	}
	if err := s.alarm.set(t); errors.Is(err, os.ErrClosed) {
		return // the next process continues
	} else if err != nil {
		s.log.Error("could not set the alarm", "err", err)
		s.mu.trouble = fmt.Errorf("set its alarm: %w", err)
		return
	}
	s.mu.armed = t
}

// watch ends entries at their deadlines.
func (s *Server) watch(ctx context.Context) error {
	defer s.kills.Wait()
	for {
		if err := s.alarm.wait(); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("wait for the next deadline: %w", err)
		}
		for _, e := range s.due() {
			if !e.asked { // this needs no lock, because asked does not change once the entry is ending
				s.log.Warn("ending an attempt at its deadline", "id", e.ID, "cgroup", e.Cgroup, "late", Boottime()-e.Deadline)
			}
			s.kills.Go(func() { s.endEntry(ctx, e) })
			s.kills.Go(func() { s.storeEnded(e) }) // in parallel, so that a slow disk does not delay the kill
		}
	}
}

// due returns the entries to end now, and sets the alarm for the next one.
func (s *Server) due() (now []*entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.armed = 0
	var next time.Duration
	clock := Boottime()
	for _, e := range s.mu.entries {
		switch {
		case e.ending:
		case e.Deadline <= clock:
			e.ending, e.since = true, clock
			now = append(now, e)
		case next == 0 || e.Deadline < next:
			next = e.Deadline
		}
	}
	if next != 0 {
		s.armLocked(next)
	}
	return now
}

// keep writes changed deadlines and removes entries whose cgroup does not exist any more.
func (s *Server) keep(ctx context.Context) error {
	sweep := time.NewTicker(sweepEvery)
	defer sweep.Stop()
	var write <-chan time.Time // nil: there is nothing to write
	for {
		select {
		case <-s.stale:
			if write == nil {
				write = time.After(writeEvery)
			}
		case <-write:
			write = nil
			s.write(false)
		case <-sweep.C:
			s.sweep()
		case <-ctx.Done():
			s.write(true)
			return nil
		}
	}
}
