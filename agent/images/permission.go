package images

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore"
	"ecs/internal/task"
)

// permissionKey is the key under which a registry's permission to use an image is cached. Its field caller is a hash of
// the task's owner and the registry credentials. So two owners never share a permission, and a request without a
// password can't use a permission that was granted with one.
type permissionKey struct {
	ref    string // ref is the full image reference, including the registry's host.
	caller string
}

// permission records that a registry has allowed the use of an image. digest is the digest to which the image's name
// (such as "alpine:3") resolved at that time.
type permission struct {
	digest  string
	checked time.Time // The registry responded at this time.
	until   time.Time // After this time, the registry is asked again.
}

func (p permission) fresh(now time.Time) bool { return now.Before(p.until) }

// The type callers computes the field caller of a permissionKey, by hashing a task's owner and registry credentials.
// The hash uses a random key, so it does not reveal the credentials.
type callers struct{ key []byte }

func newCallers() callers {
	key := make([]byte, 32)
	rand.Read(key) // rand.Read never returns an error.
	return callers{key: key}
}

func (c callers) name(q Request) string {
	mac := hmac.New(sha256.New, c.key)
	parts := []string{q.Owner}
	if !anonymous(q.Auth) {
		parts = append(parts, q.Auth.Username, q.Auth.Password)
	}
	for _, part := range parts {
		// The length prefix distinguishes ("ab", "c") from ("a", "bc").
		mac.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
		mac.Write([]byte(part))
	}
	return string(mac.Sum(nil))
}

// anonymous reports whether there are no credentials. A username without a password does not count as credentials, and
// is not sent to registries.
func anonymous(a *task.RegistryAuth) bool {
	return a == nil || a.Username == "" || a.Password == ""
}

func (i *Images) keyOf(ref reference, q Request) permissionKey {
	return permissionKey{ref: ref.remote.Name(), caller: i.callers.name(q)}
}

// permit finds out whether the registry allows the use of the image ref with the credentials auth. It asks the registry
// unless the response that is cached under key is still fresh. Concurrent calls with the same key share one request to
// the registry.
func (i *Images) permit(ctx context.Context, ref reference, key permissionKey, auth *task.RegistryAuth) (permission, error) {
	return i.checks.do(ctx, key, func(ctx context.Context, _ func()) (permission, error) {
		if p, ok := i.allowed.Get(key); ok && p.fresh(time.Now()) {
			return p, nil
		}
		p, err := i.check(ctx, ref, key, auth)
		if outcome(err) == task.ImageUnavailable && ctx.Err() == nil {
			return i.lastAnswer(ctx, ref, key, err)
		}
		return p, err
	})
}

// check asks the registry whether the credentials may pull the image, and for the image's digest. It caches the
// response.
func (i *Images) check(ctx context.Context, ref reference, key permissionKey, auth *task.RegistryAuth) (permission, error) {
	began := time.Now()
	digest, err := i.resolve(ctx, ref, auth)
	i.cfg.measure(metricCheck, began, err)
	if refused := outcome(err); refused == task.ImageDenied || refused == task.ImageNotFound {
		i.allowed.Remove(key)
	}
	if err != nil {
		return permission{}, err
	}
	now := time.Now()
	p := permission{digest: digest, checked: now, until: now.Add(Fresh)}
	i.allowed.Add(key, p)
	return p, nil
}

// lastAnswer falls back on a cached permission when the registry can't be reached. It returns that permission if the
// registry granted it less than Stale ago and the image is already on the node. Otherwise it returns its parameter
// unreachable, which is the error of the failed request to the registry.
func (i *Images) lastAnswer(ctx context.Context, ref reference, key permissionKey, unreachable error) (permission, error) {
	now := time.Now()
	p, ok := i.allowed.Peek(key)
	if !ok || now.Sub(p.checked) >= Stale {
		return permission{}, unreachable
	}
	name := ref.at(p.digest)
	hasName := func(image unpackstore.Image) bool { return image.Name == name }
	if _, missing := i.cfg.Store.Inspect(ctx, name); missing != nil && !i.unpacked.has(hasName) {
		return permission{}, unreachable
	}
	i.cfg.Log.Warn("registry can't be reached, using its last response", "image", ref.asked, "registry", ref.registry(),
		"age", now.Sub(p.checked).Round(time.Second), "err", unreachable)
	i.cfg.Metrics.IncrCounter(metricStale, 1)
	p.until = now.Add(staleStep)
	i.allowed.Add(key, p)
	return p, nil
}

// outcome returns the outcome of a *runtime.Failure, or "" for any other error.
func outcome(err error) task.Outcome {
	if f, ok := errors.AsType[*runtime.Failure](err); ok {
		return f.Outcome
	}
	return ""
}
