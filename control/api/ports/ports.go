// Package ports serves the HTTP addresses of tasks' ports, PORT-TASK.DOMAIN, and makes the links that open them.
//
// The server in a task and its pages are hostile. They get no credential of ECS (headers.go), cannot use the cookie that a
// browser has for another task (browser.go), and have limits apart from those of their key (traffic.go).
package ports

import (
	"context"
	"errors"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"ecs/control/api/porttoken"
	"ecs/control/api/route"
	"ecs/control/cluster/settings"
	"ecs/control/sandbox/tunnel"
	"ecs/control/view"
	"ecs/internal/access"
	"ecs/internal/portdomain"
	"ecs/internal/task"
	"ecs/proto/api"
)

// action is the name of all these requests in metrics and audit records.
const action = "port"

// Proxy serves the addresses.
type Proxy struct {
	*route.Env
	Gate    *route.Gate
	Tokens  porttoken.Signer
	Traffic *Traffic
}

// Protocol returns the protocol of the addresses. It must come before all others, because it owns every path of its hosts.
func (p *Proxy) Protocol() route.Protocol {
	return route.Protocol{Owns: owns, Identify: p.identify, Count: p.Traffic.count, Refuse: p.refuse,
		Unknown: route.Route{Name: action, Role: access.Run, Handle: p.serve, Query: route.AnyQuery, Audit: route.AuditNever,
			Body: route.BodyLimit{Bytes: math.MaxInt64, Drained: true}}}
}

// NameTarget copies the task and the port in a request's host name to the headers in which E2B's clients send them. The
// protocols then find the target of a request in one place.
func NameTarget(r *http.Request, domain portdomain.Domain) {
	if id, port, ok := domain.Split(r.Host); ok {
		r.Header.Set(porttoken.HeaderTask, id)
		r.Header.Set(porttoken.HeaderPort, strconv.Itoa(int(port)))
	}
}

// owns also takes the links that arrive with another host name, so that their tokens stay out of the log.
func owns(r *http.Request) bool {
	_, ok := targetOf(r)
	return ok || strings.HasPrefix(r.URL.Path, linkPrefix)
}

func targetOf(r *http.Request) (target porttoken.Scope, ok bool) {
	if target.Task = r.Header.Get(porttoken.HeaderTask); target.Task == "" {
		return target, false
	}
	target.Port, ok = portdomain.ParsePort(r.Header.Get(porttoken.HeaderPort))
	return target, ok && !portdomain.Reserved(int(target.Port))
}

// isPublic reports whether a port needs no link now. An admin can withdraw the permission while the task runs.
func isPublic(t *task.Task, port uint16, cluster settings.Ports) bool {
	return cluster.AllowPublic && (slices.Contains(t.Spec.PublicPorts, int(port)) || slices.Contains(t.Spec.PublicPorts, api.AllPorts))
}

// usesTLS reports whether browsers reach the addresses by HTTPS. On a real domain they must, because they
// otherwise neither say which page has caused a request, nor protect a cookie from the pages of other tasks.
func usesTLS(r *route.Request, domain portdomain.Domain) bool { return r.Secure || !domain.IsLocal() }

func scheme(tls bool) string {
	if tls {
		return "https"
	}
	return "http"
}

func (p *Proxy) serve(w http.ResponseWriter, r *route.Request) error {
	v := visitOf(r)
	if answered, err := (browser{w, r, v}).guard(p.Now()); answered || err != nil {
		return err
	}
	r.Relayed = true
	r.RemoveDeadline()
	t, err := p.State.FindOwnTask(r, v.Task)
	if err != nil {
		return err
	}
	r.Task, v.resumes = t.ID, t.Spec.AutoResume
	ctx, release := p.whilePermitted(r.Context(), v, t)
	defer release()
	err = p.pass(tunnel.AsVisitor(ctx), w, r, t)
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, &task.Error{Code: task.Code(api.CodeUnauthorized)}) {
		return cause
	}
	if problem, ok := errors.AsType[*api.Problem](err); ok && problem.Code == api.CodePortClosed {
		if why := p.Sandboxes.Launcher.WhyNoServer(ctx, t.ID); why != "" {
			problem.Detail += ". " + why
		} else if t.OutlivedContainer() {
			problem.Detail += ". Servers that ran before the sandbox's last pause or move have to be started again"
		}
	}
	return err
}

// pass waits until a request may reach its task, and relays it.
func (p *Proxy) pass(ctx context.Context, w http.ResponseWriter, r *route.Request, t *task.Task) error {
	v := visitOf(r)
	if v.isRevoked(t) { // identify may have had an older state
		return route.Refusal(api.CodeUnauthorized, v.revoked())
	}
	// A connection waits for the start command too, but for less time, and would hold a turn meanwhile. A server may listen
	// although the command has failed.
	if _, err := p.Sandboxes.Dialer.AwaitReady(ctx, t); err != nil {
		return tunnel.Problem(err)
	}
	leave, err := p.Traffic.awaitTurn(ctx, r)
	if err != nil {
		return err
	}
	defer leave()
	filter := headerFilter{visit: v, request: r, isKey: p.isKey, host: t.Spec.PortHost}
	return relay(ctx, w, r, p.Sandboxes.Ports.To(t, v.Port), filter)
}

// isKey reports whether a name is that of an API key. An expired one counts, because an admin may extend it.
func (p *Proxy) isKey(name string) bool {
	_, _, valid := p.Tokens.Keys.Holder(name)
	return valid || p.State.Snapshot().Key(name) != nil
}

// whilePermitted returns a context that ends when the token of a visit expires or is revoked. Its cause is then the refusal.
func (p *Proxy) whilePermitted(ctx context.Context, v *visit, t *task.Task) (_ context.Context, release func()) {
	if v.permission == byPublicPort {
		return ctx, func() {}
	}
	how := view.Wait{ThroughShutdown: true}
	if !v.until.IsZero() {
		how.Until = time.Now().Add(v.until.Sub(p.Now()))
	}
	ctx, end := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		var revoked bool
		err := p.State.Await(ctx, how, func() (<-chan struct{}, bool) {
			now, changed := p.State.Snapshot().WatchTask(t.ID)
			revoked = v.isRevoked(now)
			return changed, revoked
		})
		if revoked {
			end(route.Refusal(api.CodeUnauthorized, v.revoked()))
		} else if errors.Is(err, view.ErrTimeUp) {
			end(route.Refusal(api.CodeUnauthorized, v.expired()))
		}
	})
	return ctx, func() { end(nil); watching.Wait() }
}
