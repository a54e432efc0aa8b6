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

// headersWithin is how long a connection waits for the leader to send the headers after a restart of the agent. It outlasts an election.
const headersWithin = 15 * time.Second

// headerTable holds the headers that are added to one task's requests. It is safe for concurrent use.
type headerTable struct {
	arrived chan struct{} // closed when there are headers

	mu        sync.Mutex
	headers   *task.Headers        // nil until the leader has sent them
	authority *authority.Authority // nil until the leader has sent its key
	// awaited has the hosts that had headers in the agent's earlier process. If it is nil, any host may have some.
	awaited map[string]bool
	// passing has the server names of the connections whose TLS is not opened.
	passing map[*side]string
}

// newHeaderTable returns a table that waits for the headers of some hosts, or of all hosts if hosts is nil.
func newHeaderTable(hosts []string) *headerTable {
	t := &headerTable{arrived: make(chan struct{}), passing: map[*side]string{}}
	if hosts != nil {
		t.awaited = map[string]bool{}
	}
	for _, host := range hosts {
		t.awaited[host] = true
	}
	return t
}

// replace takes new headers. It resets the connections to their hosts whose TLS is not opened, because those requests would silently lack the headers.
func (t *headerTable) replace(h *task.Headers) (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case h.Key == nil && t.headers != nil && bytes.Equal(h.Sum, t.headers.Sum):
		return nil // the leader withholds the values, but they have not changed
	case h.Key != nil && t.authority == nil:
		if t.authority, err = authority.New(h.Key); err != nil {
			return err
		}
	}
	if t.headers == nil {
		close(t.arrived)
	}
	t.headers = h
	for inner, name := range t.passing {
		if t.hasLocked(name) {
			inner.Close()
		}
	}
	return nil
}

// hasLocked reports whether a name has headers, or may get some when they arrive.
func (t *headerTable) hasLocked(name string) (has bool) {
	if t.headers != nil {
		_, has = task.MatchHost(t.headers.ByHost, name)
		return has
	}
	_, has = task.MatchHost(t.awaited, name)
	return has || t.awaited == nil
}

// hosts returns the hosts that have headers, as newHeaderTable takes them.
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

// claim reports whether a connection to a name must be opened, after waiting for headers that it may need. The caller must call
// forget when the connection has ended.
func (t *headerTable) claim(ctx context.Context, name string, inner *side) bool {
	t.mu.Lock()
	needed := t.hasLocked(name)
	t.mu.Unlock()
	if needed {
		_ = wait.Either(ctx, headersWithin, t.arrived, nil) // without headers, there is no authority either
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if needed = t.hasLocked(name); !needed {
		t.passing[inner] = name
	}
	return needed
}

func (t *headerTable) forget(inner *side) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.passing, inner)
}

// of returns the present headers of a name, which the caller must not change, and the task's authority or nil.
func (t *headerTable) of(name string) (h task.HostHeaders, _ *authority.Authority) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.headers != nil {
		h, _ = task.MatchHost(t.headers.ByHost, name)
	}
	return h, t.authority
}
