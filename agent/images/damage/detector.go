// Package damage notices when the unpacked layers of an image lose or change files.
//
// The engine never checks its layers, and it does not fetch a layer that it believes it has. This package therefore
// measures each layer, which means that it computes a checksum over the metadata of the layer's files. The contents of
// the files are not read. A layer is damaged if a later checksum differs from the first one.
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

// maxRecent limits the number of layers whose last measurement is cached.
const maxRecent = 10_000

// Layer holds the size and the checksum of an unpacked layer, as they were first measured. It is stored on disk as
// JSON.
type Layer struct {
	Dir    string `json:"dir"`
	Bytes  int64  `json:"bytes"`
	Inodes int64  `json:"inodes"`
	// Sum is a checksum over the names, modes, sizes and modification times of the layer's files.
	Sum uint64 `json:"sum"`
	// Fresh is true if the layer was measured right after its download, so that it is known to have been intact.
	Fresh bool `json:"fresh"`
}

// imageRecord is what a Detector knows about one image. Its exported fields are stored on disk as JSON.
type imageRecord struct {
	// Name is the name under which package images lists and removes the image.
	Name   string `json:"name"`
	Digest string `json:"digest"`
	// Began and Ended are the times at which the image's download began and ended.
	Began, Ended time.Time
	Layers       []Layer `json:"layers"`

	// dirs lists the directories of the image's layers. It is nil until a container has reported them.
	dirs []string
	// due is the time after which the next start of a container causes the image to be checked for damage again.
	due time.Time
	// dueAfterFailure is the time after which the failure of a program causes the image to be checked again.
	dueAfterFailure time.Time
	// pending is not nil while a requested check of the image waits to begin. It is closed when that check ends.
	pending chan struct{}
	// urgent is true if the pending check was requested because a program or the start of a container has failed. Such
	// a check must not use the cached results in Detector.recent.
	urgent bool
	// examined lists the error texts of the failed container starts after which the image has already been checked.
	examined []string
}

// Detector watches the unpacked layers of the images that this agent has fetched. Its methods are safe for concurrent
// use. ObserveStart, Examine, Recheck, IDOf and Layers may be called on a nil Detector, which knows no images.
type Detector struct {
	file *listfile.File
	log  *slog.Logger
	// wake tells Run that a check of an image was requested. The channel buffers one signal, so that a request is not
	// lost while Run is busy.
	wake chan struct{}
	// recent caches the last measurement of each layer's directory. A layer that many images share is then not scanned
	// once for each image.
	recent *lru.Cache[string, recentLayer]

	mu      sync.Mutex
	images  map[string]*imageRecord // images maps the id of an image to its record.
	damaged map[string]bool         // damaged is the set of the directories of damaged layers.
}

// Open returns a Detector that keeps its measurements in the file at path.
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
	if d.images[id] == nil {
		d.images[id] = &imageRecord{Name: name, Digest: digest, Began: began, Ended: time.Now()}
	}
}

// Forget drops the record of an image that was removed from the node.
func (d *Detector) Forget(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, image := range d.images {
		if image.Name == name {
			delete(d.images, id)
			if image.pending != nil {
				close(image.pending)
			}
		}
	}
	maps.DeleteFunc(d.damaged, func(dir string, _ bool) bool { return d.layerLocked(dir) == nil })
}

// IDOf returns the id of the image whose name or digest is ref. It returns "" if there is no such image.
func (d *Detector) IDOf(ref string) string {
	if d == nil || ref == "" {
		return ""
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, image := range d.images {
		if image.Name == ref || image.Digest == ref {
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

// DamagedWith returns the names of all images that share a damaged layer with the image with the given id, including
// that image itself. It returns nil if that image is not known to be damaged.
func (d *Detector) DamagedWith(id string) (names []string) {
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
		}
	}
	return names
}

func (d *Detector) damagedLocked(image *imageRecord) bool {
	return slices.ContainsFunc(image.dirs, func(dir string) bool { return d.damaged[dir] })
}

// layerLocked returns the first measurement of the layer in dir, or nil if that layer has not been measured.
func (d *Detector) layerLocked(dir string) *Layer {
	for _, image := range d.images {
		if i := slices.IndexFunc(image.Layers, func(l Layer) bool { return l.Dir == dir }); i >= 0 {
			return &image.Layers[i]
		}
	}
	return nil
}
