package api

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/api/limit"
	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/proto/api"
)

// Authenticator checks API keys. Its methods may be called concurrently. See
// auth.Keyring.
type Authenticator interface {
	Remembered(key, secret string) (access.Principal, bool)
	Authenticate(ctx context.Context, a auth.Attempt) (access.Principal, error)
	// Holder returns the principal of a key without checking a secret. stamp changes when
	// the key's secret does. ok is false if the key is not valid.
	Holder(key string) (who access.Principal, stamp string, ok bool)
	// StillValid reports whether an authenticated caller's key is valid and unchanged.
	StillValid(who access.Principal) bool
	// Changed returns a channel that is closed when the result of StillValid may have
	// changed. It may also change without that, so call StillValid again after the given
	// time; 0 is never.
	Changed() (changed <-chan struct{}, again time.Duration)
}

// authTimeout limits how long a request waits for the check of its secret. Only old keys
// with a slow hash take long. Clients have longer timeouts than this, so they get the answer
// that tells them to try again.
const authTimeout = 28 * time.Second

// gate decides whether a request is served: it finds out who the caller is, and counts the
// request against the limits of its key or address.
type gate struct {
	keys     Authenticator
	sessions *sessions
	callers  *limit.Callers
	unread   *limit.Budget
	open     map[string]bool // the paths that need no key
}

// admitCaller checks a request for the API. Unless there is an error, call end when the
// request is done.
func (g *gate) admitCaller(w http.ResponseWriter, r *http.Request) (end func(), err error) {
	if g.open[r.URL.Path] {
		return g.callers.Anonymous(r, time.Now())
	}
	key, secret, given := r.BasicAuth()
	who, err := g.check(w, r, key, secret, given)
	if err != nil {
		return nil, err
	}
	return g.admitKey(r, who)
}

// check returns the principal of a key and its secret. given is false if the request has none.
func (g *gate) check(w http.ResponseWriter, r *http.Request, key, secret string, given bool) (access.Principal, error) {
	if given {
		if who, known := g.keys.Remembered(key, secret); known {
			return who, nil
		}
	}
	return g.identify(w, r, key, secret, given)
}

// admitVisitor is like admitCaller for a page of the dashboard. A request with a session
// counts for its key, and any other for its address. Pages need no authentication, because
// the dashboard has to show the form for signing in.
func (g *gate) admitVisitor(_ http.ResponseWriter, r *http.Request) (end func(), err error) {
	who, ok := g.sessions.visitor(r)
	if !ok || strings.HasPrefix(r.URL.Path, AssetsPath) {
		return g.callers.Anonymous(r, time.Now())
	}
	return g.admitKey(r, who)
}

func (g *gate) admitKey(r *http.Request, who access.Principal) (end func(), err error) {
	x := exchangeOf(r)
	x.principal, x.owner = who, who.Owner
	done, err := g.callers.Key(who, e2b.Frees(r), time.Now())
	if err != nil {
		return nil, err
	}
	release, err := reserveUnread(g.unread, r, who.Owner)
	if err != nil {
		done()
		return nil, err
	}
	// Only now, because a request over the limits of its key must not keep a connection open.
	limit.MarkAuthenticated(r, who.Owner)
	return func() { release(); done() }, nil
}

// identify authenticates a caller whose secret this node has not checked before.
func (g *gate) identify(w http.ResponseWriter, r *http.Request, key, secret string, given bool) (access.Principal, error) {
	end, err := g.callers.Address(r, time.Now())
	if err != nil {
		return access.Principal{}, err
	}
	removeReadDeadline(w) // the check may take longer than the read timeout
	who, err := g.authenticate(r, key, secret, given)
	end(err == nil)
	if r.Body != http.NoBody { // otherwise net/http waits for a disconnect, and would take the deadline for one
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(readTimeout)) // fails only with the writers of tests, which have no deadlines
	}
	return who, err
}

// authenticate returns the principal of the caller.
func (g *gate) authenticate(r *http.Request, key, secret string, given bool) (access.Principal, error) {
	if !given {
		return access.Principal{}, &api.Problem{Code: api.CodeUnauthorized, Detail: "the request has no credentials; send a key and its secret with HTTP Basic authentication"}
	}
	ctx, cancel := context.WithTimeout(r.Context(), authTimeout)
	defer cancel()
	who, err := g.keys.Authenticate(ctx, auth.Attempt{Key: key, Secret: secret, From: limit.AddressOf(r)})
	switch {
	case err == nil:
		return who, nil
	case errors.Is(err, auth.ErrWrongSecret):
		return access.Principal{}, errWrongCredentials()
	case errors.Is(err, auth.ErrBehind):
		return access.Principal{}, &api.Problem{Code: api.CodeNoLeader, Detail: "this node can't check the key now; try again or use another node"}
	case ctx.Err() != nil && r.Context().Err() == nil:
		return access.Principal{}, &api.Problem{Code: api.CodeBusy, Detail: "too many requests wait for the check of their secret; try again"}
	}
	return access.Principal{}, err
}

// errWrongCredentials is the answer to a wrong key or secret. It does not tell whether the key exists.
func errWrongCredentials() error {
	return &api.Problem{Code: api.CodeUnauthorized, Detail: "the key or the secret is wrong, or the key was revoked or belongs to another cluster"}
}

// errKeyInvalid is the reason why a request ended: its key is no longer valid.
var errKeyInvalid = errors.New("the key was revoked or changed")

// activeRequests are the authenticated requests in progress, so that revocation can end
// them.
type activeRequests struct {
	keys Authenticator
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
	// Keys revoked since the check of the secret are found here, later ones by end.
	if !a.keys.StillValid(who) {
		end(errKeyInvalid)
	}
	return ctx, func() {
		a.mu.Lock()
		delete(a.all, e)
		a.mu.Unlock()
		end(nil)
	}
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
			e.end(errKeyInvalid)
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
