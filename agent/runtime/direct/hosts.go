package direct

import (
	"errors"
	"sync/atomic"

	"github.com/docker/docker/api/types/system"

	"ecs/agent/runtime"
	"ecs/agent/runtime/allowlist"
	"ecs/agent/runtime/allowlist/authority"
	"ecs/agent/runtime/container"
	"ecs/agent/runtime/docker"
	"ecs/agent/runtime/egress"
)

// allowlists implements the network mode task.NetworkHosts on this node. In that mode, a task can reach only the hosts
// on its allowlist.
type allowlists struct {
	// service enforces the allowlists. It is nil if tasks on this node can't have a network.
	service  *allowlist.Service
	hasRoots bool
	works    atomic.Bool // works is true once a probe has shown that the kernel supports allowlists.
}

func newAllowlists(cfg Config) *allowlists {
	if !cfg.Egress {
		return &allowlists{}
	}
	guard := &egress.Guard{Policy: cfg.Reach}
	roots := authority.LoadRoots(cfg.HostsCA)
	return &allowlists{hasRoots: roots != nil,
		service: allowlist.NewService(allowlist.Config{Resolver: allowlist.NewResolver(cfg.HostsDNS),
			Hostname: container.Hostname, Refusal: guard.Refusal, Roots: roots, Metrics: cfg.Metrics})}
}

// describe sets e.Hosts to whether this node can limit a task's network access to an allowlist of hosts. If the node
// can't, e.HostsWhy gets the reason. The caller must set e.GVisor first, because the result depends on it.
func (h *allowlists) describe(engine system.Info, e *runtime.Engine) {
	var err error
	switch {
	case h.service == nil:
		err = errors.New("tasks on this node can't have a network: egress is off")
	case e.GVisor && !docker.GVisorUsesKernelNetwork(engine):
		err = errors.New("the agent can't receive connections from gVisor's own network stack: install runsc with --network=host")
	case !h.works.Load():
		err = allowlist.Probe()
		h.works.Store(err == nil)
	}
	if e.Hosts = err == nil; !e.Hosts {
		e.HostsWhy = runtime.Reason(err.Error())
	}
	e.Headers = e.Hosts && h.hasRoots
}
