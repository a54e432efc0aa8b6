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
	// keepReplaced is how long an image that the cluster no longer has is kept for the layers that it shares with
	// its successor. An engine has no layers without an image.
	keepReplaced = 24 * time.Hour
	// maxRefs limits the names under which one image is reported as present.
	maxRefs = 8
)

// inventory knows the stored images that this agent has loaded into the engine. Its methods are safe for concurrent use.
type inventory struct {
	file *listfile.File

	mu     sync.Mutex
	images map[task.ImageKey]*loadedImage
}

type loadedImage struct {
	Owner    string        `json:"owner"`
	Layers   []loadedLayer `json:"layers"`
	Refs     []string      `json:"refs"` // with which tasks have asked for it
	Used     time.Time     `json:"used"`
	Gone     time.Time     `json:"gone,omitzero"` // since when the cluster no longer has it
	Complete bool          `json:"complete"`
	Contents []string      `json:"contents,omitempty"` // of its layers, for placement
	// Borrowed are the engine's digests of the lowest layers, if it has them from an image that is not a stored one.
	Borrowed []string `json:"borrowed,omitempty"`
	loading  bool
}

type loadedLayer struct {
	ID    string `json:"id"`
	Bytes int64  `json:"bytes"` // unpacked
	// Zstd tells the layer from the copy without compression that an earlier release has loaded.
	Zstd bool `json:"zstd,omitempty"`
}

func openInventory(path string, log *slog.Logger) *inventory {
	v := &inventory{file: listfile.New(path, log), images: make(map[task.ImageKey]*loadedImage)}
	for key, image := range listfile.Read[task.ImageKey, loadedImage](v.file, "stored images will be fetched again") {
		v.images[key] = &image
	}
	return v
}

// touch records that a task asks for an image, and reports whether it was loaded completely.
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

// list implements imageSet for the complete images, with their keys as names.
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

// begin records that an image is being loaded, and returns how many of its lowest layers the engine has in another image.
// base has the digests of those that it has in an image from elsewhere.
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

// borrowNothing records that all layers of an image are being loaded after all.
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

// end records the end of a load. An image that is not complete stays in the list, because the engine may have a part of it.
func (v *inventory) end(key task.ImageKey, ref string, complete bool) {
	v.mu.Lock()
	image := v.images[key]
	image.loading, image.Complete, image.Used = false, complete, time.Now()
	v.mu.Unlock()
	v.touch(key, ref)
	v.file.WriteSoon(&v.mu, v.images)
}

// adopt adds an image as incomplete, unless it is known.
func (v *inventory) adopt(key task.ImageKey) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.images[key] == nil {
		v.images[key] = new(loadedImage)
	}
}

// forget removes an image, unless it is being loaded again.
func (v *inventory) forget(key task.ImageKey) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if image := v.images[key]; image != nil && !image.loading {
		delete(v.images, key)
	}
}

// refs returns the names of the images that tasks can still ask for, and those of all layers.
// Leaving a name out also ends its warm containers.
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

// blobs returns the ids of the configurations and layers of all images.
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

// obsolete returns the images that should be removed, given the blobs that are gone. An image
// that the cluster no longer has stays for keepReplaced if it is the only one with a layer that can be used again.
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

// hold adds the image's layers to held, up to the first that is gone, and reports whether one of them is new there.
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
