// Package damage notices when files in the unpacked layers of an image are lost or changed.
//
// The container engine never checks its layers for damage, and never downloads a layer that it believes it has. This
// package therefore computes a checksum for each layer. The checksum covers the metadata of the layer's files, but not
// their contents. A layer's first checksum is its baseline. The layer is damaged if a later checksum differs from the
// baseline.
package damage

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"ecs/agent/images/listfile"
)

// maxRecent limits the number of layers whose latest checksum is cached in Detector.recent.
const maxRecent = 10_000

// Layer holds the size and the checksum that an unpacked layer had when it was first measured. Later checksums are
// compared with this one to detect damage. A Layer is stored on disk as JSON.
type Layer struct {
	Dir    string `json:"dir"`
	Bytes  int64  `json:"bytes"`
	Inodes int64  `json:"inodes"`
	// Sum is a checksum over the names, modes, sizes and modification times of the layer's files.
	Sum uint64 `json:"sum"`
	// SummedAfterDownload is true if Sum was computed right after the layer's download. Sum then certainly describes an
	// undamaged layer.
	SummedAfterDownload bool `json:"fresh"`
}

// imageRecord is what a Detector knows about one image. Its exported fields are stored on disk as JSON.
type imageRecord struct {
	// Name is the image's name in the node's image cache (package cache).
	Name string `json:"name"`
	// Aliases lists further names of the image. One image can have several names, because Docker gives identical images
	// the same id, even if they were downloaded from different repositories.
	Aliases []string `json:"aliases,omitempty"`
	Digest  string   `json:"digest"`
	// Began and Ended are the times at which the image's download began and ended.
	Began, Ended time.Time
	Layers       []Layer `json:"layers"`

	// dirs lists the directories of the image's layers. It is nil until ObserveStart has read them from a container
	// that uses the image.
	dirs []string
	// routineDue is the earliest time for the next routine check for damage. The first container start after that time
	// triggers the check.
	routineDue time.Time
	// recheckDue is the earliest time at which the failure of a task's program may trigger another check for damage.
	// Failures before that time trigger no check.
	recheckDue time.Time
	// pending is the check that was requested but has not begun, or nil.
	pending *check
	// checkedFailures holds error messages with which containers of this image have failed to start. Each has already
	// caused a check of the image, so the same message does not cause another.
	checkedFailures []string
}

// Detector detects damage to the unpacked layers of the images that this agent has fetched. Its methods are safe for
// concurrent use.
//
// A nil Detector behaves as if it had no images, but supports only these methods: ObserveStart, CheckAfterFailedStart,
// CheckAfterFailedProgram, IDOf and Layers.
type Detector struct {
	file *listfile.File
	log  *slog.Logger
	// wake tells Run that a check of an image was requested. The channel buffers one signal, so that a request is not
	// lost while Run is busy.
	wake chan struct{}
	// recent caches the latest checksum of each layer, keyed by the layer's directory. Without the cache, a layer that
	// many images share would be measured once for each image.
	recent *lru.Cache[string, recentLayer]

	mu      sync.Mutex
	images  map[string]*imageRecord // images maps the id of an image to its record.
	damaged map[string]bool         // damaged is the set of the directories of damaged layers.
}

// Open returns a Detector that stores the sizes and checksums of layers in the file at path.
func Open(path string, log *slog.Logger) *Detector {
	recent, _ := lru.New[string, recentLayer](maxRecent) // lru.New fails only for a size below 1.
	d := &Detector{
		file:    listfile.New(path, log),
		log:     log,
		wake:    make(chan struct{}, 1),
		recent:  recent,
		images:  map[string]*imageRecord{},
		damaged: map[string]bool{},
	}
	const consequence = "damage to images that were fetched earlier will not be noticed"
	for id, image := range listfile.Read[string, imageRecord](d.file, consequence) {
		for _, l := range image.Layers {
			image.dirs = append(image.dirs, l.Dir)
		}
		d.images[id] = &image
	}
	return d
}

// Fetched creates the record of an image whose download has just ended.
func (d *Detector) Fetched(id, name, digest string, began time.Time) {
	d.Forget(name)
	d.mu.Lock()
	defer d.mu.Unlock()
	if image := d.images[id]; image != nil {
		image.Aliases = append(image.Aliases, name)
		return
	}
	d.images[id] = &imageRecord{Name: name, Digest: digest, Began: began, Ended: time.Now()}
}

// Forget drops one name of an image that was removed from the node. It deletes the image's record if that was the last
// name.
func (d *Detector) Forget(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, image := range d.images {
		image.Aliases = slices.DeleteFunc(image.Aliases, func(alias string) bool { return alias == name })
		if image.Name == name && len(image.Aliases) > 0 {
			image.Name = image.Aliases[0]
			image.Aliases = image.Aliases[1:]
		} else if image.Name == name {
			delete(d.images, id)
			if image.pending != nil {
				close(image.pending.done)
			}
		}
	}
	maps.DeleteFunc(d.damaged, func(dir string, _ bool) bool { return d.baselineLocked(dir) == nil })
}

// IDOf returns the id of the image whose name or digest is ref. It returns "" if there is no such image.
func (d *Detector) IDOf(ref string) string {
	if d == nil || ref == "" {
		return ""
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, image := range d.images {
		if image.Name == ref || image.Digest == ref || slices.Contains(image.Aliases, ref) {
			return id
		}
	}
	return ""
}

// Layers returns the layers of the image with the given id, or nil if they are not known. The caller must not change
// the result.
func (d *Detector) Layers(id string) []Layer {
	if d == nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if image := d.images[id]; image != nil {
		return image.Layers
	}
	return nil
}

// DamagedDirs returns the directories of all layers that are known to be damaged.
func (d *Detector) DamagedDirs() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Keys(d.damaged))
}

// DamagedNames returns the names of the image with the given id, and of all images that share a damaged layer with it.
// It returns nil if the image is not known to be damaged.
func (d *Detector) DamagedNames(id string) (names []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	image := d.images[id]
	if image == nil || !d.damagedLocked(image) {
		return nil
	}
	for _, other := range d.images {
		isSharedDamage := func(dir string) bool { return d.damaged[dir] && slices.Contains(other.dirs, dir) }
		if slices.ContainsFunc(image.dirs, isSharedDamage) {
			names = append(names, other.Name)
			names = append(names, other.Aliases...)
		}
	}
	return names
}

func (d *Detector) damagedLocked(image *imageRecord) bool {
	return slices.ContainsFunc(image.dirs, func(dir string) bool { return d.damaged[dir] })
}

// baselineLocked returns the size and checksum that were first recorded for the layer in dir, or nil if none were
// recorded. Later checksums are compared with that one to detect damage.
func (d *Detector) baselineLocked(dir string) *Layer {
	for _, image := range d.images {
		if i := slices.IndexFunc(image.Layers, func(l Layer) bool { return l.Dir == dir }); i >= 0 {
			return &image.Layers[i]
		}
	}
	return nil
}
