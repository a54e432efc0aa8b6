package registry

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"ecs/internal/outage"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// The pause before a retry begins at firstPause and doubles up to longestPause. Its length varies at random.
	firstPause, longestPause = 300 * time.Millisecond, 10 * time.Second
	// doubtfulFor is how long a failure is retried that is probably permanent, such as a missing layer or a closed port
	// at which no registry is known.
	doubtfulFor = 1500 * time.Millisecond
	// mirrorWithin is how long a mirror may take for a small document before the next server is asked.
	mirrorWithin = 8 * time.Second
)

// Repository reads the image of one Target. Its methods are safe for concurrent use. Their errors have the type *Error
// unless the context has ended. They report to the outage.Monitor of their context.
type Repository struct {
	client  *Client
	target  Target
	servers []*server
}

// WithoutMirrors returns a Repository that asks the registry before its mirrors. Use it after a mirror may have sent
// corrupt data.
func (r *Repository) WithoutMirrors() *Repository {
	other := r.client.Open(r.target)
	for _, s := range other.servers[:len(other.servers)-1] {
		s.slow.Store(true)
	}
	return other
}

// operation is something to be read from any of a Repository's servers.
type operation struct {
	// try reads from one server. It calls outage.Request.Received for each piece of a blob.
	try func(ctx context.Context, s *server, watched *outage.Request) error
	// patience is how long failures are retried. It begins again whenever progress returns true.
	patience time.Duration
	// progress is optional. It reports whether the tries have gained data since its last call.
	progress func() bool
	isBlob   bool
	// byTag means that the operation asks which image a tag points to.
	byTag bool
}

// run tries an operation until it succeeds, fails for good, or has failed for longer than its patience.
func (r *Repository) run(ctx context.Context, op operation) error {
	limit := outage.SilentFor
	if op.isBlob {
		limit = outage.StalledFor
	}
	watched := outage.Begin(ctx, limit, r.target.Silent)
	defer watched.End()

	var failing time.Time
	pause := firstPause
	for round := 0; ; round++ {
		failure := r.tryServers(ctx, op, watched, round == 0)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if failure == nil {
			return nil
		}
		if op.progress != nil && op.progress() || round == 0 {
			failing = time.Now()
			pause = firstPause
		}
		retryAt := time.Now().Add(pause/2 + rand.N(pause))
		if notBefore := r.notBefore(); notBefore.After(retryAt) {
			retryAt = notBefore
		}
		if retryAt.Sub(failing) > op.patienceWith(failure) {
			return failure
		}
		watched.Failed(failure, retryAt)
		if wait.Sleep(ctx, time.Until(retryAt)) != nil {
			return context.Cause(ctx)
		}
		pause = min(2*pause, longestPause)
	}
}

// patienceWith returns how long the operation is retried after a failure.
func (op operation) patienceWith(failure *Error) time.Duration {
	switch {
	case failure.Blame == task.BlameSource:
		return op.patience
	case failure.Blame == task.BlameAddress, failure.Repairable:
		return min(op.patience, doubtfulFor)
	}
	return 0
}

// notBefore returns the earliest time at which the registry itself accepts the caller's requests again.
func (r *Repository) notBefore() time.Time {
	return r.servers[len(r.servers)-1].account.read().notBefore
}

// tryServers tries an operation once on each server until one succeeds, and then returns nil.
//
// In the first round, a mirror has a time limit, and is left out if it was slow before. Later rounds wait for the
// mirrors, because the registry has failed too.
func (r *Repository) tryServers(ctx context.Context, op operation, watched *outage.Request, first bool) *Error {
	var failures []*Error
	for i, s := range r.servers {
		limited := first && i < len(r.servers)-1
		if op.byTag && s.NoTags || limited && s.slow.Load() {
			continue
		}
		err := tryServer(ctx, op, s, watched, limited)
		if err == nil {
			return nil
		}
		failure := s.explain(ctx, err)
		r.client.cfg.Log.Debug("a request for an image has failed", "server", s.Host, "image", r.target.Name, "err", failure)
		failures = append(failures, failure)
	}
	if len(failures) == 0 {
		return r.target.Unavailable("its hosts.toml allows no server to resolve tags; name the image by its digest", nil)
	}
	// The registry's own failure counts, unless this node can't reach the registry at all and relies on mirrors.
	last := failures[len(failures)-1]
	telling := slices.IndexFunc(failures, func(f *Error) bool {
		return f.Blame == task.BlameSource || f.Outcome != task.ImageUnavailable
	})
	if last.Outcome == task.ImageUnavailable && last.Blame != task.BlameSource && telling >= 0 {
		return failures[telling]
	}
	return last
}

// tryServer tries an operation on one server. If limited is set, the server must begin to deliver in time.
func tryServer(ctx context.Context, op operation, s *server, watched *outage.Request, limited bool) error {
	if !limited {
		return op.try(ctx, s, watched)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	within := mirrorWithin
	if op.isBlob {
		within = outage.StalledFor - mirrorWithin
	}
	timeout := time.AfterFunc(within, func() {
		if op.progress == nil || !op.progress() {
			s.slow.Store(true)
			cancel()
		}
	})
	defer timeout.Stop()
	err := op.try(ctx, s, watched)
	if err != nil && ctx.Err() != nil {
		return errNoResponse
	}
	return err
}

// LogIn tries the Target's credentials at the registry once, as `docker login` does. The Target needs no image. If the
// registry refuses the credentials, the Error has the outcome task.ImageDenied. Error.Err tells the cause of any other
// failure.
func (r *Repository) LogIn(ctx context.Context) error {
	s := r.servers[len(r.servers)-1]
	resp, err := s.send(ctx, request{method: http.MethodGet, path: "/"})
	if err == nil {
		discard(resp)
		return nil
	}
	failed, responded := errors.AsType[*statusError](err)
	if !responded {
		return r.target.Unavailable("the login has failed", err)
	}
	failed.said = "" // The body might repeat the password.
	if failed.refused() {
		return r.target.Denied(failed)
	}
	return r.target.Unavailable("the login has failed", failed)
}
