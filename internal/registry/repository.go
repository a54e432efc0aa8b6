package registry

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"ecs/internal/outage"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// The pause before a retry begins at firstPause and doubles up to longestPause. Its length varies at random.
	firstPause, longestPause = 300 * time.Millisecond, 10 * time.Second
	// doubtfulFor is how long a request is retried if its failure is probably permanent, such as a missing layer or a
	// closed port at which no registry is known.
	doubtfulFor = 1500 * time.Millisecond
	// mirrorWithin is how long a mirror may take for a small document before the next server is asked.
	// slowMirrorWithin is a mirror's time limit if the registry can't be reached.
	mirrorWithin, slowMirrorWithin = 8 * time.Second, 2 * time.Minute
)

// Repository reads the image of one Target. Its methods are safe for concurrent use. Their errors have the type *Error
// unless the context has ended. They report to the outage.Monitor of their context.
type Repository struct {
	client  *Client
	target  Target
	servers []*server
	// avoidMirrors is set by WithoutMirrors.
	avoidMirrors bool
}

// WithoutMirrors returns a Repository that uses mirrors only if this node can't use the registry at all. Call it after
// a mirror may have sent corrupt data.
func (r *Repository) WithoutMirrors() *Repository {
	other := r.client.Open(r.target)
	other.avoidMirrors = true
	return other
}

// operation is something to be read from any of a Repository's servers.
type operation struct {
	// try reads from one server. It calls outage.Request.Received for each piece of a blob.
	try func(ctx context.Context, s *server, watched *outage.Request) error
	// patience is how long failures are retried. It begins again whenever a blob has gained worthResuming bytes.
	patience time.Duration
	// blob is set if the operation downloads a blob.
	blob *blobCopy
	// byTag means that the operation asks which image a tag points to.
	byTag bool
}

// written returns how many bytes of the operation's blob have arrived.
func (op operation) written() int64 {
	if op.blob == nil {
		return 0
	}
	return op.blob.written.Load()
}

// run tries an operation until it succeeds, fails for good, or has failed for longer than its patience.
func (r *Repository) run(ctx context.Context, op operation) error {
	limit := outage.SilentFor
	if op.blob != nil {
		limit = outage.StalledFor
	}
	watched := outage.Begin(ctx, limit, r.target.Silent)
	defer watched.End()

	var failing time.Time
	var writtenBefore int64
	pause := firstPause
	for {
		failure := r.tryServers(ctx, op, watched)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if failure == nil {
			return nil
		}
		if failing.IsZero() || op.written()-writtenBefore >= worthResuming {
			failing = time.Now()
			writtenBefore = op.written()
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
	// The registry has just served the manifest, so its refusal of a blob may be a glitch.
	refusedBlob := op.blob != nil && errors.As(failure, new(*statusError))
	switch {
	case failure.Blame == task.BlameSource:
		return op.patience
	case failure.Blame == task.BlameAddress, failure.Repairable, refusedBlob:
		return min(op.patience, doubtfulFor)
	}
	return 0
}

// registry returns the server that is not a mirror.
func (r *Repository) registry() *server { return r.servers[len(r.servers)-1] }

// notBefore returns the earliest time at which the registry itself accepts the caller's requests again.
func (r *Repository) notBefore() time.Time {
	return r.registry().account.read().notBefore
}

// tryServers tries an operation on each server until one succeeds, and then returns nil. The mirrors come first, each
// with a time limit. A mirror that has been too slow comes after the registry, in case this node can reach nothing
// else.
func (r *Repository) tryServers(ctx context.Context, op operation, watched *outage.Request) *Error {
	var failures []*Error
	succeeds := func(s *server, within time.Duration) bool {
		if op.byTag && s.NoTags {
			return false
		}
		err := tryServer(ctx, op, s, watched, within)
		if err != nil {
			r.client.cfg.Log.Debug("a request has failed", "server", s.Host, "image", r.target.Name,
				"err", Clean(err.Error()))
			failures = append(failures, s.explain(ctx, err))
		}
		return err == nil
	}
	mirrors := r.servers[:len(r.servers)-1]
	within := mirrorWithin
	if op.blob != nil {
		within = outage.StalledFor - mirrorWithin
	}
	for _, s := range mirrors {
		if !r.avoidMirrors && !s.slow.Load() && succeeds(s, within) {
			return nil
		}
	}
	if succeeds(r.registry(), 0) {
		return nil
	}
	if len(failures) == 0 {
		return r.target.Unavailable("its hosts.toml allows no server to resolve tags; "+
			"name the image by its digest", nil)
	}
	own := failures[len(failures)-1]
	asked := !op.byTag || !r.registry().NoTags
	overloaded := errors.As(own, new(*statusError)) && own.Blame == task.BlameSource
	if asked && (own.Outcome != task.ImageUnavailable || overloaded) {
		return own // The registry responds, so it is the better source.
	}
	for _, s := range mirrors {
		if (r.avoidMirrors || s.slow.Load()) && succeeds(s, slowMirrorWithin) {
			return nil
		}
	}
	return mostTelling(own, failures)
}

// mostTelling chooses the failure to report. That is the registry's own, unless a mirror may succeed later, or the
// registry's name does not exist for this node, which then relies on mirrors.
func mostTelling(own *Error, all []*Error) *Error {
	mayPass := slices.IndexFunc(all, func(f *Error) bool { return f.Blame == task.BlameSource })
	aboutImage := slices.IndexFunc(all, func(f *Error) bool { return f.Outcome != task.ImageUnavailable })
	switch {
	case own.Blame == task.BlameSource:
	case mayPass >= 0:
		return all[mayPass]
	case aboutImage >= 0 && errors.As(own, new(*net.DNSError)):
		return all[aboutImage]
	}
	return own
}

// tryServer tries an operation on one server. If within is not 0, the server must begin to deliver in that time.
func tryServer(ctx context.Context, op operation, s *server, watched *outage.Request, within time.Duration) error {
	if within == 0 {
		return op.try(ctx, s, watched)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	before := op.written()
	timeout := time.AfterFunc(within, func() {
		if op.written() == before {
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
	s := r.registry()
	resp, err := s.send(ctx, rootRequest)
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
