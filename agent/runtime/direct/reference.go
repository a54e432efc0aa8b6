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
	// referenceIdle is how long a reference container is kept after its last use as a template for other containers.
	referenceIdle = 5 * time.Minute
	// maxIdleReferences is how many unused reference containers are kept. The least recently used are removed first.
	maxIdleReferences = 16
	// referenceDoubted is the minimum age for replacing a reference container on suspicion. If a container fails to
	// start, the reference container that was its template may be broken, and is replaced. But the task may be at fault
	// instead. The minimum age keeps such a task from causing constant replacements.
	referenceDoubted = 30 * time.Second
)

// reference is a reference container: an idle container that Docker has started, and that serves as a template.
//
// To start a container without Docker, the agent copies the configuration of a reference container and changes the
// resource limits. The new container uses either the image layers of the reference container or layers that the agent
// has unpacked itself (package unpackstore).
//
// A reference container keeps running, because `docker system prune` removes stopped containers, and then their images
// and networks.
type reference struct {
	// shape holds the reference container's settings, as docker.ReferenceShape returns them. shape.Image is empty if
	// the containers that copy this template need no image layers from Docker. The reference container then runs
	// docker.EmptyImage.
	shape     task.Shape
	attached  attachment
	attemptID task.AttemptID
	made      time.Time
	// ready is closed when the creation of the container has succeeded or failed. The next group of fields (Reference
	// through err) may be read only after that.
	ready chan struct{}

	*oci.Reference
	original   container.Backend // original controls this container through Docker. It is nil if creation failed.
	dir        container.Dir
	watch      *container.Lifetime // watch owns the goroutine that waits for the container to end.
	stopSignal string              // stopSignal is the stop signal that the image names.
	bridge     *egress.Bridge      // bridge is nil if the container has no network.
	err        error

	// references.mu guards the fields below.
	users int
	used  time.Time
	// retired is true if this reference container has failed or ended. It then no longer serves as a template for new
	// containers, and another reference container is created for them.
	retired bool
	// retryAt is set if it has turned out that only Docker can start containers with the settings in shape. After
	// retryAt, the agent creates a new reference container as a template, and tries again to start them without Docker.
	retryAt time.Time
}

func (ref *reference) usable() bool {
	return !ref.retired && (ref.retryAt.IsZero() || time.Now().Before(ref.retryAt))
}

// references manages the reference containers, which are idle Docker containers that serve as templates for the tasks'
// containers. It makes them on demand, counts the containers that use each one, and removes them again.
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
	all    []*reference          // all lists the reference (template) containers of this process.
	usedBy map[string]*reference // usedBy maps a container's id to the reference container that is its template.
}

// The use method returns the reference container that is the template for the settings s. It records that the container
// with the given id uses that template.
//
// If no reference container matches, it adds an entry to rs.all and sets isNew. The caller must then call begin, which
// creates the reference container. Until that work ends, ref.users is one higher, which protects the entry from
// removal.
func (rs *references) use(s task.Shape, to attachment, id string) (ref *reference, isNew bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	i := slices.IndexFunc(rs.all, func(other *reference) bool {
		return other.shape == s && other.attached == to && other.usable()
	})
	if i >= 0 {
		ref = rs.all[i]
	} else {
		isNew = true
		ref = &reference{
			shape:     s,
			attached:  to,
			made:      time.Now(),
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

// release records that the container with the given id no longer needs its template, the reference container. It is
// idempotent.
func (rs *references) release(id string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if ref := rs.usedBy[id]; ref != nil {
		delete(rs.usedBy, id)
		ref.users--
		ref.used = time.Now()
	}
}

func (rs *references) retire(ref *reference) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	ref.retired = true
}

// outdated reports whether ref is no longer used for new containers, because ref has failed or ended, or because the
// machine's network settings have changed.
func (rs *references) outdated(ref *reference) bool {
	if ref.bridge != nil && ref.attached != attachmentOf(rs.network.LastOffer()) {
		return true
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return ref.retired
}

// has reports whether this process has a reference container with the given id. Reference containers are templates and
// run no task, but they are identified by generated attempt IDs (see docker.NewReferenceID).
func (rs *references) has(id task.AttemptID) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return slices.ContainsFunc(rs.all, func(ref *reference) bool { return ref.attemptID == id })
}

// takeUnused removes the reference (template) containers that are no longer needed from rs.all, and returns them.
//
// A reference container always stays while another container uses it. An unused one is removed if it is no longer
// usable, has been idle for referenceIdle, or is not among the maxIdleReferences most recently used. The parameter
// "also" is an optional function that selects further unused ones for removal.
func (rs *references) takeUnused(also func(*reference) bool) (taken []*reference) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	slices.SortFunc(rs.all, func(a, b *reference) int { return b.used.Compare(a.used) })
	idle := 0
	rs.all = slices.DeleteFunc(rs.all, func(ref *reference) bool {
		if ref.users > 0 {
			return false
		}
		worthKeeping := ref.usable() && idle < maxIdleReferences && time.Since(ref.used) < referenceIdle
		if worthKeeping && (also == nil || !also(ref)) {
			idle++
			return false
		}
		taken = append(taken, ref)
		return true
	})
	return taken
}

// acquire returns the reference container that is the template for containers with the settings s, and makes it if
// necessary. id names the container that will use the template. Unless acquire returns an error, release must be called
// with the same id later.
func (rs *references) acquire(ctx context.Context, s task.Shape, id string) (*reference, error) {
	to, err := attachmentFor(ctx, rs.network, s)
	if err != nil {
		return nil, err
	}
	ref, isNew := rs.use(docker.ReferenceShape(s), to, id)
	if isNew {
		rs.begin(ref)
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

// expect prepares for a later container with the settings s. That container will need a template with the same
// settings, called a reference container. If there is none, expect starts creating one in the background. The result is
// false if it is already known that only Docker can start containers with these settings.
func (rs *references) expect(s task.Shape) bool {
	var to attachment
	if s.Network == task.NetworkEgress {
		if rs.network == nil {
			return false
		}
		if rs.network.LastOffer().Name == "" {
			return true
		}
		to = attachmentOf(rs.network.LastOffer())
	}
	id := rand.Text()
	ref, isNew := rs.use(docker.ReferenceShape(s), to, id)
	defer rs.release(id)
	if isNew {
		rs.begin(ref)
	}
	if !wait.IsClosed(ref.ready) {
		return to.obstacle() == ""
	}
	return !errors.As(ref.err, new(oci.Unsupported))
}

// begin creates the reference container ref, a template for other containers. Several of them may be waiting for ref,
// so the work runs in the background, where cancelling one of them does not stop it.
func (rs *references) begin(ref *reference) {
	rs.life.Go(func() {
		ref.err = rs.make(rs.life, ref)
		if errors.As(ref.err, new(oci.Unsupported)) {
			rs.log.Info("containers of this kind can't be started directly, so the engine starts them",
				"image", ref.shape.Image, "network", ref.shape.Network, "why", ref.err)
			rs.mu.Lock()
			ref.retryAt = time.Now().Add(referenceIdle)
			rs.mu.Unlock()
		} else if ref.err != nil {
			rs.retire(ref)
		}
		rs.release(string(ref.attemptID.Task))
		close(ref.ready)
		rs.drop(rs.life, nil)
	})
}

// The make method has Docker start a reference container. It then reads the container's configuration, which serves as
// a template for other containers.
func (rs *references) make(ctx context.Context, ref *reference) error {
	if why := ref.attached.obstacle(); why != "" {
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
	ref.original, err = rs.driver.Build(ctx, plan)
	if err != nil {
		return errors.Join(fmt.Errorf("create a reference container: %w", err), plan.Dir.Remove())
	}
	ref.dir = plan.Dir
	ref.watch = container.NewLifetime(rs.life)
	if _, err := rs.starts.Launch(ctx, ref.original); err != nil {
		return fmt.Errorf("start a reference container: %w", err)
	}
	// When the reference container ends, it stops being a template for new containers. It may have ended because Docker
	// restarted with different settings, which would make its configuration outdated.
	ref.watch.Go(func() {
		_, _ = ref.original.Wait(ref.watch)
		rs.retire(ref)
	})

	image, err := rs.images.Config(ctx, shape.Image)
	if err != nil {
		return err
	}
	state, err := ref.original.State(ctx)
	if err != nil {
		return err
	}
	ref.stopSignal = image.StopSignal
	driverDir := filepath.Join(engine.DockerRootDir, engine.Driver)
	ref.Reference, err = oci.Learn(state.PID, driverDir, limitsOf(ref.shape, engine.Info))
	if err != nil {
		return err
	}
	typicalDir := filepath.Join(docker.DataDir(engine.Info), rs.dirName, filepath.Base(ref.dir.Path))
	if !ref.Fits(typicalDir) {
		return oci.Unsupported("the image has too many layers")
	}
	if ref.attached.network != "" {
		ref.bridge, err = openBridge(ref.Reference, ref.attached)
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

// drop removes the reference (template) containers that are no longer needed. takeUnused selects them, and explains the
// parameter "also". If a removal fails, the method reap retries it later.
func (rs *references) drop(ctx context.Context, also func(*reference) bool) {
	for _, ref := range rs.takeUnused(also) {
		if ref.original == nil {
			continue
		}
		err := ref.original.Remove(ctx)
		ref.watch.End(nil)
		if err == nil {
			err = ref.dir.Remove()
		}
		if err != nil && ctx.Err() == nil {
			id := container.ShortID(ref.original.Record().Container)
			rs.log.Warn("could not remove a reference container", "container", id, "err", err)
		}
	}
}

// dropImage removes the unused reference (template) containers that run an image, so that the image can be removed.
func (rs *references) dropImage(ctx context.Context, image string) {
	rs.drop(ctx, func(ref *reference) bool { return ref.shape.Image == image })
}

// needed returns a function that reports whether a reference (template) container must be kept. That is the case if
// this process has created it, or if an attempt's container may still use it. Only the attempts for which keep returns
// true count.
func (rs *references) needed(keep func(task.AttemptID) bool) func(task.AttemptID) bool {
	// An attempt's record file names the reference container that is its template, if any. recorded returns those names
	// for the attempts that keep selects. It returns nil if some record files can't be read. All reference containers
	// are then kept, because any of them may be in use.
	recorded := sync.OnceValue(func() map[string]bool { return rs.dirs.References(keep) })
	return func(id task.AttemptID) bool {
		return rs.has(id) || recorded() == nil || recorded()[string(id.Task)]
	}
}

// reap goes through the reference (template) containers in found, and removes those that are not needed. It restarts a
// needed container that has exited, which happens when the engine stops.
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
