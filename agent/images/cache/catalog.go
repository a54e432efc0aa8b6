// Package cache lists the images that the agent has fetched. It removes images that are obsolete or damaged. When disk
// space is needed, it also removes unused images.
//
// An image comes from a registry or from the cluster's object store. The node either unpacks it itself (package
// unpackstore), or keeps it in Docker Engine. The Catalog lists all of these images. It also decides which of the
// layers on the node an owner may reuse without downloading them.
package cache

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"ecs/agent/images/damage"
	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore"
	"ecs/internal/task"
)

// Config holds the settings of Open.
type Config struct {
	Engine   runtime.ImageStore
	Unpacked *unpackstore.Store
	Damage   *damage.Detector
	// Repository is the repository in which this agent tags the images that it loads into the engine.
	Repository string
	// Offered reports whether tasks may use the images that the operator has pulled from a repository.
	Offered func(repository string) bool
	// Dir is the directory in which the Catalog saves its list of the engine's images. If Dir is "", the list is not
	// saved.
	Dir string
	Log *slog.Logger
}

// Catalog lists the images that the agent has fetched. It is safe for concurrent use.
type Catalog struct {
	cfg    Config
	engine *engineImages
	// deleted holds the ids of the stored images that the cluster has deleted, but of which this node still has an
	// unpacked copy.
	deleted sync.Map
}

// Open returns the Catalog that is saved in Config.Dir, or an empty one.
func Open(cfg Config) *Catalog { return &Catalog{cfg: cfg, engine: openEngineImages(cfg)} }

// Save writes the times of last use to the disk. All other changes are saved when they happen.
func (c *Catalog) Save() { c.engine.save() }

// Close waits for the writes that are in progress, and saves the Catalog.
func (c *Catalog) Close() {
	c.engine.file.Wait()
	c.Save()
}

// Query says which image a task needs.
type Query struct {
	// Name identifies the image. For an image from a registry, it is repository@digest. For a stored image, it is the
	// random id with which agents fetch the image (task.ImageKey).
	Name string
	// Ref is the reference as the task gives it.
	Ref   string
	Owner string
	// Unpacked is true if the task's container can use an image that the agent has unpacked. An image in the engine
	// works for every container.
	Unpacked bool
}

// Repository returns the repository of an image from a registry. It returns "" for a stored image.
func (q Query) Repository() string {
	repository, _, _ := splitName(q.Name)
	return repository
}

// splitName splits the name of an image from a registry. For a stored image, it returns empty strings and false.
func splitName(name string) (repository, digest string, fromRegistry bool) {
	repository, digest, fromRegistry = strings.Cut(name, "@")
	if !fromRegistry {
		return "", "", false
	}
	return repository, digest, true
}

// Find returns the node's copy of an image, and records its use. The caller must have checked that q.Owner has access
// to the image's name.
//
// Find returns runtime.ErrNoImage if the node has no copy. It returns the same error if the owner must first download
// some of the copy's layers to prove that it has access to them too.
func (c *Catalog) Find(ctx context.Context, q Query) (runtime.NodeImage, error) {
	if q.Unpacked {
		c.cfg.Unpacked.MarkDamaged(c.cfg.Damage.DamagedDirs()...)
		if image, ok := c.cfg.Unpacked.Find(q.Name, q.Owner, q.Ref); ok {
			return runtime.NodeImage{ID: image.ID, Platform: image.Platform}, nil
		}
	}
	// Check the agent's own list before asking the engine. Docker's containerd image store shows a tag before the image
	// is fully unpacked, so the tag alone does not prove that the image is usable.
	if tag := c.engine.tag(q.Name); c.engine.use(tag, q) {
		image, err := c.cfg.Engine.Inspect(ctx, tag)
		if !errors.Is(err, runtime.ErrNoImage) {
			return image, err
		}
		c.engine.forget(tag)
	}
	if q.Repository() == "" || !c.engine.wasPulled(q.Name) && !c.cfg.Offered(q.Repository()) {
		return runtime.NodeImage{}, runtime.ErrNoImage
	}
	// Look for an image that the engine has pulled itself. q.Name has the form repository@digest, and the engine knows
	// such a name only if it has pulled the image from that repository. A match thus proves that the image came from
	// the repository, so any owner with access to the repository may use the image.
	image, err := c.cfg.Engine.Inspect(ctx, q.Name)
	if err == nil {
		c.engine.usePulled(q, image)
	} else if errors.Is(err, runtime.ErrNoImage) {
		c.engine.forget(q.Name)
	}
	return image, err
}

// Image is a snapshot of one entry of a Catalog.
type Image struct {
	// Handle identifies this copy of the image: by its id if Unpacked is set, and by its name in the engine otherwise.
	Handle   string
	Unpacked bool
	// Name is repository@digest, or the task.ImageKey of a stored image. It is empty if this entry is not a real image,
	// but a layer that belongs to no image any more. Such layers are listed too, so that they get removed.
	Name  string
	Owner string
	// Refs lists the references with which tasks have most recently asked for the image.
	Refs   []string
	Layers []Layer
	Used   time.Time
	// Usable is false for an image that is damaged or incomplete.
	Usable bool
	// Foreign means that the image was pulled into the engine by someone other than the agent, such as the operator.
	// The agent never removes such an image.
	Foreign bool
	// Deleted means that the image was deleted from the cluster's object store.
	Deleted bool
	// InUse means that a task runs the image, or that the image is being fetched.
	InUse bool
}

// Layer is one layer of an Image. It is saved as JSON.
type Layer struct {
	// ID depends on the kind of layer:
	//   - For a layer that the agent has unpacked, it is the layer's directory.
	//   - For a layer of a stored image in the engine, it is the layer's id in the object store.
	//   - For any other layer in the engine, it is the digest of the uncompressed layer.
	ID string `json:"id"`
	// Bytes is the layer's size on the disk, which may be an estimate.
	Bytes int64 `json:"bytes"`
	// Zstd is true if the layer belongs to a stored image and is compressed with zstd. The engine may hold the same
	// layer uncompressed, if an older version of the agent loaded it. The two copies have the same ID but different
	// digests, so a layer is reused only if both ID and Zstd match.
	Zstd bool `json:"zstd,omitempty"`
	// Downloaded is true if the layer's bytes came from the image's own repository. Every owner with access to that
	// repository may then use the layer. It is not enough that a manifest in the repository lists the layer, because a
	// manifest can list anyone's private layer.
	Downloaded bool `json:"downloaded,omitempty"`
}

// List returns all images. It also marks the images that tasks are using: their time of last use becomes the current
// time. The parameter "running" holds the digests of those images, grouped by the tasks' owner.
func (c *Catalog) List(running map[string][]string) []Image {
	users := make(map[string][]string)
	for owner, digests := range running {
		for _, digest := range digests {
			users[digest] = append(users[digest], owner)
		}
	}
	all := c.engine.list(users)
	for _, item := range c.cfg.Unpacked.List() {
		_, deleted := c.deleted.Load(item.ID)
		image := Image{Handle: item.ID, Unpacked: true, Name: item.Name, Owner: item.Owner, Refs: item.Refs,
			Used: item.Used, Usable: !item.Unusable, Deleted: deleted}
		for _, part := range item.Parts {
			image.Layers = append(image.Layers, Layer{ID: part.Dir, Bytes: max(1, part.Bytes)})
		}
		if isRunning(users, item.Name, item.Digest, item.Owner) {
			image.InUse = true
			image.Used = time.Now()
			c.cfg.Unpacked.Touch(item.ID)
		}
		all = append(all, image)
	}
	return all
}

// isRunning reports whether any task uses the given image. The map `users` lists, for each digest, the owners whose
// tasks use it. All owners share one copy of an image from a registry, so any owner's task counts. Each owner has a
// separate copy of a stored image, so a task counts only if it belongs to the given owner.
func isRunning(users map[string][]string, name, digest, owner string) bool {
	if _, _, fromRegistry := splitName(name); fromRegistry {
		return len(users[digest]) > 0
	}
	return slices.Contains(users[digest], owner)
}

// Refs lists the images and layers that this node has. The list contains:
//
//   - the references of all usable images
//   - an entry for each layer, once for every owner who may use that layer without downloading it again
//
// The leader uses the list to place tasks. When an image disappears from the list, the agent removes the image's warm
// containers.
func (c *Catalog) Refs() (all []string) {
	for _, image := range c.List(nil) {
		if image.Usable && !image.Deleted {
			all = append(all, image.Refs...)
		}
	}
	add := func(owner, content string) { all = append(all, task.StoredLayerRef(owner, content)) }
	c.cfg.Unpacked.EachOwned(add)
	c.engine.eachStoredLayer(add)
	return all
}

// Has reports whether the node has a usable registry image that passes a test. The test is the given function, which
// receives each image's repository and digest.
func (c *Catalog) Has(matches func(repository, digest string) bool) bool {
	return slices.ContainsFunc(c.List(nil), func(image Image) bool {
		repository, digest, fromRegistry := splitName(image.Name)
		return fromRegistry && image.Usable && matches(repository, digest)
	})
}

// LastDigest returns the digest for an image reference, such as "busybox:1", from the registry images on this node. If
// tasks have used that reference for several images, it picks the most recently used one. It returns "" if the node has
// no usable image for the reference.
func (c *Catalog) LastDigest(ref string) (digest string) {
	var last time.Time
	for _, image := range c.List(nil) {
		if image.Usable && slices.Contains(image.Refs, ref) && image.Used.After(last) {
			_, digest, _ = splitName(image.Name)
			last = image.Used
		}
	}
	return digest
}

// remove removes an image from the node and from the Catalog. Just before that, it calls the function release, which
// removes the warm containers that use the image. It returns runtime.ErrImageInUse if a container still uses the image.
//
// If the image is already gone, or if the operator has tagged it in order to keep it, remove only drops the Catalog's
// entry and returns false.
func (c *Catalog) remove(ctx context.Context, image Image, release func(id string)) (removed bool, _ error) {
	if image.Unpacked {
		release(image.Handle)
		// If the image was deleted from the object store, its next version may reuse some of its layers. So the node
		// keeps each layer that still exists in the object store.
		_, keepLayers := c.deleted.Load(image.Handle)
		if err := c.cfg.Unpacked.Remove(image.Handle, keepLayers); err != nil {
			return false, err
		}
		c.deleted.Delete(image.Handle)
		return true, nil
	}
	found, err := c.cfg.Engine.Inspect(ctx, image.Handle)
	if errors.As(err, new(*runtime.UnreadableImage)) {
		found.ID = c.cfg.Damage.IDOf(image.Handle)
		err = nil
	}
	// The engine pulls images for the agent by digest, so they have no tag. If such an image has a tag, the operator
	// has added the tag and wants to keep the image.
	belongsToAgent := !found.Tagged || task.IsStoredImage(image.Handle)
	if err == nil && belongsToAgent {
		release(found.ID)
		err = c.cfg.Engine.Remove(ctx, image.Handle)
		removed = err == nil
	}
	if err != nil && !errors.Is(err, runtime.ErrNoImage) {
		return false, err
	}
	c.engine.forget(image.Handle)
	return removed, nil
}
