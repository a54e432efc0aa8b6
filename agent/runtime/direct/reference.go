package direct

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/system"

	"crypto/rand"

	"ecs/agent/runtime/container"
	"ecs/agent/runtime/direct/oci"
	"ecs/agent/runtime/docker"
	"ecs/agent/runtime/egress"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// A reference container that no container uses is removed after referenceIdle, or earlier if
	// maxIdleReferences other unused ones were used more recently.
	referenceIdle     = 5 * time.Minute
	maxIdleReferences = 16
	// referenceDoubted is the age from which a reference container is replaced if one of its copies does not start.
	referenceDoubted = 30 * time.Second
)

// reference container is a container of the engine in which no program runs. Containers that are started directly
// copy its configuration, put in their own limits, and use its layers or those of package unpackstore. It keeps running, because
// `docker system prune` removes stopped containers, and then their images and networks.
type reference struct {
	shape     task.Shape // a result of docker.ReferenceShape; without an image, the reference container has the empty one
	attached  attachment
	attemptID task.AttemptID
	made      time.Time
	ready     chan struct{} // closed when the next fields are set

	*oci.Reference
	original   container.Backend // nil if it could not be made
	dir        container.Dir
	watch      *container.Lifetime // of the goroutine that waits for its end
	stopSignal string              // of the image
	bridge     *egress.Bridge      // nil without network
	err        error

	// reference containers.mu guards these fields.
	users   int
	used    time.Time
	retired bool // new containers don't use it: it has failed or ended
	// retryAt is when another reference container is tried, if this one has shown that only the engine can start its containers.
	retryAt time.Time
}

func (t *reference) usable() bool {
	return !t.retired && (t.retryAt.IsZero() || time.Now().Before(t.retryAt))
}

// reference containers makes reference containers when they are needed, counts their users, and removes them again.
type references struct {
	engine  *docker.Engine
	driver  *docker.Driver
	images  *docker.Images
	empty   *docker.EmptyImage
	network *egress.Network // nil if tasks can't have one
	dirs    *container.Dirs
	starts  *container.StartQueue
	dirName string // of the directory in which the copies will be
	life    *container.Lifetime
	log     *slog.Logger

	mu     sync.Mutex
	all    []*reference          // those of this process
	usedBy map[string]*reference // by the id of a container
}

// use makes the container with that id a user of the shape's reference container. If the reference container is new,
// the caller has to make it. Meanwhile the reference container counts as a user of itself, so that it is not removed.
func (ts *references) use(s task.Shape, to attachment, id string) (t *reference, isNew bool) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if i := slices.IndexFunc(ts.all, func(t *reference) bool { return t.shape == s && t.attached == to && t.usable() }); i >= 0 {
		t = ts.all[i]
	} else {
		t, isNew = &reference{shape: s, attached: to, made: time.Now(), attemptID: docker.NewReferenceID(), ready: make(chan struct{}), users: 1}, true
		ts.all, ts.usedBy[string(t.attemptID.Task)] = append(ts.all, t), t
	}
	t.users++
	ts.usedBy[id] = t
	return t, isNew
}

// release ends a container's use of its reference container. It is idempotent.
func (ts *references) release(id string) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t := ts.usedBy[id]; t != nil {
		delete(ts.usedBy, id)
		t.users, t.used = t.users-1, time.Now()
	}
}

func (ts *references) retire(t *reference) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t.retired = true
}

// outdated reports whether new containers of a reference container's shape would get another reference container.
func (ts *references) outdated(t *reference) bool {
	if t.bridge != nil && t.attached != attachmentOf(ts.network.LastOffer()) {
		return true
	}
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return t.retired
}

// has reports whether this process has the reference container with that attempt ID.
func (ts *references) has(id task.AttemptID) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return slices.ContainsFunc(ts.all, func(t *reference) bool { return t.attemptID == id })
}

// takeUnused forgets and returns those unused reference containers that are retired, have been idle for
// too long, are too many, or are selected by also, which may be nil.
func (ts *references) takeUnused(also func(*reference) bool) (taken []*reference) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	slices.SortFunc(ts.all, func(a, b *reference) int { return b.used.Compare(a.used) })
	idle := 0
	ts.all = slices.DeleteFunc(ts.all, func(t *reference) bool {
		if t.users > 0 {
			return false
		}
		if t.usable() && idle < maxIdleReferences && time.Since(t.used) < referenceIdle && (also == nil || !also(t)) {
			idle++
			return false
		}
		taken = append(taken, t)
		return true
	})
	return taken
}

// acquire returns the reference container of a shape, and makes it if necessary. release must follow unless
// there is an error.
func (ts *references) acquire(ctx context.Context, s task.Shape, id string) (*reference, error) {
	to, err := attachmentFor(ctx, ts.network, s)
	if err != nil {
		return nil, err
	}
	t, isNew := ts.use(docker.ReferenceShape(s), to, id)
	if isNew {
		ts.begin(t)
	}
	select {
	case <-t.ready:
		err = t.err
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		ts.release(id)
		return nil, err
	}
	return t, nil
}

// expect has the reference container of a shape made in the background, and reports false if it is known that the reference container is of no use.
func (ts *references) expect(s task.Shape) bool {
	var to attachment
	if s.Network == task.NetworkEgress {
		if ts.network == nil || ts.network.LastOffer().Name == "" {
			return ts.network != nil
		}
		to = attachmentOf(ts.network.LastOffer())
	}
	id := rand.Text()
	t, isNew := ts.use(docker.ReferenceShape(s), to, id)
	defer ts.release(id)
	if isNew {
		ts.begin(t)
	}
	if !wait.IsClosed(t.ready) {
		return to.obstacle() == ""
	}
	return !errors.As(t.err, new(oci.Unsupported))
}

// begin makes a new reference container in the background, because several containers may wait for it.
func (ts *references) begin(t *reference) {
	ts.life.Go(func() {
		t.err = ts.make(ts.life, t)
		if errors.As(t.err, new(oci.Unsupported)) {
			ts.log.Info("containers of this kind can't be started directly, so the engine starts them", "image", t.shape.Image, "network", t.shape.Network, "why", t.err)
			ts.mu.Lock()
			t.retryAt = time.Now().Add(referenceIdle)
			ts.mu.Unlock()
		} else if t.err != nil {
			ts.retire(t)
		}
		ts.release(string(t.attemptID.Task))
		close(t.ready)
		ts.drop(ts.life, nil)
	})
}

// make has the engine start a reference container, and reads its configuration.
func (ts *references) make(ctx context.Context, t *reference) error {
	if why := t.attached.obstacle(); why != "" {
		return oci.Unsupported(why)
	}
	engine, err := ts.engine.Facts(ctx)
	if err != nil {
		return err
	}
	shape := t.shape
	if shape.Image == "" {
		if shape.Image, err = ts.empty.ID(ctx); err != nil {
			return fmt.Errorf("create the image of a reference container: %w", err)
		}
	}
	plan, err := ts.dirs.Plan(t.attemptID, shape)
	if err != nil {
		return fmt.Errorf("create a reference container: %w", err)
	}
	if t.original, err = ts.driver.Build(ctx, plan); err != nil {
		return errors.Join(fmt.Errorf("create a reference container: %w", err), plan.Dir.Remove())
	}
	t.dir, t.watch = plan.Dir, container.NewLifetime(ts.life)
	if _, err := ts.starts.Launch(ctx, t.original); err != nil {
		return fmt.Errorf("start a reference container: %w", err)
	}
	t.watch.Go(func() { // an engine that starts again may have other settings
		_, _ = t.original.Wait(t.watch)
		ts.retire(t)
	})
	image, err := ts.images.Config(ctx, shape.Image)
	if err != nil {
		return err
	}
	state, err := t.original.State(ctx)
	if err != nil {
		return err
	}
	t.stopSignal = image.StopSignal
	t.Reference, err = oci.Learn(state.PID, filepath.Join(engine.DockerRootDir, engine.Driver), limitsOf(t.shape, engine.Info))
	if err == nil && !t.Fits(filepath.Join(docker.DataDir(engine.Info), ts.dirName, filepath.Base(t.dir.Path))) {
		return oci.Unsupported("the image has too many layers")
	}
	if err == nil && t.attached.network != "" {
		t.bridge, err = openBridge(t.Reference, t.attached)
	}
	return err
}

// limitsOf returns the limits that the engine would be asked to set for a container of that shape.
func limitsOf(s task.Shape, engine system.Info) oci.Limits {
	r := docker.Limits(s, engine)
	return oci.Limits{Memory: r.Memory, MemorySwap: r.MemorySwap, CPUShares: r.CPUShares, NanoCPUs: r.NanoCPUs,
		Pids: *r.PidsLimit, Shm: docker.ShmSize(s.Resources)}
}

// drop removes the reference containers that takeUnused returns. If that fails, reap removes them later.
func (ts *references) drop(ctx context.Context, also func(*reference) bool) {
	for _, t := range ts.takeUnused(also) {
		if t.original == nil {
			continue
		}
		err := t.original.Remove(ctx)
		t.watch.End(nil)
		if err == nil {
			err = t.dir.Remove()
		}
		if err != nil && ctx.Err() == nil {
			ts.log.Warn("could not remove a reference container", "container", container.ShortID(t.original.Record().Container), "err", err)
		}
	}
}

// dropImage removes the unused reference containers of an image, so that the image can be removed.
func (ts *references) dropImage(ctx context.Context, image string) {
	ts.drop(ctx, func(t *reference) bool { return t.shape.Image == image })
}

// needed returns a function that reports whether a reference container is needed: either this process has
// made it, or a container that is kept may use it.
func (ts *references) needed(keep func(task.AttemptID) bool) func(task.AttemptID) bool {
	recorded := sync.OnceValue(func() map[string]bool { return ts.dirs.References(keep) })
	return func(t task.AttemptID) bool {
		return ts.has(t) || recorded() == nil || recorded()[string(t.Task)]
	}
}

// reap removes reference containers that are not needed, and starts needed ones again that ended with the engine.
func (ts *references) reap(ctx context.Context, found []container.Summary, needed func(task.AttemptID) bool) (err error) {
	for _, c := range found {
		switch {
		case !needed(c.AttemptID):
			err = errors.Join(err, ts.driver.Remove(ctx, c.ID))
		case c.Exited:
			if err := ts.driver.Restart(ctx, c.ID); err != nil {
				ts.log.Warn("could not restart a reference container", "container", container.ShortID(c.ID), "err", err)
			}
		}
	}
	return err
}
