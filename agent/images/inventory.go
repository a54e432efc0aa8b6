package images

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"ecs/internal/atomicfile"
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
	path   string
	log    *slog.Logger
	saving sync.Mutex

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
	loading  bool
}

type loadedLayer struct {
	ID    string `json:"id"`
	Bytes int64  `json:"bytes"` // unpacked
}

func openInventory(path string, log *slog.Logger) *inventory {
	v := &inventory{path: path, log: log, images: make(map[task.ImageKey]*loadedImage)}
	var saved map[task.ImageKey]loadedImage
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("the list of stored images can't be read, so they will be fetched again", "path", path, "err", err)
		return v
	}
	for key, image := range saved {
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

// keep marks the images of running attempts as just used. running maps each owner to the digests of these images.
func (v *inventory) keep(running map[string][]string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, image := range v.images {
		for _, ref := range image.Refs {
			if _, digest, _ := strings.Cut(ref, "@"); slices.Contains(running[image.Owner], digest) {
				image.Used = time.Now()
			}
		}
	}
}

// begin records that an image is being loaded, and returns how many of its lowest layers the engine has in another image.
func (v *inventory) begin(key task.ImageKey, owner string, layers []*ecsv1.ImageManifest_Layer) (present int) {
	image := &loadedImage{Owner: owner, loading: true}
	for _, l := range layers {
		image.Layers = append(image.Layers, loadedLayer{ID: l.GetId(), Bytes: l.GetUnpacked()})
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
	return present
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
	v.save()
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

// refs returns the names of the images that tasks can still ask for. Leaving a name out also ends its warm containers.
func (v *inventory) refs() (all []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, image := range v.images {
		if image.Gone.IsZero() {
			all = append(all, image.Refs...)
		}
	}
	return all
}

// nextToRemove looks at the images that no task has just asked for, except those that were tried. It returns the least
// recently used one of the owner that has the most bytes, or "" if there is none, and the size of all these images.
func (v *inventory) nextToRemove(tried map[task.ImageKey]bool) (next task.ImageKey, bytes int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	byOwner := make(map[string][]task.ImageKey)
	for _, key := range v.byUseLocked() {
		if image := v.images[key]; !tried[key] && image.Complete && time.Since(image.Used) >= inUse {
			byOwner[image.Owner] = append(byOwner[image.Owner], key)
		}
	}
	var most int64
	for _, keys := range byOwner {
		own := v.bytesLocked(keys)
		if bytes += own; own >= most {
			next, most = keys[0], own
		}
	}
	return next, bytes
}

// bytesLocked returns the size of some images. The engine shares a layer only between images that have the same layers below it.
func (v *inventory) bytesLocked(keys []task.ImageKey) (total int64) {
	type place struct {
		below int
		id    string
	}
	numbers := make(map[place]int)
	for _, key := range keys {
		var at place
		for _, l := range v.images[key].Layers {
			if at.id = l.ID; numbers[at] == 0 {
				numbers[at], total = len(numbers)+1, total+l.Bytes
			}
			at.below = numbers[at]
		}
	}
	return total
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

// obsolete returns the images that should be removed, given which of the blobs that were asked for still exist. An image
// that the cluster no longer has stays for keepReplaced if it is the only one with a layer that can be used again.
func (v *inventory) obsolete(asked, existing []string) (keys []task.ImageKey) {
	gone := make(map[string]bool)
	for _, id := range asked {
		gone[id] = true
	}
	for _, id := range existing {
		delete(gone, id)
	}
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

func (v *inventory) save() {
	v.saving.Lock()
	defer v.saving.Unlock()
	v.mu.Lock()
	text, err := json.Marshal(v.images)
	v.mu.Unlock()
	if err == nil {
		err = atomicfile.Write(v.path, text, 0o600)
	}
	if err != nil {
		v.log.Warn("can't save the list of stored images", "path", v.path, "err", err)
	}
}
