package container

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"ecs/agent/runtime/allowlist"
	"ecs/internal/task"
)

// hostFilter implements runtime.HostFilter. It connects a container to the proxy that enforces the task's allowlist. It
// does nothing unless the task's network mode is task.NetworkHosts.
type hostFilter struct {
	wanted bool
	// service creates the proxy. It is nil if this node gives tasks no network access.
	service *allowlist.Service
	procs   *processes
	life    *Lifetime

	owner   string
	initial allowlist.State
	// headers are the HTTP headers that the proxy adds to the task's requests, until SetHeaders gives it new ones. The
	// field is nil if the container was started before the agent restarted.
	headers *task.Headers
	sockets *allowlist.Sockets
	proxy   atomic.Pointer[allowlist.Proxy]
}

// openSockets opens the proxy's sockets in the container's network namespace. For a warm container, openSockets is
// called before the container has a task.
func (h *hostFilter) openSockets(ctx context.Context, open func(pid int) (*allowlist.Sockets, error)) error {
	if !h.wanted {
		return nil
	}
	if h.service == nil {
		return errors.New("this node offers no network to tasks")
	}
	pid := h.procs.mainPID(ctx)
	sockets, err := open(pid)
	if err != nil {
		return fmt.Errorf("connect the container to its allowlist: %w", err)
	}
	if !h.procs.contains(pid) {
		// The container has ended. Its PID may have been reused, so the sockets may be in another process's namespace.
		sockets.Close()
		return errors.New("the container has ended")
	}
	h.sockets = sockets
	h.life.Go(func() { <-h.life.Done(); sockets.Close() })
	return nil
}

// serve starts the proxy that enforces the task's allowlist. The proxy saves its state in the container's Record on
// disk, where a restarted agent finds it.
func (h *hostFilter) serve(dir Dir) {
	if !h.wanted {
		return
	}
	service, record := h.service, h.procs.record()
	// service is nil if the agent was restarted with network access for tasks turned off, while this container kept
	// running. Create a proxy anyway, because the task's allowlist is kept in the proxy. This proxy has no sockets and
	// carries no traffic.
	if service == nil {
		service = allowlist.NewService(allowlist.Config{})
	}
	proxy := service.Serve(h.sockets, h.owner, h.initial, func(s allowlist.State) error {
		record.Hosts = &s
		return dir.write(record)
	})
	h.proxy.Store(proxy)
	h.life.Go(func() { <-h.life.Done(); proxy.Close() })
}

// prepareHeaders sets up a new container so that its proxy can add headers to the task's requests. It passes the
// headers to the proxy. The proxy has to decrypt TLS to add them, so prepareHeaders also writes the certificate files
// that make the container's programs trust the proxy.
func (h *hostFilter) prepareHeaders(dir Dir) error {
	if !h.initial.AddsHeaders {
		return nil
	}
	if h.headers == nil {
		return errors.New("the leader has not sent the task's headers")
	}
	if err := h.SetHeaders(h.headers); err != nil {
		return err
	}
	return dir.writeTrustFiles(h.proxy.Load())
}

// restore makes the task's proxy resume with the state that it wrote to disk before the agent restarted. That state
// includes the allowlist, and the hosts to which the proxy has refused connections. restore copies it into h.initial,
// from which the new proxy starts. The argument is nil if the state has not changed since the task started.
func (h *hostFilter) restore(saved *allowlist.State) {
	if saved == nil {
		return
	}
	h.initial.Refused, h.initial.HeaderHosts = saved.Refused, saved.HeaderHosts
	if saved.Version >= h.initial.Version {
		h.initial.Version, h.initial.Allowed = saved.Version, saved.Allowed
	}
}

// reopenSockets opens the proxy's sockets again when a restarted agent takes over a running container. A failure is
// only logged, because giving up on the container would lose the task and its files.
func (h *hostFilter) reopenSockets(ctx context.Context, log *slog.Logger) {
	if err := h.openSockets(ctx, allowlist.Reopen); err != nil {
		log.Error("an adopted task reaches none of its hosts", "err", err)
	}
}

// drain lets the proxy deliver the program's last data, and then closes the proxy's connections. It is called when the
// program has ended.
func (h *hostFilter) drain() {
	if p := h.proxy.Load(); p != nil {
		p.Drain()
	}
}

// SetHosts implements runtime.HostFilter.
func (h *hostFilter) SetHosts(version uint64, allowed []string) error {
	if p := h.proxy.Load(); p != nil {
		return p.SetHosts(version, allowed)
	}
	return errors.New("the container has no allowlist")
}

// SetHeaders implements runtime.HostFilter.
func (h *hostFilter) SetHeaders(headers *task.Headers) error {
	if p := h.proxy.Load(); p != nil {
		return p.SetHeaders(headers)
	}
	return errors.New("the container has no allowlist")
}

// Hosts implements runtime.HostFilter.
func (h *hostFilter) Hosts() (version uint64, allowed []string) {
	if p := h.proxy.Load(); p != nil {
		return p.Hosts()
	}
	return 0, nil
}

// RefusedHosts implements runtime.HostFilter.
func (h *hostFilter) RefusedHosts() []task.RefusedHost {
	if p := h.proxy.Load(); p != nil {
		return p.RefusedHosts()
	}
	return nil
}
