package warm

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"ecs/agent/images"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	// prewarmInterval is the interval at which prewarm requests are processed again:
	// images may have been removed or changed, and the pool may have forgotten the
	// requests.
	prewarmInterval = 10 * time.Second
	// prewarmPullTimeout limits one pull for a prewarm request.
	prewarmPullTimeout = task.DefaultPull
	// maxPrewarmRequests limits how many requests are accepted from a leader.
	maxPrewarmRequests = 64
)

// leaderRequest is this node's part of a prewarm request.
type leaderRequest struct {
	spec  task.Spec
	owner string
	key   task.ImageKey
	login task.RegistryAuth
	count int
}

// requestKey has all that decides which copy of an image a request gets.
type requestKey struct {
	owner string
	shape task.Shape
}

func (r leaderRequest) id() requestKey { return requestKey{r.owner, r.spec.Shape()} }

func (r leaderRequest) image() images.Request {
	q := images.Request{Ref: r.spec.PinnedImage(), Owner: r.owner, Key: r.key, Shape: r.spec.Shape()}
	if r.login.Username != "" {
		q.Auth = &r.login
	}
	return q
}

// Prewarmer passes the leader's current prewarm requests for this node to the pool, and
// pulls their images. Its methods are safe for concurrent use.
type Prewarmer struct {
	images  images.Provider
	pool    *Pool
	log     *slog.Logger
	changed chan struct{} // one slot

	mu  sync.Mutex
	all []leaderRequest // replaced as a whole, never modified
}

// NewPrewarmer returns a Prewarmer without requests. Run starts it.
func NewPrewarmer(images images.Provider, pool *Pool, log *slog.Logger) *Prewarmer {
	return &Prewarmer{images: images, pool: pool, log: log, changed: make(chan struct{}, 1)}
}

// Update sets the requests from the answer to a heartbeat. It does not block.
func (w *Prewarmer) Update(list []*ecsv1.Wish) {
	var all []leaderRequest
	for _, m := range list[:min(len(list), maxPrewarmRequests)] {
		all = append(all, leaderRequest{spec: wire.ToSpec(m.GetSpec()), owner: m.GetOwner(), count: int(min(m.GetCount(), MaxCount)),
			key: task.ImageKey(m.GetImageKey()), login: task.RegistryAuth{Username: m.GetLogin().GetUsername(), Password: m.GetLogin().GetPassword()}})
	}
	w.mu.Lock()
	same := slices.EqualFunc(all, w.all, func(a, b leaderRequest) bool {
		return a.spec.Shape() == b.spec.Shape() && a.owner == b.owner && a.count == b.count && a.key == b.key && a.login == b.login
	})
	w.all = all
	w.mu.Unlock()
	if !same {
		wait.Notify(w.changed)
	}
}

func (w *Prewarmer) present() []leaderRequest {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.all
}

// Run handles the requests until ctx ends. A change cancels the work for earlier
// requests.
func (w *Prewarmer) Run(ctx context.Context) {
	ids := map[requestKey]string{}
	for ctx.Err() == nil {
		work, stop := context.WithCancel(ctx)
		all := w.present()
		maps.DeleteFunc(ids, func(key requestKey, _ string) bool {
			return !slices.ContainsFunc(all, func(one leaderRequest) bool { return one.id() == key })
		})
		done := make(chan struct{})
		go func() { // the code below waits for it
			defer close(done)
			w.prewarm(work, all, ids)
		}()
		w.waitForWork(ctx, len(all) > 0, done)
		stop()
		<-done
	}
}

// waitForWork waits until the requests have to be processed again.
func (w *Prewarmer) waitForWork(ctx context.Context, repeat bool, done <-chan struct{}) {
	select {
	case <-w.changed:
		return
	case <-done:
	case <-ctx.Done():
		return
	}
	var again <-chan time.Time // never, if there are no requests
	if repeat {
		timer := time.NewTimer(prewarmInterval)
		defer timer.Stop()
		again = timer.C
	}
	select {
	case <-w.changed:
	case <-again:
	case <-ctx.Done():
	}
}

// prewarm requests containers at once for images whose ids are known, and for the others
// as soon as they are pulled.
func (w *Prewarmer) prewarm(ctx context.Context, all []leaderRequest, ids map[requestKey]string) {
	var mu sync.Mutex // guards ids
	tell := func() {
		var found []PrewarmRequest
		for _, one := range all {
			if id := ids[one.id()]; id != "" {
				found = append(found, PrewarmRequest{Spec: one.spec, Image: id, Count: one.count})
			}
		}
		w.pool.Prewarm(found)
	}
	tell()
	var pulls sync.WaitGroup
	defer pulls.Wait()
	for _, one := range all {
		pulls.Go(func() {
			limited, cancel := context.WithTimeout(ctx, prewarmPullTimeout)
			defer cancel()
			image, err := w.images.Ensure(limited, one.image())
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				w.log.Warn("could not pull an image for a prewarm request", "image", one.spec.PinnedImage(), "err", err)
			}
			mu.Lock()
			defer mu.Unlock()
			ids[one.id()] = image.ID // without an id there are no warm containers of it
			tell()
		})
	}
}
