package api

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"ecs/control/api/connection"
	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/control/limit"
	"ecs/internal/access"
)

const (
	// maxUnread is how many bytes of unread bodies this node holds for one owner, if no other owner needs that memory.
	maxUnread = 256 << 20
	// maxLargeBodies is how much memory the requests of one owner may take for large bodies; see route.BodyLimit.Large.
	maxLargeBodies = 256 << 20
	// freeBody is the size up to which a body does not count against maxUnread, and so is
	// never refused for lack of memory.
	freeBody = 32 << 10

	// When a request is not admitted, the node reads and discards up to maxDiscarded bytes of its body. Anybody can send a
	// body that never ends, so the node waits for at most maxDiscards such bodies at a time, and for at most
	// maxDiscardsPerAddress from one address.
	maxDiscarded          = 256 << 10
	maxDiscards           = 64
	maxDiscardsPerAddress = 4
)

// admitter counts each request against the limits of its key or address.
type admitter struct {
	gate     *route.Gate
	callers  *limit.Callers
	unread   *limit.Budget
	large    *limit.Budget
	draining *limit.Limiter // by address, and for all of them together
}

func newAdmitter(gate *route.Gate) *admitter {
	return &admitter{gate: gate, callers: gate.Callers, draining: limit.New(limit.MaxCallers),
		unread: limit.NewBudget(maxUnread), large: limit.NewBudget(maxLargeBodies)}
}

// admit finds out who the caller is, and counts the request. Unless there is an error, call end when the request is done.
func (a *admitter) admit(r *route.Request, p *route.Protocol) (end func(), err error) {
	r.BodyMemory = a.large
	behind := a.gate.RefuseWhileBehind()
	caller, err := p.Identify(r) // runs in any case, because it also removes tokens from the path that is logged
	if behind != nil && r.Route.Role != route.Anybody {
		return nil, behind
	}
	if r.Caller = caller; err != nil {
		return nil, err
	}
	if r.Caller.Key == "" {
		return a.callers.Anonymous(r.Address(), time.Now())
	}
	account, done, err := a.count(r, p)
	if err != nil {
		return nil, err
	}
	release, err := reserveUnread(a.unread, r, account)
	if err != nil {
		done()
		return nil, err
	}
	// This comes last, because a request over the limits of its key must not keep a connection open.
	connection.MarkAuthenticated(r.Request, account)
	return func() { release(); done() }, nil
}

func (a *admitter) count(r *route.Request, p *route.Protocol) (account string, end func(), err error) {
	if p.Count != nil {
		return p.Count(r)
	}
	end, err = a.callers.Key(r.Caller, r.Route.Frees, time.Now())
	return r.Caller.Owner, end, err
}

// drain reads and discards the body of a request that was not admitted. A client that sends its whole body before it reads
// the answer then sees the refusal instead of a broken connection.
func (a *admitter) drain(r *route.Request) {
	if r.Body == http.NoBody {
		return // a flood of such requests should not pay for the limiter
	}
	var within time.Duration // stays 0 if too many drains are running: then only buffered bytes are read
	if end, err := a.draining.Take(r.Address(), limit.Bound{AtOnce: maxDiscardsPerAddress}, [2]string{}, time.Now()); err == nil {
		defer end()
		if end, err := a.draining.Take("all", limit.Bound{AtOnce: maxDiscards}, [2]string{}, time.Now()); err == nil {
			defer end()
			if r.Caller.Key != "" && r.Route.Body.DrainedWhole {
				r.DrainUpload()
				return
			}
			within = route.DrainTimeout
		}
	}
	r.DrainBriefly(maxDiscarded, within)
}

// reserveUnread reserves the memory in which the HTTP/2 server may buffer a request's body. The reservation ends when the
// body has been read or release is called. It is needed because the server accepts a whole flow-control window from the
// client even while the handler of an upload is still waiting for its container.
func reserveUnread(budget *limit.Budget, r *route.Request, owner string) (release func(), err error) {
	size := min(r.ContentLength, streamWindow)
	if size < 0 {
		size = streamWindow
	}
	if r.ProtoMajor < 2 || size <= freeBody || r.Route.Body.ReadAtOnce {
		return func() {}, nil
	}
	if !budget.Reserve(owner, size) {
		return nil, budget.Refusal(owner, "memory for uploads", "send fewer at once")
	}
	release = sync.OnceFunc(func() { budget.Release(owner, size) })
	r.Body = &reservedBody{r.Body, release}
	return release, nil
}

type reservedBody struct {
	io.ReadCloser
	release func()
}

// Read implements io.Reader.
func (b *reservedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF {
		b.release()
	}
	return n, err
}

// activeRequests are the authenticated requests in progress, so that revocation can end
// them.
type activeRequests struct {
	keys auth.Authenticator
	log  *slog.Logger

	mu  sync.Mutex
	all map[*activeRequest]struct{}
}

type activeRequest struct {
	who access.Principal
	end context.CancelCauseFunc
}

// add adds a request and returns its context. Call release when the request is done.
func (a *activeRequests) add(ctx context.Context, who access.Principal) (active context.Context, release func()) {
	ctx, end := context.WithCancelCause(ctx)
	e := &activeRequest{who, end}
	a.mu.Lock()
	a.all[e] = struct{}{}
	a.mu.Unlock()
	// The key may have been revoked after its check, and before watch could see this request.
	if !a.keys.StillValid(who) {
		end(whyInvalid(who))
	}
	stopTimer := func() bool { return false }
	if !who.Until.IsZero() { // Logins are not stored, so watch does not know when one expires.
		stopTimer = time.AfterFunc(time.Until(who.Until), func() { end(route.ErrLoginExpired) }).Stop
	}
	return ctx, func() {
		stopTimer()
		a.mu.Lock()
		delete(a.all, e)
		a.mu.Unlock()
		end(nil)
	}
}

// whyInvalid returns the cause with which the requests of a caller end who is no longer valid.
func whyInvalid(who access.Principal) error {
	if !who.Until.IsZero() && !time.Now().Before(who.Until) {
		return route.ErrLoginExpired
	}
	return route.ErrKeyInvalid
}

// end ends the requests whose keys are no longer valid, and returns their number.
func (a *activeRequests) end() (ended int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	checked := make(map[access.Principal]bool)
	for e := range a.all {
		ok, known := checked[e.who]
		if !known {
			ok = a.keys.StillValid(e.who)
			checked[e.who] = ok
		}
		if !ok {
			e.end(whyInvalid(e.who))
			ended++
		}
	}
	return ended
}

// watch calls end whenever a key may have become invalid. It returns when ctx ends.
func (a *activeRequests) watch(ctx context.Context) error {
	for {
		changed, again := a.keys.Changed()
		if n := a.end(); n > 0 {
			a.log.Warn("ended requests whose keys are no longer valid", "requests", n)
		}
		var due <-chan time.Time
		if again > 0 {
			due = time.After(again)
		}
		select {
		case <-changed:
		case <-due:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
