package images

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"ecs/agent/images/listfile"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	// keepReplaced is how long the node keeps an image after the cluster's object store has dropped it. A newer version
	// of the image can then reuse the layers that both have in common. The node cannot keep just those layers, because
	// the engine deletes layers that belong to no image.
	keepReplaced = 24 * time.Hour
	// maxRefs limits the length of loadedImage.Refs, which the agent reports to the leader.
	maxRefs = 8
)

// inventory lists the images that this agent has loaded into the engine from the cluster's object store. Its methods
// are safe for concurrent use.
type inventory struct {
	file *listfile.File

	mu     sync.Mutex
	images map[task.ImageKey]*loadedImage
}

type loadedImage struct {
	Owner  string        `json:"owner"`
	Layers []loadedLayer `json:"layers"`
	// Refs are the references with which tasks have asked for the image.
	Refs []string  `json:"refs"`
	Used time.Time `json:"used"`
	// Gone is the time at which the agent noticed that the cluster no longer has the image. Gone is zero while the
	// cluster has the image.
	Gone     time.Time `json:"gone,omitzero"`
	Complete bool      `json:"complete"`
	// Contents are the content digests of the image's layers. The leader uses them to place tasks on nodes that already
	// have the layers.
	Contents []string `json:"contents,omitempty"`
	// Borrowed lists the layers that needed no download, because Docker Engine already had them from another source
	// than the object store, such as a registry. These are always the image's lowest layers. Each entry is the digest
	// by which the engine knows the layer.
	Borrowed []string `json:"borrowed,omitempty"`
	loading  bool
}

type loadedLayer struct {
	ID    string `json:"id"`
	Bytes int64  `json:"bytes"` // This is the size of the unpacked layer.
	// Zstd is true if the layer is compressed with zstd. Earlier releases of the agent loaded such layers into the
	// engine uncompressed. The two forms have the same ID but different digests, so one cannot stand in for the other.
	// With this field, they compare as unequal in loadedImage.shares.
	Zstd bool `json:"zstd,omitempty"`
}

func openInventory(path string, log *slog.Logger) *inventory {
	v := &inventory{file: listfile.New(path, log), images: make(map[task.ImageKey]*loadedImage)}
	for key, image := range listfile.Read[task.ImageKey, loadedImage](v.file, "stored images will be fetched again") {
		v.images[key] = &image
	}
	return v
}

// touch records that a task asks for an image, and reports whether the image was loaded completely.
func (v *inventory) touch(key task.ImageKey, ref string) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	image := v.images[key]
	if image == nil || !image.Complete {
		return false
	}
	image.Used, image.Gone = time.Now(), time.Time{}
	if !slices.Contains(image.Refs, ref) {
		image.Refs = append(image.Refs[max(0, len(image.Refs)+1-maxRefs):], ref)
	}
	return true
}

// list returns the completely loaded images, each with its task.ImageKey as its name. The parameter running has, for
// each owner, the digests of the images that the owner's tasks are using. As a side effect, those images get the
// current time as their time of last use.
func (v *inventory) list(running map[string][]string) (all []cached) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for key, image := range v.images {
		inUse := slices.ContainsFunc(image.Refs, func(ref string) bool {
			_, digest, _ := strings.Cut(ref, "@")
			return slices.Contains(running[image.Owner], digest)
		})
		if inUse {
			image.Used = time.Now()
		}
		if image.Complete {
			all = append(all, cached{name: string(key), owner: image.Owner, used: image.Used, inUse: inUse, layers: image.Layers})
		}
	}
	return all
}

// begin records that an image from the object store is being loaded into Docker Engine. The result says how many of the
// image's lowest layers the engine already has, so that they need no download.
//
// begin looks for such layers among the other images in the inventory. The engine may also have some as part of an
// image from elsewhere, such as a registry. The caller passes the digests of those layers in base.
func (v *inventory) begin(key task.ImageKey, owner string, layers []*ecsv1.ImageManifest_Layer, base []string) reuse {
	image, present := &loadedImage{Owner: owner, loading: true, Borrowed: base}, len(base)
	for _, l := range layers {
		image.Layers = append(image.Layers, loadedLayer{ID: l.GetId(), Bytes: l.GetUnpacked(), Zstd: l.GetTarBytes() > 0})
		image.Contents = append(image.Contents, contentOf(l))
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	donor := image
	for _, other := range v.images {
		if n := image.shares(other); n > present && other.Complete {
			present, donor = n, other
		}
	}
	donor.Used, v.images[key] = time.Now(), image
	image.Borrowed = donor.Borrowed[:min(present, len(donor.Borrowed))]
	return reuse{present, image.Borrowed}
}

// borrowNothing records that the image reuses no layers that Docker Engine got from a registry or a similar source. The
// agent first tries to load an image without the layers that the engine seems to have. If that fails, it calls
// borrowNothing and loads the image again with all layers.
func (v *inventory) borrowNothing(key task.ImageKey) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.images[key].Borrowed = nil
}

// shares returns how many of their lowest layers two images have in common.
func (i *loadedImage) shares(other *loadedImage) (n int) {
	for n < min(len(i.Layers), len(other.Layers)) && i.Layers[n] == other.Layers[n] {
		n++
	}
	return n
}

// end records that loading an image into Docker Engine has succeeded or failed. After a failure, the image stays in
// v.images as incomplete, because the engine may hold a part of it.
func (v *inventory) end(key task.ImageKey, ref string, complete bool) {
	v.mu.Lock()
	image := v.images[key]
	image.loading, image.Complete, image.Used = false, complete, time.Now()
	v.mu.Unlock()
	v.touch(key, ref)
	v.file.WriteSoon(&v.mu, v.images)
}

// adopt records an image that the engine has but the inventory does not list. The image is marked as incomplete, so
// that the next cleanup removes it. adopt does nothing if the image is already listed.
func (v *inventory) adopt(key task.ImageKey) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.images[key] == nil {
		v.images[key] = new(loadedImage)
	}
}

// forget removes an image from the inventory, unless the image is being loaded again.
func (v *inventory) forget(key task.ImageKey) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if image := v.images[key]; image != nil && !image.loading {
		delete(v.images, key)
	}
}

// refs returns the names that the node reports to the leader for its stored images and their layers:
//
//   - For each image that is still in the object store, the names under which tasks have asked for it.
//   - For each layer of a completely loaded image, a task.StoredLayerRef.
//
// The agent also watches this list. When an image disappears from it, the agent removes that image's warm containers.
func (v *inventory) refs() (all []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, image := range v.images {
		if image.Gone.IsZero() {
			all = append(all, image.Refs...)
		}
		for _, content := range image.Contents {
			if image.Complete {
				all = append(all, task.StoredLayerRef(image.Owner, content))
			}
		}
	}
	return all
}

func (v *inventory) byUseLocked() []task.ImageKey {
	return slices.SortedFunc(maps.Keys(v.images), func(a, b task.ImageKey) int { return v.images[a].Used.Compare(v.images[b].Used) })
}

// blobs returns the ids under which the object store keeps the parts of the inventory's images. These parts are the
// layers and each image's configuration. The id of a configuration is the image's key.
func (v *inventory) blobs() (ids []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for key, image := range v.images {
		ids = append(ids, string(key))
		for _, l := range image.Layers {
			ids = append(ids, l.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// obsolete returns the images that should be removed from the node. The set gone has the keys of the images, and the
// ids of the layers, that were deleted from the object store.
//
// A deleted image stays on the node for up to keepReplaced if it is the only image here with a layer that a later image
// could reuse. A layer can be reused if neither it nor any layer below it was deleted.
func (v *inventory) obsolete(gone map[string]bool) (keys []task.ImageKey) {
	v.mu.Lock()
	defer v.mu.Unlock()
	held := make(map[string]bool)
	for key, image := range v.images {
		if gone[string(key)] && image.Gone.IsZero() {
			image.Gone = time.Now()
		}
		if image.Complete && image.Gone.IsZero() {
			image.hold(held, gone)
		}
	}
	for _, key := range slices.Backward(v.byUseLocked()) {
		image := v.images[key]
		wanted := image.Complete && (image.Gone.IsZero() || time.Since(image.Gone) < keepReplaced && image.hold(held, gone))
		if !wanted && !image.loading {
			keys = append(keys, key)
		}
	}
	return keys
}

// hold finds the layers of this image that a later image could reuse, and adds their ids to the set held. It reports
// whether the set has grown. The set gone has the ids of the layers that were deleted from the object store. A layer
// can be reused only together with all layers below it, so hold goes up from the lowest layer and stops at the first
// deleted one.
func (i *loadedImage) hold(held, gone map[string]bool) (added bool) {
	for _, l := range i.Layers {
		if gone[l.ID] {
			break
		}
		added, held[l.ID] = added || !held[l.ID], true
	}
	return added
}

func (v *inventory) save() { v.file.Write(&v.mu, v.images) }
