package direct

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/system"

	"ecs/agent/runtime/container"
	"ecs/agent/runtime/direct/oci"
	"ecs/agent/runtime/docker"
	"ecs/agent/runtime/egress"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// referenceIdleTimeout is how long an unused reference container is kept.
	referenceIdleTimeout = 5 * time.Minute
	// maxIdleReferences is how many unused reference containers are kept. The least recently used are removed first.
	maxIdleReferences = 16
	// minAgeToReplace is how old a reference container must be before a failed start causes its replacement. When a
	// container fails to start, the reference container that it was copied from may be broken, so the agent replaces
	// the reference container. But the fault may also lie with the task. The minimum age keeps a task that always fails
	// from causing constant replacements.
	minAgeToReplace = 30 * time.Second
)

// reference is a reference container: an idle Docker container whose configuration other containers copy.
//
// To start a container without Docker, the agent copies that configuration and changes the resource limits. The new
// container uses either the image layers of the reference container or layers that the agent has unpacked itself
// (package unpackstore).
//
// A reference container keeps running, because `docker system prune` removes stopped containers, and then their images
// and networks.
type reference struct {
	// shape holds the reference container's settings, as docker.ReferenceShape returns them. shape.Image is empty if
	// the containers that copy this configuration use only layers that the agent has unpacked itself. The reference
	// container then runs an empty image (docker.EmptyImage).
	shape     task.Shape
	network   networkSettings
	attemptID task.AttemptID
	createdAt time.Time
	// ready is closed when the creation of the container has succeeded or failed. The next group of fields (Reference
	// through err) may be read only after that.
	ready chan struct{}

	*oci.Reference
	inDocker   container.Backend // inDocker controls this container. It is nil if Docker has not created it.
	dir        container.Dir
	watch      *container.Lifetime // watch owns the goroutine that waits for the container to end.
	stopSignal string              // stopSignal is the stop signal that the image names.
	bridge     *egress.Bridge      // bridge is nil if the container has no network.
	err        error

	// references.mu guards the fields below.
	users    int
	lastUsed time.Time
	// retired is true if this reference container has failed or ended. New containers then get a new reference
	// container.
	retired bool
	// retryAt is set if this reference container has shown that containers like it can't be started without Docker.
	// Docker starts them until retryAt. After that, the agent creates a new reference container and tries again without
	// Docker.
	retryAt time.Time
}

func (ref *reference) usable() bool {
	return !ref.retired && (ref.retryAt.IsZero() || time.Now().Before(ref.retryAt))
}

// references manages the reference containers, the idle Docker containers whose configuration is copied for tasks. It
// creates them on demand, counts the containers that use each one, and removes them again.
type references struct {
	engine  *docker.Engine
	driver  *docker.Driver
	images  *docker.Images
	empty   *docker.EmptyImage
	network *egress.Network // network is nil if tasks can't have a network.
	dirs    *container.Dirs
	starts  *container.StartQueue
	dirName string // dirName is the name of the directory that holds the containers started without Docker.
	life    *container.Lifetime
	log     *slog.Logger

	mu     sync.Mutex
	all    []*reference          // all lists the reference containers of this process.
	usedBy map[string]*reference // usedBy maps a container's id to the reference container that it copies.
}

// findOrAdd returns the reference container (an idle Docker container whose configuration is copied) for the given
// settings. It records that the container with the given id uses this reference container.
//
// If none matches, findOrAdd adds an entry to rs.all and sets isNew. The caller must then call createInBackground.
// Until that creation ends, the entry's user count is one higher, so that the entry is not removed as unused.
func (rs *references) findOrAdd(s task.Shape, network networkSettings, id string) (ref *reference, isNew bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	i := slices.IndexFunc(rs.all, func(other *reference) bool {
		return other.shape == s && other.network == network && other.usable()
	})
	if i >= 0 {
		ref = rs.all[i]
	} else {
		isNew = true
		ref = &reference{
			shape:     s,
			network:   network,
			createdAt: time.Now(),
			attemptID: docker.NewReferenceID(),
			ready:     make(chan struct{}),
			users:     1,
		}
		rs.all = append(rs.all, ref)
		rs.usedBy[string(ref.attemptID.Task)] = ref
	}
	ref.users++
	rs.usedBy[id] = ref
	return ref, isNew
}

// release records that the container with the given id no longer needs its reference container, the idle Docker
// container whose configuration it has copied. It is idempotent.
func (rs *references) release(id string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if ref := rs.usedBy[id]; ref != nil {
		delete(rs.usedBy, id)
		ref.users--
		ref.lastUsed = time.Now()
	}
}

func (rs *references) retire(ref *reference) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	ref.retired = true
}

// outdated reports whether new containers should no longer copy their configuration from the reference container ref.
// That is the case if ref has failed or exited. It is also the case if ref has a network, and the machine's network
// settings have changed since ref was created.
func (rs *references) outdated(ref *reference) bool {
	if ref.bridge != nil && ref.network != networkSettingsOf(rs.network.LastOffer()) {
		return true
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return ref.retired
}

// has reports whether this process has a reference container with the given id. Reference containers run no task, but
// each has a made-up attempt ID (see docker.NewReferenceID).
func (rs *references) has(id task.AttemptID) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return slices.ContainsFunc(rs.all, func(ref *reference) bool { return ref.attemptID == id })
}

// takeUnused deletes unneeded reference containers from rs.all and returns them. A reference container is unneeded if
// it has no users and any of these conditions holds:
//
//   - It is no longer usable.
//   - It has been unused for referenceIdleTimeout.
//   - There are too many unused ones. Only the maxIdleReferences most recently used are kept.
//   - The optional function evict returns true for it.
func (rs *references) takeUnused(evict func(*reference) bool) (taken []*reference) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	slices.SortFunc(rs.all, func(a, b *reference) int { return b.lastUsed.Compare(a.lastUsed) })
	idle := 0
	rs.all = slices.DeleteFunc(rs.all, func(ref *reference) bool {
		if ref.users > 0 {
			return false
		}
		worthKeeping := ref.usable() && idle < maxIdleReferences && time.Since(ref.lastUsed) < referenceIdleTimeout
		if worthKeeping && (evict == nil || !evict(ref)) {
			idle++
			return false
		}
		taken = append(taken, ref)
		return true
	})
	return taken
}

// acquire returns a reference container, an idle Docker container whose configuration a new container can copy. It
// creates one if necessary. The parameters s and id are the settings and the ID of the new container. If acquire
// succeeds, the caller must later call release with the same ID.
func (rs *references) acquire(ctx context.Context, s task.Shape, id string) (*reference, error) {
	network, err := networkSettingsFor(ctx, rs.network, s)
	if err != nil {
		return nil, err
	}
	ref, isNew := rs.findOrAdd(docker.ReferenceShape(s), network, id)
	if isNew {
		rs.createInBackground(ref)
	}
	select {
	case <-ref.ready:
		err = ref.err
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		rs.release(id)
		return nil, err
	}
	return ref, nil
}

// prepare makes sure that a reference container with the given settings exists, and creates it in the background if
// necessary. A reference container is an idle Docker container. By copying its configuration, the agent can later start
// containers without Docker and without delay. prepare returns false if it is already known that only Docker can start
// containers with these settings.
func (rs *references) prepare(s task.Shape) bool {
	var network networkSettings
	if s.Network == task.NetworkEgress {
		if rs.network == nil {
			return false
		}
		if rs.network.LastOffer().Name == "" {
			return true
		}
		network = networkSettingsOf(rs.network.LastOffer())
	}
	id := rand.Text()
	ref, isNew := rs.findOrAdd(docker.ReferenceShape(s), network, id)
	defer rs.release(id)
	if isNew {
		rs.createInBackground(ref)
	}
	if !wait.IsClosed(ref.ready) {
		return network.whyUnsupported() == ""
	}
	return !errors.As(ref.err, new(oci.Unsupported))
}

// createInBackground creates a reference container, and then closes ref.ready. A reference container is an idle Docker
// container whose configuration is copied to start containers without Docker. Several starts may be waiting for the
// same one, so the creation has its own goroutine and goes on if a start is cancelled.
func (rs *references) createInBackground(ref *reference) {
	rs.life.Go(func() {
		ref.err = rs.create(rs.life, ref)
		if errors.As(ref.err, new(oci.Unsupported)) {
			rs.log.Info("containers of this kind can't be started directly, so the engine starts them",
				"image", ref.shape.Image, "network", ref.shape.Network, "why", ref.err)
			rs.mu.Lock()
			ref.retryAt = time.Now().Add(referenceIdleTimeout)
			rs.mu.Unlock()
		} else if ref.err != nil {
			rs.retire(ref)
		}
		rs.release(string(ref.attemptID.Task))
		close(ref.ready)
		rs.removeUnused(rs.life, nil)
	})
}

// create starts a reference container in Docker, and reads that container's configuration. The agent copies the
// configuration to start other containers without Docker.
func (rs *references) create(ctx context.Context, ref *reference) error {
	if why := ref.network.whyUnsupported(); why != "" {
		return oci.Unsupported(why)
	}
	engine, err := rs.engine.Facts(ctx)
	if err != nil {
		return err
	}
	shape := ref.shape
	if shape.Image == "" {
		shape.Image, err = rs.empty.ID(ctx)
		if err != nil {
			return fmt.Errorf("create the image of a reference container: %w", err)
		}
	}

	plan, err := rs.dirs.Plan(ref.attemptID, shape)
	if err != nil {
		return fmt.Errorf("create a reference container: %w", err)
	}
	ref.inDocker, err = rs.driver.Build(ctx, plan)
	if err != nil {
		return errors.Join(fmt.Errorf("create a reference container: %w", err), plan.Dir.Remove())
	}
	ref.dir = plan.Dir
	ref.watch = container.NewLifetime(rs.life)
	if _, err := rs.starts.Launch(ctx, ref.inDocker); err != nil {
		return fmt.Errorf("start a reference container: %w", err)
	}
	// Stop copying the reference container's configuration once the container ends. It may have ended because Docker
	// restarted with different settings, which would make the configuration outdated.
	ref.watch.Go(func() {
		_, _ = ref.inDocker.Wait(ref.watch)
		rs.retire(ref)
	})

	image, err := rs.images.Config(ctx, shape.Image)
	if err != nil {
		return err
	}
	state, err := ref.inDocker.State(ctx)
	if err != nil {
		return err
	}
	ref.stopSignal = image.StopSignal
	driverDir := filepath.Join(engine.DockerRootDir, engine.Driver)
	ref.Reference, err = oci.ReadReference(state.PID, driverDir, limitsOf(ref.shape, engine.Info))
	if err != nil {
		return err
	}
	typicalDir := filepath.Join(docker.DataDir(engine.Info), rs.dirName, filepath.Base(ref.dir.Path))
	if !ref.Fits(typicalDir) {
		return oci.Unsupported("the image has too many layers")
	}
	if ref.network.name != "" {
		ref.bridge, err = openBridge(ref.Reference, ref.network)
	}
	return err
}

// limitsOf returns the resource limits that a container with the settings s would have if Docker started it.
func limitsOf(s task.Shape, engine system.Info) oci.Limits {
	r := docker.Limits(s, engine)
	return oci.Limits{
		Memory:     r.Memory,
		MemorySwap: r.MemorySwap,
		CPUShares:  r.CPUShares,
		NanoCPUs:   r.NanoCPUs,
		Pids:       *r.PidsLimit,
		Shm:        docker.ShmSize(s.Resources),
	}
}

// removeUnused removes unused reference containers from Docker, but keeps a few recently used ones for later tasks.
// evict may be nil. If it returns true for an unused container, that container is removed even if it was used recently.
// If a removal fails, the periodic cleanup (reap) retries it.
func (rs *references) removeUnused(ctx context.Context, evict func(*reference) bool) {
	for _, ref := range rs.takeUnused(evict) {
		if ref.inDocker == nil {
			continue
		}
		err := ref.inDocker.Remove(ctx)
		ref.watch.End(nil)
		if err == nil {
			err = ref.dir.Remove()
		}
		if err != nil && ctx.Err() == nil {
			id := container.ShortID(ref.inDocker.Record().Container)
			rs.log.Warn("could not remove a reference container", "container", id, "err", err)
		}
	}
}

// removeUnusedOfImage removes the reference containers that run the given image and that no other container depends on.
// A reference container is an idle Docker container that serves as a template. Docker would refuse to remove the image
// while such a container exists.
func (rs *references) removeUnusedOfImage(ctx context.Context, image string) {
	rs.removeUnused(ctx, func(ref *reference) bool { return ref.shape.Image == image })
}

// needed returns a function that reports whether a reference container must be kept. That is the case if this agent
// process has created it, or if an attempt whose own container is being kept may use it. The callback "keep" reports
// whether an attempt's container is being kept.
func (rs *references) needed(keep func(task.AttemptID) bool) func(task.AttemptID) bool {
	// usedByAttempts returns the ids of the reference containers that the attempts use, according to their record
	// files. It returns nil if a file is damaged or can't be read. All reference containers are then kept, because any
	// of them may be in use.
	usedByAttempts := sync.OnceValue(func() map[string]bool { return rs.dirs.References(keep) })
	return func(id task.AttemptID) bool {
		return rs.has(id) || usedByAttempts() == nil || usedByAttempts()[string(id.Task)]
	}
}

// reap removes each of the given reference containers (idle Docker containers whose configuration is copied for tasks)
// that is no longer needed. If one is still needed but has exited, reap restarts it. Reference containers exit when
// Docker stops.
func (rs *references) reap(
	ctx context.Context, found []container.Summary, needed func(task.AttemptID) bool,
) (err error) {
	for _, c := range found {
		switch {
		case !needed(c.AttemptID):
			err = errors.Join(err, rs.driver.Remove(ctx, c.ID))
		case c.Exited:
			if err := rs.driver.Restart(ctx, c.ID); err != nil {
				rs.log.Warn("could not restart a reference container", "container", container.ShortID(c.ID), "err", err)
			}
		}
	}
	return err
}
