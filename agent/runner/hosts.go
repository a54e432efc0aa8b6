package runner

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

var errConcluded = errors.New("the attempt has ended")

// hostKeeper brings the newest list of hosts to the container of an attempt. Its methods are safe for concurrent use.
type hostKeeper struct {
	mu struct {
		sync.Mutex
		hostState
	}
}

type hostState struct {
	allowed  []string
	version  uint64        // of allowed
	given    bool          // a container has been given a list
	enforced uint64        // the attempt can use no list with a lower version
	over     bool          // the attempt has ended
	changed  chan struct{} // closed at the next update
}

func newHostKeeper(s *task.Spec) *hostKeeper {
	k := new(hostKeeper)
	k.mu.hostState = hostState{allowed: s.AllowHosts, version: s.HostsVersion, enforced: s.HostsVersion, changed: make(chan struct{})}
	return k
}

func (k *hostKeeper) state() hostState {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.hostState
}

func (k *hostKeeper) update(change func(*hostState)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change(&k.mu.hostState)
	close(k.mu.changed)
	k.mu.changed = make(chan struct{})
}

// give puts the newest list into the spec of a container. Later lists hold only when follow has passed them on.
func (k *hostKeeper) give(spec *task.Spec) {
	k.update(func(s *hostState) { spec.AllowHosts, spec.HostsVersion, s.given = s.allowed, s.version, true })
}

// follow passes each new list to a started container, until ctx ends.
func (k *hostKeeper) follow(ctx context.Context, filter runtime.HostFilter, log *slog.Logger) {
	for pauses := retryPauses(); ctx.Err() == nil; {
		newest := k.state()
		if newest.enforced == newest.version {
			_ = wait.Signal(ctx, newest.changed)
			continue
		}
		if err := filter.SetHosts(newest.version, newest.allowed); err != nil {
			log.Warn("could not change the list of hosts, retrying", "err", err)
			_ = wait.Either(ctx, pauses.Next(), newest.changed, nil)
			continue
		}
		pauses = retryPauses()
		k.update(func(s *hostState) { s.enforced = newest.version })
		log.Info("list of hosts changed", "entries", len(newest.allowed))
	}
}

// SetHosts replaces the attempt's list of hosts, unless that has a higher version. It does not block.
func (r *Runner) SetHosts(version uint64, allowed []string) {
	r.hosts.update(func(s *hostState) {
		if version > s.version {
			s.version, s.allowed = version, allowed
		}
		if !s.given {
			s.enforced = s.version
		}
	})
}

// AwaitHosts waits until the attempt can use no list that is older than version. It fails if the attempt or ctx ends first.
func (r *Runner) AwaitHosts(ctx context.Context, version uint64) error {
	for s := r.hosts.state(); s.enforced < version; s = r.hosts.state() {
		if s.over {
			return errConcluded
		}
		if err := wait.Signal(ctx, s.changed); err != nil {
			return err
		}
	}
	return nil
}

// RefusedHosts returns the hosts that the program has been refused so far, the most recent one last.
func (r *Runner) RefusedHosts() []task.RefusedHost {
	if filter := r.hostFilter(); filter != nil {
		return filter.RefusedHosts()
	}
	return nil
}

// hostFilter returns nil unless the program has been started with a list of hosts.
func (r *Runner) hostFilter() runtime.HostFilter {
	if r.assigned.Spec.Network != task.NetworkHosts {
		return nil
	}
	filter, _ := r.Container().(runtime.HostFilter)
	return filter
}

// followHosts keeps the list of the container up to date from its start until end is called. That includes
// the grace period of a stop, and the time in which the engine fails to end the program.
func (r *Runner) followHosts() (end func()) {
	if r.assigned.Spec.Network != task.NetworkHosts {
		return func() {}
	}
	ctx, cancel := context.WithCancel(r.life.agent)
	var following sync.WaitGroup
	following.Go(func() {
		if wait.Signal(ctx, r.settled) == nil && r.hostFilter() != nil {
			r.hosts.follow(ctx, r.hostFilter(), r.log)
		}
	})
	return func() {
		cancel()
		following.Wait()
		r.hosts.update(func(s *hostState) { s.over = true })
	}
}
