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

// headersTimeout is how long a program's connection waits for the task's secret headers after a restart of the agent.
// The headers are kept only in memory, so the leader has to send them again. The timeout is longer than a leader
// election.
const headersTimeout = 15 * time.Second

// headerTable holds the secret headers that the agent adds to one task's HTTPS requests. It is safe for concurrent use.
type headerTable struct {
	arrived chan struct{} // arrived is closed when the leader has sent the headers for the first time.

	mu        sync.Mutex
	headers   *task.Headers        // headers is nil until the leader has sent the headers.
	authority *authority.Authority // authority is the task's CA. It is nil until the leader has sent the CA's key.
	// expectedHosts holds the hosts whose requests got secret headers before the agent restarted. Connections to these
	// hosts wait until the leader sends the headers again. If expectedHosts is nil, the hosts are unknown, and
	// connections to all hosts wait.
	expectedHosts map[string]bool
	// passthrough holds the open TLS connections that the agent forwards without decrypting them. Each value is the
	// connection's TLS server name.
	passthrough map[*side]string
}

// newHeaderTable returns an empty table for the secret headers that the agent adds to a task's HTTPS requests. Until
// the leader has sent these headers, the task's connections to the given hosts wait. If hosts is nil, its connections
// to all hosts wait.
func newHeaderTable(hosts []string) *headerTable {
	t := &headerTable{arrived: make(chan struct{}), passthrough: map[*side]string{}}
	if hosts != nil {
		t.expectedHosts = map[string]bool{}
	}
	for _, host := range hosts {
		t.expectedHosts[host] = true
	}
	return t
}

// replace installs a new set of secret headers. A host may now need headers although the program already has a TLS
// connection to it that the agent does not decrypt. The agent cannot add headers to the requests on that connection, so
// replace resets it. Otherwise the requests would silently go out without the headers.
func (t *headerTable) replace(h *task.Headers) (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case h.Key == nil && t.headers != nil && bytes.Equal(h.Sum, t.headers.Sum):
		// The leader has withheld the header values and sent only their hash, as it does after the cluster is restored
		// from a backup. The hash matches the values in the table, so the table keeps them.
		return nil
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
	for programConn, name := range t.passthrough {
		if t.needsHeadersLocked(name) {
			programConn.Close()
		}
	}
	return nil
}

// needsHeadersLocked reports whether requests to the named host get headers. Until the leader has sent the headers, it
// reports whether headers are expected for the host. The caller must hold t.mu.
func (t *headerTable) needsHeadersLocked(name string) (has bool) {
	if t.headers != nil {
		_, has = task.MatchHost(t.headers.ByHost, name)
		return has
	}
	_, has = task.MatchHost(t.expectedHosts, name)
	return has || t.expectedHosts == nil
}

// hosts returns the hosts whose requests get secret headers, or nil if these hosts are unknown. The agent saves the
// list on disk, and passes it to newHeaderTable after a restart.
func (t *headerTable) hosts() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.headers != nil:
		return slices.AppendSeq([]string{}, maps.Keys(t.headers.ByHost))
	case t.expectedHosts != nil:
		return slices.AppendSeq([]string{}, maps.Keys(t.expectedHosts))
	}
	return nil
}

// shouldIntercept reports whether the agent must decrypt a TLS connection to the named host in order to add headers. If
// headers are expected for the host, it first waits for the leader to send them. If it returns false, it has added the
// connection to t.passthrough, and the caller must call forget when the connection has ended.
func (t *headerTable) shouldIntercept(ctx context.Context, name string, programConn *side) bool {
	t.mu.Lock()
	needed := t.needsHeadersLocked(name)
	t.mu.Unlock()
	if needed {
		// The error is ignored. After a timeout, the headers are still missing, and so is the task's CA key, which
		// arrives with them. This function then returns true, and connection.intercept refuses the connection because
		// it has no CA key.
		_ = wait.Either(ctx, headersTimeout, t.arrived, nil)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	needed = t.needsHeadersLocked(name)
	if !needed {
		t.passthrough[programConn] = name
	}
	return needed
}

func (t *headerTable) forget(programConn *side) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.passthrough, programConn)
}

// of returns the current headers for the named host, and the task's certificate authority. The caller must not change
// the headers. The authority is nil until the leader has sent the authority's key.
func (t *headerTable) of(name string) (h task.HostHeaders, _ *authority.Authority) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.headers != nil {
		h, _ = task.MatchHost(t.headers.ByHost, name)
	}
	return h, t.authority
}
