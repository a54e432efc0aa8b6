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

// State is what a proxy hands on to the agent's next process. Agents of other releases read it too.
type State struct {
	Version uint64    `json:"version"`
	Allowed []string  `json:"allowed"`
	Refused []Refusal `json:"refused,omitempty"`
	// HeaderHosts are the hosts that get added headers, or nil if that is not known. The headers themselves are never stored.
	HeaderHosts []string `json:"header_hosts,omitzero"`
	// AddsHeaders says that the task has a task.Spec.Authority.
	AddsHeaders bool `json:"-"`
}

// Refusal is the stored form of a task.RefusedHost.
type Refusal struct {
	Host   string           `json:"host"`
	Reason task.HostRefusal `json:"reason"`
	LastAt time.Time        `json:"last_at"`
}

func (r Refusal) repeats(other Refusal) bool { return r.Host == other.Host && r.Reason == other.Reason }

// target is where a connection leads.
type target struct {
	name string // empty if the connection is to an address as such
	at   netip.AddrPort
}

func (t target) allowedBy(list hostlist.List) bool {
	return list.AllowsName(t.name, t.at.Port()) || list.AllowsAddress(t.at)
}

// String returns the entry that allows the target.
func (t target) String() string {
	switch {
	case t.name == "":
		return t.at.String()
	case hostlist.IsWebPort(t.at.Port()):
		return t.name
	}
	return t.name + ":" + strconv.Itoa(int(t.at.Port()))
}

// policy holds a task's list, the connections that the list has allowed, and the hosts that were refused or not reached.
// It is safe for concurrent use.
type policy struct {
	metrics *metrics.Metrics
	unsaved chan struct{} // one slot: there is a new refusal

	mu      sync.Mutex
	version uint64
	list    hostlist.List
	open    map[*upstream]bool
	refused []Refusal
	tries   map[*Refusal]bool // the lookups and dials in progress, each with the time at which it is overdue
}

func newPolicy(s State, m *metrics.Metrics) *policy {
	return &policy{metrics: m, unsaved: make(chan struct{}, 1), version: s.Version, list: hostlist.Stored(s.Allowed),
		open: map[*upstream]bool{}, tries: map[*Refusal]bool{}, refused: slices.Clone(s.Refused)}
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

// replace takes a newer list, and resets the connections that it forbids.
func (p *policy) replace(version uint64, list hostlist.List) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if version <= p.version {
		return
	}
	p.version, p.list = version, list
	for u := range p.open {
		if !u.target.allowedBy(list) {
			u.reset()
		}
	}
	p.refused = slices.DeleteFunc(p.refused, func(r Refusal) bool {
		e, err := hostlist.ParseEntry(r.Host)
		return (r.Reason == task.HostNotListed || r.Reason == task.HostUnnamed) && err == nil && (list.Covers(e) || e.IsName() && list.Resolves(r.Host))
	})
}

// admit registers a new connection, unless the list has stopped allowing it while it was being made.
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
		p.metrics.IncrCounterWithLabels([]string{"agent", "hosts_refused"}, 1, []metrics.Label{{Name: "reason", Value: string(reason)}})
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

// withRefusal appends a refusal. A full list loses its oldest outage if it has one, so that a crawler's dead links
// do not hide what the allowlist has refused.
func withRefusal(all []Refusal, r Refusal) []Refusal {
	if all = slices.DeleteFunc(all, r.repeats); len(all) >= task.MaxRefusedHosts {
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
