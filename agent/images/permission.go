package images

import (
	"context"
	"errors"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"ecs/agent/images/cache"
	"ecs/agent/images/fetch"
	"ecs/internal/outage"
	"ecs/internal/registry"
	"ecs/internal/task"
)

const (
	// PermissionTTL is how long the agent remembers that a registry has allowed access to an image. After that, the
	// agent asks the registry again.
	PermissionTTL = time.Minute
	// OfflinePermissionTTL is how long a registry's last permission to use an image stays valid while the registry is
	// unreachable.
	OfflinePermissionTTL = time.Hour
	// unreachablePause is how long the agent waits before it asks an unreachable registry about an image again. Until
	// then, the agent relies on the registry's last response.
	unreachablePause = 15 * time.Second

	// probeTimeout is the timeout for checking whether a registry or the control nodes are reachable. reachableFor is
	// how long a registry counts as reachable after it has responded.
	probeTimeout, reachableFor = 2 * time.Second, 250 * time.Millisecond

	// Once a registry has refused an image more than 8 times in quick succession, the agent caches the refusal for 20
	// seconds. This keeps a batch from flooding the registry. The first refusals are not cached, so that a person who
	// pushes the missing image and retries succeeds at once.
	uncachedRefusals, refusalTTL = 8, 20 * time.Second
)

// permissionKey identifies a permission to pull an image. ref is the full reference, including the registry. caller is
// a hash of the task's owner and registry credentials.
type permissionKey struct{ ref, caller string }

// permission is a registry's last response for a permissionKey.
type permission struct {
	// digest is the digest to which the reference pointed. It is empty if the registry has refused.
	digest string
	// countedAsPull is true if the request may have counted against the registry's rate limit for pulls.
	countedAsPull bool
	// refusal is the error with which the registry refused the request, or nil. The field refusals counts how many
	// times in a row the registry has refused. The count starts over after 40 s (2*refusalTTL) without a refusal.
	refusal  error
	refusals int
	// The registry is not asked again until the response expires.
	respondedAt, expires time.Time
}

// permissions asks registries whether a caller may pull an image, and caches their responses. Its methods are safe
// for concurrent use.
type permissions struct {
	cfg        Config
	registries *registries
	catalog    *cache.Catalog
	known      *lru.Cache[permissionKey, permission]
	checks     fetch.Calls[checkKey, string]
}

// checkKey identifies a request to a registry that several tasks can share.
type checkKey struct {
	permissionKey
	// unshared is nil unless the task's pull policy is "always". Such a task needs its own request to the registry, so
	// it stores a pointer here that makes its key unique.
	unshared *Request
}

func (p *permissions) keyOf(ref reference, q Request) permissionKey {
	return permissionKey{ref: ref.String(), caller: p.registries.caller(q)}
}

// isFresh reports whether permit would succeed without asking the registry.
func (p *permissions) isFresh(ref reference, q Request) bool {
	last, _ := p.known.Get(p.keyOf(ref, q))
	return last.refusal == nil && time.Now().Before(last.expires)
}

// lastDigest returns the digest to which the reference pointed at the last check, or "".
func (p *permissions) lastDigest(ref reference, q Request) string {
	last, _ := p.known.Peek(p.keyOf(ref, q))
	return last.digest
}

// expire makes the next check ask the registry again, unless that has just been unreachable or has refused the image.
// Unlike after forget, the last response still serves during an outage.
func (p *permissions) expire(ref reference, q Request) {
	key := p.keyOf(ref, q)
	last, _ := p.known.Peek(key)
	if last.refusal == nil && last.expires.Equal(last.respondedAt.Add(PermissionTTL)) {
		last.expires = last.respondedAt
		p.known.Add(key, last)
	}
}

// forget drops the registry's cached response for an image, so that the next permission check asks the registry again.
// Some requests may count against the registry's rate limit for pulls. If keepIfCounted is set, the response to such a
// request stays cached, because asking again could use up that limit.
func (p *permissions) forget(ref reference, q Request, keepIfCounted bool) {
	key := p.keyOf(ref, q)
	if last, _ := p.known.Peek(key); !keepIfCounted || !last.countedAsPull {
		p.known.Remove(key)
	}
}

// permit asks the registry whether a task may pull an image, and returns the image's digest if so. The registry's
// response is cached, and tasks that need the same response at the same time share one request. A task with the pull
// policy "always" makes its own request, unless a refusal is cached.
func (p *permissions) permit(ctx context.Context, ref reference, q Request) (digest string, _ error) {
	key := checkKey{permissionKey: p.keyOf(ref, q)}
	last, _ := p.known.Get(key.permissionKey)
	always := q.Pull == task.PullAlways
	if time.Now().Before(last.expires) && (!always || last.refusal != nil) {
		return last.digest, last.refusal
	}
	if always {
		// Do not join a request that is in flight, because it may have begun before the newest image was pushed.
		key.unshared = &q
	}

	// If the registry is unreachable, the task may be able to use the registry's cached response instead. In that case,
	// keep the task's wait short, and do not retry a failed request.
	hasFallback := !always && p.canFallBack(ref, last)
	waiter := q.waiter()
	waiter.Progress = nil
	if hasFallback {
		waiter.Patience = fetch.Brief
	}
	digest, err := p.checks.Do(ctx, key, waiter, func(ctx context.Context, _ *fetch.Job) (string, error) {
		if newer, _ := p.known.Get(key.permissionKey); !always && time.Now().Before(newer.expires) {
			return newer.digest, newer.refusal // Another check has just ended.
		}
		return p.check(ctx, ref, q, !hasFallback)
	})
	if !hasFallback || outcome(err) != task.ImageUnavailable {
		return digest, err
	}
	if newer, _ := p.known.Get(key.permissionKey); newer.respondedAt.Equal(last.respondedAt) &&
		!newer.expires.After(last.expires) {
		p.cfg.Log.Warn("registry can't be reached, using its last response", "image", ref.asked,
			"registry", ref.registry, "age", time.Since(last.respondedAt).Round(time.Second), "err", err)
		p.cfg.Metrics.IncrCounter([]string{"images", "stale"}, 1)
		last.expires = time.Now().Add(unreachablePause)
		p.known.Add(key.permissionKey, last)
	}
	return last.digest, nil
}

// canFallBack reports whether the last permission may be used while the registry is unreachable. The permission must be
// younger than OfflinePermissionTTL, and its image must be on the node.
func (p *permissions) canFallBack(ref reference, last permission) bool {
	if last.digest == "" || time.Since(last.respondedAt) >= OfflinePermissionTTL {
		return false
	}
	return p.catalog.Has(func(repository, digest string) bool {
		return repository == ref.repository() && digest == last.digest
	})
}

// check asks the registry for the digest of a reference, and caches the response. If retry is set, a failed request
// is retried for a few seconds.
func (p *permissions) check(ctx context.Context, ref reference, q Request, retry bool) (digest string, _ error) {
	began := time.Now()
	resolved, err := p.resolve(ctx, ref, q, retry)
	p.cfg.Metrics.MeasureSince([]string{"images", "check_ms"}, began)
	key, now := p.keyOf(ref, q), time.Now()
	if err == nil {
		granted := permission{digest: resolved.Digest, countedAsPull: resolved.Counted, respondedAt: now,
			expires: now.Add(PermissionTTL)}
		p.known.Add(key, granted)
		return resolved.Digest, nil
	}
	p.cfg.Metrics.IncrCounter([]string{"images", "check_errors"}, 1)
	if refused := outcome(err); refused == "" || refused == task.ImageUnavailable {
		return "", err
	}
	next := permission{refusal: err, refusals: 1, respondedAt: now}
	if last, _ := p.known.Get(key); now.Sub(last.respondedAt) < 2*refusalTTL {
		next.refusals += last.refusals
	}
	if next.refusals > uncachedRefusals {
		next.expires = now.Add(refusalTTL)
	}
	if errors.Is(err, errEngineLogin) {
		next.expires = now.Add(PermissionTTL)
	}
	p.known.Add(key, next)
	return "", err
}

// errEngineLogin means that the engine has contacted a registry, and the registry has rejected the credentials. The
// agent caches this error from its first occurrence, for one minute (PermissionTTL). Otherwise the engine would retry
// the failed login for every request. The agent's own registry client does not need this, because it remembers failed
// logins.
var errEngineLogin = errors.New("the engine's login has failed")

func (p *permissions) resolve(ctx context.Context, ref reference, q Request, retry bool) (registry.Resolved, error) {
	target, err := p.registries.target(ctx, ref, q)
	if err != nil {
		return registry.Resolved{}, err
	}
	if len(target.Endpoints) > 0 {
		return p.registries.client.Open(target).Resolve(ctx, retry)
	}
	watched := outage.Begin(ctx, outage.SilentFor, target.Silent)
	defer watched.End()
	digest, err := p.cfg.Store.Resolve(ctx, ref.String(), usableAuth(q.Auth))
	err = fetch.Reword(target, err)
	if outcome(err) == task.ImageDenied {
		err = errors.Join(err, errEngineLogin)
	}
	return registry.Resolved{Digest: digest, Counted: true}, err
}

// responds reports whether the image's registry is reachable right now. Call it only after p.permit has succeeded for
// the same image and request, because responds relies on the response that p.permit has cached.
func (p *permissions) responds(ctx context.Context, ref reference, q Request) bool {
	key := p.keyOf(ref, q)
	last, _ := p.known.Peek(key)
	// The age of the registry's last response can make a new request unnecessary. If that response is very recent, the
	// registry is reachable. If it is older than PermissionTTL, it has expired, so permit has just asked the registry
	// again and got no newer response. The registry is then unreachable.
	if age := time.Since(last.respondedAt); age < reachableFor || age > PermissionTTL {
		return age < reachableFor
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	check := func(ctx context.Context, _ *fetch.Job) (string, error) { return p.check(ctx, ref, q, false) }
	_, err := p.checks.Do(ctx, checkKey{permissionKey: key}, fetch.Waiter{}, check)
	return err == nil
}

// close ends the requests that no task waits for, and closes the idle connections.
func (p *permissions) close() {
	p.checks.Close()
	p.registries.client.Close()
}

// outcome returns the outcome of a *registry.Error, or "" for any other error.
func outcome(err error) task.Outcome {
	if e, ok := errors.AsType[*registry.Error](err); ok {
		return e.Outcome
	}
	return ""
}
