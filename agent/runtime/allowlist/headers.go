package allowlist

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"ecs/agent/runtime/allowlist/authority"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// headersTimeout is how long a connection waits for the leader to send the headers after a restart of the agent. The
// timeout is longer than a leader election.
const headersTimeout = 15 * time.Second

// headerTable holds the headers that are added to one task's requests. It is safe for concurrent use.
type headerTable struct {
	arrived chan struct{} // arrived is closed when the first headers arrive.

	mu        sync.Mutex
	headers   *task.Headers        // headers is nil until the leader has sent the headers.
	authority *authority.Authority // authority is nil until the leader has sent the authority's key.
	// awaited holds the hosts that had headers in the agent's previous process. If awaited is nil, those hosts are
	// unknown, and any host may get headers.
	awaited map[string]bool
	// passthrough holds the server name of each TLS connection that is not intercepted.
	passthrough map[*side]string
}

// newHeaderTable returns a table that expects headers for the given hosts. If hosts is nil, the table expects headers
// for any host.
func newHeaderTable(hosts []string) *headerTable {
	t := &headerTable{arrived: make(chan struct{}), passthrough: map[*side]string{}}
	if hosts != nil {
		t.awaited = map[string]bool{}
	}
	for _, host := range hosts {
		t.awaited[host] = true
	}
	return t
}

// replace installs new headers. It resets each connection that leads to a host with headers but is not intercepted,
// because the requests on such a connection would silently lack the headers.
func (t *headerTable) replace(h *task.Headers) (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case h.Key == nil && t.headers != nil && bytes.Equal(h.Sum, t.headers.Sum):
		return nil // The leader withholds the values, but the sum shows that the current values are still right.
	case h.Key != nil && t.authority == nil:
		t.authority, err = authority.New(h.Key)
		if err != nil {
			return err
		}
	}
	if t.headers == nil {
		close(t.arrived)
	}
	t.headers = h
	for inner, name := range t.passthrough {
		if t.hasLocked(name) {
			inner.Close()
		}
	}
	return nil
}

// hasLocked reports whether a name has headers. Before the headers have arrived, it reports whether they are expected.
func (t *headerTable) hasLocked(name string) (has bool) {
	if t.headers != nil {
		_, has = task.MatchHost(t.headers.ByHost, name)
		return has
	}
	_, has = task.MatchHost(t.awaited, name)
	return has || t.awaited == nil
}

// hosts returns the hosts that have headers, in the form that newHeaderTable takes. The result is nil only if the hosts
// are unknown.
func (t *headerTable) hosts() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.headers != nil:
		return slices.AppendSeq([]string{}, maps.Keys(t.headers.ByHost))
	case t.awaited != nil:
		return slices.AppendSeq([]string{}, maps.Keys(t.awaited))
	}
	return nil
}

// shouldIntercept reports whether a TLS connection to a name must be intercepted. If the name may get headers, it first
// waits for the headers to arrive. It records a connection that is not intercepted, so the caller must call forget when
// the connection has ended.
func (t *headerTable) shouldIntercept(ctx context.Context, name string, inner *side) bool {
	t.mu.Lock()
	needed := t.hasLocked(name)
	t.mu.Unlock()
	if needed {
		// If the headers do not arrive in time, the authority is missing too, and intercept refuses the connection.
		_ = wait.Either(ctx, headersTimeout, t.arrived, nil)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	needed = t.hasLocked(name)
	if !needed {
		t.passthrough[inner] = name
	}
	return needed
}

func (t *headerTable) forget(inner *side) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.passthrough, inner)
}

// of returns the current headers for a name, and the task's authority. The caller must not change the headers. The
// authority is nil until the leader has sent its key.
func (t *headerTable) of(name string) (h task.HostHeaders, _ *authority.Authority) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.headers != nil {
		h, _ = task.MatchHost(t.headers.ByHost, name)
	}
	return h, t.authority
}
