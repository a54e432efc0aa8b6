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
	// startGrace is how long a restarted server waits before it kills the containers whose stored deadline has passed.
	// The agent may have renewed those deadlines while the server was down. A running agent reconnects within this time
	// and sends the new deadlines.
	startGrace = 500 * time.Millisecond
	// writeEvery is the minimum time between two writes of a container's renewed deadline to the state directory.
	writeEvery = time.Second
	// sweepEvery is how often the server forgets the containers whose cgroup no longer exists.
	sweepEvery = time.Minute
)

// ServerConfig holds the settings of NewServer.
type ServerConfig struct {
	// Socket is the path of the unix socket. An existing file at this path is replaced.
	Socket string
	// StateDir is the directory in which the server saves each container's cgroup path and deadline, so that they
	// survive a restart of the server. Only one server may use the directory. It should be on a tmpfs, because the
	// files need not survive a reboot, which ends all containers.
	StateDir string
	Log      *slog.Logger
}

// Server runs in the fence process. Clients tell it the cgroup and the deadline of each container, and it kills the
// cgroup's processes at the deadline.
type Server struct {
	cfg   ServerConfig
	pid   int // pid is the id of this process.
	log   *slog.Logger
	store *store
	alarm *alarm
	kills sync.WaitGroup // kills tracks the goroutines that run keepKilling or storeKillMarker.
	// dirty signals that a deadline has changed and must be saved to disk. It has a buffer of one.
	dirty chan struct{}

	// filesMu serialises changes to the state directory. Never acquire it while holding mu. A slow disk would then keep
	// mu locked and delay kills, which need mu.
	filesMu sync.Mutex

	mu struct {
		sync.Mutex
		entries map[string]*entry
		alarmAt time.Duration // alarmAt is the time at which the alarm fires, or 0 if the alarm is not set.
		trouble error         // trouble is the error from saving entries or setting the alarm, or nil.
	}
}

// NewServer makes a Server. It opens no file or socket; Run does that.
func NewServer(cfg ServerConfig) *Server {
	s := &Server{cfg: cfg, pid: os.Getpid(), log: cfg.Log, dirty: make(chan struct{}, 1)}
	s.mu.entries = make(map[string]*entry)
	return s
}

// Run serves clients and enforces deadlines until ctx ends. Stopping the server kills no container. The next server
// process reads the stored deadlines and enforces them.
func (s *Server) Run(ctx context.Context) (err error) {
	s.store, err = openStore(s.cfg.StateDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.store.close()) }()
	s.alarm, err = newAlarm()
	if err != nil {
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
	g.Go(func() error { return s.maintain(ctx) })
	return g.Wait()
}

// load restores the containers' cgroups and deadlines that the server had stored before its restart.
func (s *Server) load() error {
	entries, err := s.store.load(s.log)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range entries {
		if e.Deadline != killMarker {
			e.Deadline = max(e.Deadline, Boottime()+startGrace)
		}
		s.mu.entries[e.ID] = newEntry(e)
		s.armLocked(e.Deadline)
	}
	return nil
}

// armLocked makes sure that the alarm fires no later than t, which is a time since boot. It keeps an earlier alarm.
func (s *Server) armLocked(t time.Duration) {
	t = max(t, 1)
	if s.mu.alarmAt != 0 && s.mu.alarmAt <= t {
		return
	}
	err := s.alarm.set(t)
	if errors.Is(err, os.ErrClosed) {
		return // The server is stopping. It will enforce the deadline after its restart.
	}
	if err != nil {
		s.log.Error("could not set the alarm", "err", err)
		s.mu.trouble = fmt.Errorf("set its alarm: %w", err)
		return
	}
	s.mu.alarmAt = t
}

// watch enforces the containers' deadlines. It sleeps on a timer (s.alarm) until the next deadline. It then starts to
// kill the processes of every container whose deadline has passed.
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
			// Reading e.killRequested needs no lock. s.due has marked the kill as started, and the field never changes
			// after that.
			if !e.killRequested {
				s.log.Warn("ending an attempt at its deadline",
					"id", e.ID, "cgroup", e.Cgroup, "late", Boottime()-e.Deadline)
			}
			s.kills.Go(func() { s.keepKilling(ctx, e) })
			// Record on disk that the kill has started. A separate goroutine keeps a slow disk from delaying the kill.
			s.kills.Go(func() { s.storeKillMarker(e) })
		}
	}
}

// due returns the entries whose deadline has passed. It sets their killStarted field, so that each is returned only
// once. It also sets the alarm for the next deadline.
func (s *Server) due() (now []*entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.alarmAt = 0
	var next time.Duration
	clock := Boottime()
	for _, e := range s.mu.entries {
		switch {
		case e.killStarted:
		case e.Deadline <= clock:
			e.killStarted, e.killStartedAt = true, clock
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

// maintain saves changed deadlines in the state directory, and forgets the containers whose cgroup no longer exists. It
// runs until ctx ends.
func (s *Server) maintain(ctx context.Context) error {
	sweep := time.NewTicker(sweepEvery)
	defer sweep.Stop()
	var write <-chan time.Time // The channel is nil while there is nothing to write.
	for {
		select {
		case <-s.dirty:
			if write == nil {
				write = time.After(writeEvery)
			}
		case <-write:
			write = nil
			s.flush(false)
		case <-sweep.C:
			s.sweep()
		case <-ctx.Done():
			s.flush(true)
			return nil
		}
	}
}
