package fake

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/hostlist"
	"ecs/internal/task"
)

// hostFilter is the list of hosts of a container. It knows only names, on the port of HTTPS.
type hostFilter struct {
	mu      sync.Mutex
	version uint64
	kept    bool // the list comes from SetHosts, so it outlasts the agent
	list    hostlist.List
	refused []task.RefusedHost
}

// open begins the filter of a new or an adopted container.
func (f *hostFilter) open(s *task.Spec) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.kept {
		f.version, f.list = s.HostsVersion, hostlist.Stored(s.AllowHosts)
	}
}

func (f *hostFilter) set(version uint64, allowed []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if version >= f.version {
		f.version, f.list, f.kept = version, hostlist.Stored(allowed), true
		f.refused = slices.DeleteFunc(f.refused, func(r task.RefusedHost) bool { return f.list.AllowsName(r.Host, hostlist.PortHTTPS) })
	}
}

func (f *hostFilter) reach(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.list.AllowsName(name, hostlist.PortHTTPS) {
		return true
	}
	f.refused = slices.DeleteFunc(f.refused, func(r task.RefusedHost) bool { return r.Host == name })
	f.refused = append(f.refused, task.RefusedHost{Host: name, Reason: task.HostNotListed, LastAt: time.Now()})
	f.refused = f.refused[max(0, len(f.refused)-task.MaxRefusedHosts):]
	return false
}

// SetHosts implements runtime.HostFilter. It fails while the engine is down.
func (h *handle) SetHosts(version uint64, allowed []string) error {
	e := h.view.e
	e.mu.Lock()
	defer e.mu.Unlock()
	if h.dead() {
		return errCrashed
	}
	if e.mu.down == nil {
		h.hosts.set(version, allowed)
	}
	return e.mu.down
}

// SetHeaders implements runtime.HostFilter. The programs of the fake make no requests.
func (h *handle) SetHeaders(*task.Headers) error { return nil }

// Hosts implements runtime.HostFilter.
func (h *handle) Hosts() (version uint64, allowed []string) {
	h.hosts.mu.Lock()
	defer h.hosts.mu.Unlock()
	return h.hosts.version, h.hosts.list.Strings()
}

// RefusedHosts implements runtime.HostFilter.
func (h *handle) RefusedHosts() []task.RefusedHost {
	h.hosts.mu.Lock()
	defer h.hosts.mu.Unlock()
	return slices.Clone(h.hosts.refused)
}

// Reach tries a name as the program of an attempt would, and reports whether its list of hosts allows that.
func (e *Engine) Reach(id task.AttemptID, name string) bool {
	c := e.find(id)
	return c != nil && c.hosts.reach(name)
}

func reach(_ context.Context, to stdio, names []string) (*runtime.Exit, error) {
	for _, name := range names {
		if to.hosts.reach(name) {
			fmt.Fprintln(to.Stdout, name)
		}
	}
	return nil, nil
}
