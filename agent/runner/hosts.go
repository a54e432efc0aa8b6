package runner

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

var errConcluded = errors.New("the attempt has ended")

// HostKeeper brings the newest list of hosts and the newest headers to the container of an attempt. Its methods are safe for concurrent use.
type HostKeeper struct {
	listed bool // the task has task.NetworkHosts

	mu struct {
		sync.Mutex
		hostState
	}
}

type hostState struct {
	allowed        []string
	version        uint64             // of allowed
	headers, inUse *task.Headers      // the newest ones, and those that the container has
	given          bool               // a container has been given a list
	enforced       uint64             // the attempt can use no list with a lower version
	over           bool               // the attempt has ended
	filter         runtime.HostFilter // nil until the program runs
	changed        chan struct{}      // closed at the next update
}

func newHostKeeper(s *task.Spec, headers *task.Headers) *HostKeeper {
	k := &HostKeeper{listed: s.Network == task.NetworkHosts}
	k.mu.hostState = hostState{allowed: s.AllowHosts, version: s.HostsVersion, enforced: s.HostsVersion, headers: headers, changed: make(chan struct{})}
	return k
}

func (k *HostKeeper) state() hostState {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.hostState
}

func (k *HostKeeper) update(change func(*hostState)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change(&k.mu.hostState)
	close(k.mu.changed)
	k.mu.changed = make(chan struct{})
}

// give puts the newest list into the spec of a container, and returns the newest headers. Later changes take effect when follow passes them on.
func (k *HostKeeper) give(spec *task.Spec) (headers *task.Headers) {
	k.update(func(s *hostState) {
		spec.AllowHosts, spec.HostsVersion, s.given = s.allowed, s.version, true
		headers, s.inUse = s.headers, s.headers
	})
	return headers
}

// follow passes each new list to a started container, until ctx ends.
func (k *HostKeeper) follow(ctx context.Context, log *slog.Logger) {
	for pauses := retryPauses(); ctx.Err() == nil; {
		newest := k.state()
		if newest.filter == nil || newest.enforced == newest.version && newest.inUse == newest.headers {
			_ = wait.Signal(ctx, newest.changed)
			continue
		}
		if err := newest.pass(); err != nil {
			log.Warn("could not change the allowlist, retrying", "err", err)
			_ = wait.Either(ctx, pauses.Next(), newest.changed, nil)
			continue
		}
		pauses = retryPauses()
		k.update(func(s *hostState) { s.enforced, s.inUse = newest.version, newest.headers })
		if newest.enforced != newest.version {
			log.Info("allowlist changed", "entries", len(newest.allowed))
		}
	}
}

// pass sends changed headers and a changed allowlist to the container. The headers go first, so that requests to a newly allowed host have them.
func (s hostState) pass() (err error) {
	if s.inUse != s.headers {
		err = s.filter.SetHeaders(s.headers)
	}
	if s.enforced != s.version { // a closed network must hold even if the headers could not be recorded
		err = errors.Join(err, s.filter.SetHosts(s.version, s.allowed))
	}
	return err
}

// Set replaces the attempt's list of hosts, unless that has a higher version, and its headers, unless the new ones are nil. It does not block.
func (k *HostKeeper) Set(version uint64, allowed []string, headers *task.Headers) {
	k.update(func(s *hostState) {
		s.headers = cmp.Or(headers, s.headers)
		if version > s.version {
			s.version, s.allowed = version, allowed
		}
		if !s.given {
			s.enforced = s.version
		}
	})
}

// Newest returns the newest list that the attempt has been given, and its version.
func (k *HostKeeper) Newest() (version uint64, allowed []string) {
	s := k.state()
	return s.version, s.allowed
}

// Await waits until the attempt can use no list that is older than version. It fails if the attempt or ctx ends first.
func (k *HostKeeper) Await(ctx context.Context, version uint64) error {
	for s := k.state(); s.enforced < version; s = k.state() {
		if s.over {
			return errConcluded
		}
		if err := wait.Signal(ctx, s.changed); err != nil {
			return err
		}
	}
	return nil
}

// Refused returns the hosts that the program has been refused so far, the most recent one last.
func (k *HostKeeper) Refused() []task.RefusedHost {
	if filter := k.state().filter; filter != nil {
		return filter.RefusedHosts()
	}
	return nil
}

// started is told the container in which the program runs.
func (k *HostKeeper) started(c runtime.Container) {
	if filter, ok := c.(runtime.HostFilter); ok && k.listed {
		version, allowed := filter.Hosts() // an adopted container may have a newer list than its assignment
		k.Set(version, allowed, nil)
		k.update(func(s *hostState) { s.filter = filter })
	}
}

// keep keeps the list of the container up to date until end is called. That has to include
// the grace period of a stop, and the time in which the engine fails to end the program.
func (k *HostKeeper) keep(ctx context.Context, log *slog.Logger) (end func()) {
	if !k.listed {
		return func() {}
	}
	stop := inBackground(ctx, func(ctx context.Context) { k.follow(ctx, log) })
	return func() {
		stop()
		k.update(func(s *hostState) { s.over = true })
	}
}

// inBackground runs a function in a goroutine. stop cancels the function's context, and waits until it has returned.
func inBackground(ctx context.Context, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}
