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

// State is the data that a proxy saves so that the agent can resume after a restart. The restarted agent may be a
// different release, so the JSON format must stay compatible.
type State struct {
	Version uint64    `json:"version"`
	Allowed []string  `json:"allowed"`
	Refused []Refusal `json:"refused,omitempty"`
	// HeaderHosts lists the hosts for which the proxy adds headers to the task's requests. It is nil until the leader
	// has first sent the headers. The headers themselves are never stored, because they contain secrets.
	HeaderHosts []string `json:"header_hosts,omitzero"`
	// AddsHeaders is true if the proxy may decrypt the task's HTTPS requests to add secret headers. That is the case if
	// the task has its own certificate authority (task.Spec.Authority).
	AddsHeaders bool `json:"-"`
}

// Refusal records that a host was refused or could not be reached. It is the stored form of a task.RefusedHost.
type Refusal struct {
	Host   string           `json:"host"`
	Reason task.HostRefusal `json:"reason"`
	LastAt time.Time        `json:"last_at"`
}

func (r Refusal) repeats(other Refusal) bool { return r.Host == other.Host && r.Reason == other.Reason }

// target is the destination of a connection.
type target struct {
	// name is the host name. It is empty if the destination is known only by its IP address.
	name string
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
	// unsaved tells Proxy.saveRefusals that p.refused has a new entry. The channel has a buffer, so the sender never
	// waits.
	unsaved chan struct{}

	mu      sync.Mutex
	version uint64
	list    hostlist.List
	open    map[*upstream]bool
	refused []Refusal
	// pending has one Refusal for each DNS lookup or dial in progress, so that the host can be reported as unreachable
	// if the lookup or dial hangs. The entry's LastAt is set to 500 ms (overdueAfter) after the start. The entry is not
	// reported before that time.
	pending map[*Refusal]bool
}

func newPolicy(s State, m *metrics.Metrics) *policy {
	return &policy{
		metrics: m,
		unsaved: make(chan struct{}, 1),
		version: s.Version,
		list:    hostlist.Stored(s.Allowed),
		open:    map[*upstream]bool{},
		pending: map[*Refusal]bool{},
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

// replace installs a new allowlist, unless the current allowlist has the same or a higher version. It resets the open
// connections that the new allowlist forbids.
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

// admit adds a newly dialed connection to the task's open connections, and reports whether it has done so. It returns
// false if the allowlist has changed during the dial and now forbids the connection.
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

// refuse adds host to the task's refused hosts, and returns an error for the task's program. It is also used for an
// allowed host that could not be reached.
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

// withRefusal appends r to the list, and removes any earlier entry with the same host and reason.
//
// If the list is full, withRefusal drops the oldest entry for an allowed but unreachable host, or else the oldest entry
// of any kind. This way, a web crawler's many dead hosts do not push out the hosts that the allowlist refused.
func withRefusal(all []Refusal, r Refusal) []Refusal {
	all = slices.DeleteFunc(all, r.repeats)
	if len(all) >= task.MaxRefusedHosts {
		oldest := max(0, slices.IndexFunc(all, Refusal.isOutage))
		all = slices.Delete(all, oldest, oldest+1)
	}
	return append(all, r)
}

// refusedError is the error for a refused connection or request. Its text is shown to the task's program. Only
// policy.refuse creates this error, and that method has already added the host to the task's list of refused hosts.
type refusedError struct {
	host   string
	reason task.HostRefusal
}

func (e refusedError) Error() string {
	switch e.reason {
	case task.HostDenied:
		return e.host + " leads to an address that this node lets no task reach"
	case task.HostLocal:
		return e.host + " leads to the task's own machine or a link-local address, which tasks never reach"
	case task.HostTooManyConnections:
		return "the task has too many connections and requests at once"
	}
	return e.host + " is not on the task's allowlist; --allow-host " + e.host + " would allow it"
}
