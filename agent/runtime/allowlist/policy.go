package allowlist

import (
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/armon/go-metrics"

	"ecs/internal/hostlist"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// State is what a proxy stores for the agent's next process. That process may be of another release, so the format must
// stay compatible.
type State struct {
	Version uint64    `json:"version"`
	Allowed []string  `json:"allowed"`
	Refused []Refusal `json:"refused,omitempty"`
	// HeaderHosts are the hosts that get added headers. The field is nil if these hosts are unknown. The headers
	// themselves are never stored.
	HeaderHosts []string `json:"header_hosts,omitzero"`
	// AddsHeaders is true if the task can have added headers, which means that its spec has an Authority.
	AddsHeaders bool `json:"-"`
}

// Refusal is the stored form of a task.RefusedHost.
type Refusal struct {
	Host   string           `json:"host"`
	Reason task.HostRefusal `json:"reason"`
	LastAt time.Time        `json:"last_at"`
}

func (r Refusal) repeats(other Refusal) bool { return r.Host == other.Host && r.Reason == other.Reason }

// target is the destination of a connection.
type target struct {
	name string // name is empty if the connection is to a bare address.
	at   netip.AddrPort
}

func (t target) allowedBy(list hostlist.List) bool {
	return list.AllowsName(t.name, t.at.Port()) || list.AllowsAddress(t.at)
}

// String returns the allowlist entry that would allow the target.
func (t target) String() string {
	switch {
	case t.name == "":
		return t.at.String()
	case hostlist.IsWebPort(t.at.Port()):
		return t.name
	}
	return t.name + ":" + strconv.Itoa(int(t.at.Port()))
}

// policy holds a task's allowlist, the task's open connections, and the hosts that were refused or not reached. It is
// safe for concurrent use.
type policy struct {
	metrics *metrics.Metrics
	// unsaved signals that a new refusal has to be saved. It buffers one signal, so that the sender never waits.
	unsaved chan struct{}

	mu      sync.Mutex
	version uint64
	list    hostlist.List
	open    map[*upstream]bool
	refused []Refusal
	// tries holds the lookups and dials in progress. The LastAt of each key is the time at which it becomes overdue.
	tries map[*Refusal]bool
}

func newPolicy(s State, m *metrics.Metrics) *policy {
	return &policy{
		metrics: m,
		unsaved: make(chan struct{}, 1),
		version: s.Version,
		list:    hostlist.Stored(s.Allowed),
		open:    map[*upstream]bool{},
		tries:   map[*Refusal]bool{},
		refused: slices.Clone(s.Refused),
	}
}

func (p *policy) current() hostlist.List {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.list
}

func (p *policy) state() State {
	p.mu.Lock()
	defer p.mu.Unlock()
	return State{Version: p.version, Allowed: p.list.Strings(), Refused: slices.Clone(p.refused)}
}

// replace installs an allowlist if its version is newer, and resets the connections that the new allowlist forbids.
func (p *policy) replace(version uint64, list hostlist.List) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if version <= p.version {
		return
	}
	p.version = version
	p.list = list
	for u := range p.open {
		if !u.target.allowedBy(list) {
			u.reset()
		}
	}
	p.refused = slices.DeleteFunc(p.refused, func(r Refusal) bool {
		e, err := hostlist.ParseEntry(r.Host)
		refusedByList := r.Reason == task.HostNotListed || r.Reason == task.HostUnnamed
		if !refusedByList || err != nil {
			return false
		}
		return list.Covers(e) || e.IsName() && list.Resolves(r.Host)
	})
}

// admit registers a new connection and returns true. It returns false if the allowlist has changed during the dial and
// no longer allows the connection.
func (p *policy) admit(u *upstream) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if u.target.allowedBy(p.list) {
		p.open[u] = true
	}
	return p.open[u]
}

func (p *policy) forget(u *upstream) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.open, u)
}

// refuse records a refusal, and returns it as an error.
func (p *policy) refuse(host string, reason task.HostRefusal) error {
	if p.metrics != nil {
		labels := []metrics.Label{{Name: "reason", Value: string(reason)}}
		p.metrics.IncrCounterWithLabels([]string{"agent", "hosts_refused"}, 1, labels)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	r := Refusal{host, reason, time.Now().UTC()}
	if !slices.ContainsFunc(p.refused, r.repeats) {
		wait.Notify(p.unsaved)
	}
	p.refused = withRefusal(p.refused, r)
	return refusedError{host, reason}
}

// withRefusal appends r to all, and removes an earlier entry with the same host and reason. If all is full, its oldest
// outage is dropped, or its oldest entry if it has no outage. Outages go first so that a crawler's dead links do not
// hide the hosts that the allowlist has refused.
func withRefusal(all []Refusal, r Refusal) []Refusal {
	all = slices.DeleteFunc(all, r.repeats)
	if len(all) >= task.MaxRefusedHosts {
		oldest := max(0, slices.IndexFunc(all, Refusal.isOutage))
		all = slices.Delete(all, oldest, oldest+1)
	}
	return append(all, r)
}

// refusedError is a refusal that has been recorded. Its text is for the task's program.
type refusedError struct {
	host   string
	reason task.HostRefusal
}

func (e refusedError) Error() string {
	switch e.reason {
	case task.HostDenied:
		return e.host + " leads to an address that this node lets no task reach"
	case task.HostTooManyConnections:
		return "the task has too many connections and requests at once"
	}
	return e.host + " is not on the task's allowlist; --allow-host " + e.host + " would allow it"
}
