// Package damage notices when the unpacked layers of an image lose or change files.
package damage

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"ecs/agent/images/listfile"
	"ecs/agent/runtime"
	"ecs/internal/wait"
)

const (
	// An image that tasks use is measured again after recheckAfter, plus recheckShare times as long as that has last taken.
	recheckAfter, recheckShare = time.Minute, 200
	// failedShare replaces both after a program has failed.
	failedShare = 20
	// freshFor is how long after its download a layer is taken to be whole.
	freshFor = 5 * time.Minute
	// maxCleared limits the failures that are remembered for an image.
	maxCleared = 64
	// maxRecent limits the layers whose last measurement is remembered.
	maxRecent = 10_000
)

// Condition is what a Detector knows about the files of an image.
type Condition int

// The conditions.
const (
	Unknown Condition = iota
	Intact
	Damaged
)

// Layer is a directory in which a layer is unpacked, as it was first measured.
type Layer struct {
	Dir    string `json:"dir"`
	Bytes  int64  `json:"bytes"`
	Inodes int64  `json:"inodes"`
	Sum    uint64 `json:"sum"`   // over the names, modes, sizes and times of its files
	Fresh  bool   `json:"fresh"` // it had just been downloaded then
}

// recentLayer is the last measurement of a directory, and when the next is due.
type recentLayer struct {
	Layer
	due time.Time
}

// imageRecord is the record of one image.
type imageRecord struct {
	Name         string    `json:"name"` // under which the cache knows it
	Digest       string    `json:"digest"`
	Began, Ended time.Time // of its download
	Layers       []Layer   `json:"layers"`

	dirs    []string      // of its layers; nil until a container has shown them
	due     time.Time     // when it is measured again
	rested  time.Time     // from when a failed program has it measured again
	next    chan struct{} // closed at the end of a measurement that has not begun yet; nil: none is wanted
	urgent  bool          // a failure has ordered the next measurement, so no recent one of a layer counts
	cleared []string      // failures after which it was found unchanged
}

// Detector notices when the unpacked layers of the images that this agent has fetched lose or change files. The engine never
// checks them, and does not fetch a layer that it believes it has. The Detector does not read the contents of files.
// Its methods are safe for concurrent use. A nil Detector knows nothing.
type Detector struct {
	file *listfile.File
	log  *slog.Logger
	wake chan struct{} // one slot
	// recent keeps a base from being walked for each of the many images that share it.
	recent *lru.Cache[string, recentLayer]

	mu      sync.Mutex
	images  map[string]*imageRecord // by id
	damaged map[string]bool         // by Layer.Dir
}

// Open returns a Detector that keeps its measurements in the file at path.
func Open(path string, log *slog.Logger) *Detector {
	recent, _ := lru.New[string, recentLayer](maxRecent) // It fails only for a size below 1.
	s := &Detector{file: listfile.New(path, log), log: log, wake: make(chan struct{}, 1), images: map[string]*imageRecord{}, damaged: map[string]bool{},
		recent: recent}
	for id, image := range listfile.Read[string, imageRecord](s.file, "damage to images that were fetched earlier will not be noticed") {
		for _, l := range image.Layers {
			image.dirs = append(image.dirs, l.Dir)
		}
		s.images[id] = &image
	}
	return s
}

// Fetched begins the record of an image whose download has just ended.
func (s *Detector) Fetched(id, name, digest string, began time.Time) {
	s.Forget(name)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.images[id] == nil {
		s.images[id] = &imageRecord{Name: name, Digest: digest, Began: began, Ended: time.Now()}
	}
}

// Forget drops the record of an image that has left the node.
func (s *Detector) Forget(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, image := range s.images {
		if image.Name == name {
			if delete(s.images, id); image.next != nil {
				close(image.next)
			}
		}
	}
	maps.DeleteFunc(s.damaged, func(dir string, _ bool) bool { return s.layerLocked(dir) == nil })
}

// ObserveStart tells that a container of the image with that id has been started, or has failed to start. c may be nil. The image
// is measured in the background if that is due.
func (s *Detector) ObserveStart(ctx context.Context, id string, c runtime.Container, failed bool) {
	if s == nil {
		return
	}
	s.mu.Lock()
	image := s.images[id]
	unseen := image != nil && (image.dirs == nil || failed || time.Now().After(image.due))
	s.mu.Unlock()
	var dirs []string
	if layered, ok := c.(runtime.Layered); ok && unseen {
		dirs = layered.ImageDirs(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if image == nil || s.images[id] != image {
		return
	}
	if image.dirs == nil {
		image.dirs = dirs
	} else if dirs != nil && !slices.Equal(dirs, image.dirs) && image.next == nil { // somebody else has fetched it again
		image = &imageRecord{Name: image.Name, Digest: image.Digest, dirs: dirs}
		s.images[id] = image
	}
	if image.dirs != nil && time.Now().After(image.due) {
		s.orderLocked(image)
	}
}

func (s *Detector) orderLocked(image *imageRecord) (done <-chan struct{}) {
	if image.next == nil {
		image.next, image.due = make(chan struct{}), time.Now().Add(recheckAfter)
		wait.Notify(s.wake)
	}
	return image.next
}

// Examine returns the condition of an image after a start has failed with that text. It measures the image unless the same
// failure has occurred while it was unchanged, and returns Unknown if ctx ends first.
func (s *Detector) Examine(ctx context.Context, id, failure string) Condition {
	if s == nil {
		return Unknown
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	image := s.images[id]
	if image == nil || image.dirs == nil {
		return Unknown
	}
	if !slices.Contains(image.cleared, failure) && !s.damagedLocked(image) {
		image.urgent = true
		done := s.orderLocked(image)
		s.mu.Unlock()
		err := wait.Signal(ctx, done)
		if s.mu.Lock(); err != nil || s.images[id] != image {
			return Unknown
		}
		image.cleared = append(image.cleared[max(0, len(image.cleared)+1-maxCleared):], failure)
	}
	switch {
	case s.damagedLocked(image):
		return Damaged
	case image.Layers == nil || slices.ContainsFunc(image.Layers, func(l Layer) bool { return !l.Fresh }):
		return Unknown
	}
	return Intact
}

// Recheck has the image of a failed program measured, unless that has just been done. The returned function waits for the
// measurement until its context ends, and reports whether the image is damaged.
func (s *Detector) Recheck(id string) (damaged func(context.Context) bool) {
	if s == nil {
		return func(context.Context) bool { return false }
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var done <-chan struct{}
	if image := s.images[id]; image != nil && image.dirs != nil && time.Now().After(image.rested) {
		image.urgent = true
		done = s.orderLocked(image)
	}
	return func(ctx context.Context) bool {
		return (done == nil || wait.Signal(ctx, done) == nil) && len(s.DamagedWith(id)) > 0
	}
}

// IDOf returns the id of the image with that name or digest, or "".
func (s *Detector) IDOf(ref string) string {
	if s == nil || ref == "" {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, image := range s.images {
		if image.Name == ref || image.Digest == ref {
			return id
		}
	}
	return ""
}

// Layers returns the layers of the image with that id, or nil if they are not known. The caller must not change them.
func (s *Detector) Layers(id string) []Layer {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if image := s.images[id]; image != nil {
		return image.Layers
	}
	return nil
}

func (s *Detector) damagedLocked(image *imageRecord) bool {
	return slices.ContainsFunc(image.dirs, func(dir string) bool { return s.damaged[dir] })
}

// HasChanged measures one layer now, and reports whether that shows it to be damaged.
func (s *Detector) HasChanged(ctx context.Context, dir string) bool {
	now, _, err := measureLayer(ctx, dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	if before := s.layerLocked(dir); err == nil && before != nil && before.Sum != now.Sum {
		s.damaged[dir] = true
	}
	return s.damaged[dir]
}

func (s *Detector) DamagedDirs() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.damaged))
}

// DamagedWith returns the names of the images that have a damaged layer of the one with that id.
func (s *Detector) DamagedWith(id string) (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if image := s.images[id]; image != nil && s.damagedLocked(image) {
		for _, other := range s.images {
			if slices.ContainsFunc(image.dirs, func(dir string) bool { return s.damaged[dir] && slices.Contains(other.dirs, dir) }) {
				names = append(names, other.Name)
			}
		}
	}
	return names
}

// layerLocked returns the first measurement of a directory, or nil.
func (s *Detector) layerLocked(dir string) *Layer {
	for _, image := range s.images {
		if i := slices.IndexFunc(image.Layers, func(l Layer) bool { return l.Dir == dir }); i >= 0 {
			return &image.Layers[i]
		}
	}
	return nil
}

// Run measures images on demand, one at a time, until ctx ends.
func (s *Detector) Run(ctx context.Context) {
	defer s.file.Write(&s.mu, s.images)
	var nextWrite time.Time
	for wait.Signal(ctx, s.wake) == nil {
		s.mu.Lock()
		wanted := make(map[*imageRecord]chan struct{})
		for _, image := range s.images {
			if image.next != nil {
				wanted[image], image.next = image.next, nil
			}
		}
		s.mu.Unlock()
		for image, done := range wanted {
			first := s.measure(ctx, image)
			if close(done); first && time.Now().After(nextWrite) {
				began := time.Now()
				s.file.Write(&s.mu, s.images)
				nextWrite = time.Now().Add(recheckShare * time.Since(began)) // the file is large with thousands of images
			}
		}
	}
}

// measure compares the layers of an image with their first measurements, and reports whether this was its own first.
func (s *Detector) measure(ctx context.Context, image *imageRecord) (first bool) {
	began := time.Now()
	var layers []Layer
	s.mu.Lock()
	urgent := image.urgent
	image.urgent = false
	s.mu.Unlock()
	for _, dir := range image.dirs {
		if recent, ok := s.recent.Get(dir); ok && !urgent && began.Before(recent.due) {
			layers = append(layers, recent.Layer)
			continue
		}
		walked := time.Now()
		l, made, err := measureLayer(ctx, dir)
		if err != nil {
			return false
		}
		l.Fresh = made.After(image.Began.Add(-time.Second)) && began.Sub(image.Ended) < freshFor
		layers = append(layers, l)
		s.recent.Add(dir, recentLayer{l, time.Now().Add(recheckAfter + recheckShare*time.Since(walked))})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, now := range layers {
		if before := s.layerLocked(now.Dir); before != nil {
			if layers[i] = *before; before.Sum != now.Sum && !s.damaged[now.Dir] {
				s.damaged[now.Dir] = true
				s.log.Warn("a layer of an image is damaged, so the image will be fetched again", "dir", now.Dir, "files", now.Inodes, "before", before.Inodes)
			}
		}
	}
	first, image.Layers, image.due = image.Layers == nil, layers, time.Now().Add(recheckAfter+recheckShare*time.Since(began))
	image.rested = time.Now().Add(failedShare * time.Since(began))
	return first
}
