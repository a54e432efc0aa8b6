// Package unpackstore keeps the unpacked images of the containers that the agent starts without Docker Engine. Docker
// Engine never sees these images.
//
// Each layer is a directory with a random name. The layer's record, the file NAME.layer, is written once the layer is
// complete and has matched its digest. A directory without a record is therefore garbage. The record of an image is the
// file NAME.image. Each container has a hard link to the record of its image. The file's link count therefore shows
// whether the image is in use, even after a restart of the agent.
//
// A layer can be looked up only by its keys. There are three kinds of key:
//   - The id of a blob in the object store that contains the layer.
//   - The layer's digest together with an owner who is known to have the layer.
//   - The layer's digest together with a registry repository that is known to have the layer.
//
// Two identical layers are stored twice unless they have a key in common. If identical layers were always shared, one
// owner could tell from download times or inode numbers which layers another owner has.
package unpackstore

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore/unpack"
)

// Store manages the directory with the unpacked images of one agent. A Store is empty until Open is called. Its methods
// are safe for concurrent use.
type Store struct {
	// Bases remembers images that Docker Engine already has, so that new images can reuse their layers.
	Bases Bases

	log *slog.Logger
	// needsFlush tells Run that there are new layers to flush to the disk. The channel has a buffer of one.
	needsFlush chan struct{}
	// opened signals that Open has loaded the Store's directory. The channel has a buffer of one.
	opened chan struct{}

	mu   sync.Mutex
	dir  string
	boot string
	// The field inherits decides the uid, gid and permissions of a directory that is missing from a layer's tar
	// archive. For example, the archive may have "etc/hosts" but no entry for "etc". If the field is true, the
	// directory keeps the values that it has in lower layers. Otherwise it belongs to root.
	inherits bool
	layers   map[string]*layer // This map is indexed by the name of the layer's directory.
	byKey    map[string]*layer
	images   map[string]*image // The key is Image.ID.
	byName   map[string][]*image
}

// layer is one unpacked layer in the Store. Its exported fields are saved in a JSON file, the layer's record.
type layer struct {
	Keys []string `json:"keys"`
	// Owner is the owner of the task for which the layer was downloaded.
	Owner string `json:"owner"`
	unpack.Result
	// Boot is Linux's boot id at the time when the layer was written. It is cleared once the layer has been flushed to
	// the disk. A layer that still has the id of an earlier boot is not used, because a power cut may have damaged it.
	Boot string `json:"boot,omitempty"`

	dir string
	// usable is true if the layer is complete and undamaged, so that new containers may use it.
	usable bool
	// users is the number of images that use the layer, including images that are still being downloaded or unpacked.
	users    int
	lastUsed time.Time
}

// Image describes an image of a Store.
type Image struct {
	// ID identifies the image. It is random, but has the same format as Docker's image ids.
	ID string `json:"id"`
	// Name is the name under which Find looks the image up.
	Name string `json:"name"`
	// Ref is the image reference with which a task first asked for the image.
	Ref string `json:"ref"`
	// Digest is the image digest that the agent reports for a task that runs this image (runtime.Image.Digest).
	Digest string `json:"digest"`
	// Owner is the owner of the task for which the image was downloaded.
	Owner string `json:"owner"`
	// Repository is the repository from which the image was pulled. It is empty for an image from the object store.
	Repository string `json:"repository,omitempty"`
	Platform   string `json:"platform"`
	// Layers lists the layers, the lowest first. A layer with a relative Dir is in the Store. A layer with an absolute
	// Dir is part of an image that Docker Engine already has, and Base is the id of that image.
	Layers []runtime.Layer `json:"layers"`
	Base   string          `json:"base,omitempty"`
	// Top is the name of an extra directory in the Store that is mounted above all layers. It provides the container's
	// mount points, such as /proc and /etc/hosts.
	Top string `json:"top"`
}

type image struct {
	Image
	file string
	// storeLayers lists the image's layers that are in the Store, including Image.Top. It omits the layers that are
	// reused from Docker Engine.
	storeLayers []*layer
	// refs lists the image references with which tasks have most recently asked for the image.
	refs []string
	// lastUsedOnDisk is the copy of lastUsed that was last saved to disk, as the modification time of the image's file.
	// Store.Find saves it at most once a minute, so it can lag behind lastUsed.
	lastUsedOnDisk time.Time
	lastUsed       time.Time
}

func (i *image) usable() bool {
	return !slices.ContainsFunc(i.storeLayers, func(l *layer) bool { return !l.usable })
}

// maxRefs limits how many references are remembered for one image.
const maxRefs = 8

const blobPrefix, ownerPrefix = "blob ", "owner "

func ownerKey(owner, content string) string { return ownerPrefix + content + " " + owner }
func repositoryKey(repository, content string) string {
	return "repository " + repository + " " + content
}

// New returns an empty Store. It does not access the disk.
func New(log *slog.Logger) *Store {
	return &Store{log: log, needsFlush: make(chan struct{}, 1), opened: make(chan struct{}, 1)}
}

// Find looks up an image by its name, which is repository@digest for an image from a registry. It marks the image as
// just used, and remembers the reference (ref) that the task asked for, such as "busybox:1".
//
// The caller must have checked that the owner has access to the named image. Even so, Find skips a copy that another
// owner has downloaded if it reuses a layer that may be private to that other owner.
func (s *Store) Find(name, owner, ref string) (Image, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range s.byName[name] {
		if s.checkLocked(i) && (i.Owner == owner || s.shareLocked(i, owner)) {
			i.lastUsed = time.Now()
			if i.lastUsed.Sub(i.lastUsedOnDisk) > time.Minute {
				i.lastUsedOnDisk = i.lastUsed
				// An error is harmless. The file's time only decides in which order images are removed after a restart
				// of the agent.
				_ = os.Chtimes(i.file, i.lastUsed, i.lastUsed)
			}
			if !slices.Contains(i.refs, ref) {
				i.refs = slices.Concat(i.refs[max(0, len(i.refs)+1-maxRefs):], []string{ref})
			}
			return i.Image, true
		}
	}
	return Image{}, false
}

// checkLocked reports whether an image is still usable. It first marks each layer whose files are missing as unusable.
// Files can be missing because an operator may have deleted directories to free disk space.
func (s *Store) checkLocked(i *image) bool {
	for _, l := range i.storeLayers {
		if !l.usable {
			continue
		}
		isTop := filepath.Base(l.dir) == i.Top
		if !exists(l.dir) || (isTop && !exists(i.file)) {
			s.retireLocked(l)
		}
	}
	return i.usable()
}

func exists(path string) bool { return unix.Access(path, unix.F_OK) != unix.ENOENT }

// shareLocked lets owner use an image that another owner has downloaded, and reports whether that is allowed. It is
// allowed if each layer either was downloaded from the image's repository, or is already available to owner.
//
// A layer that meets neither condition was reused from one of the other owner's earlier images. Its files may be
// private, so access to the repository is not enough.
func (s *Store) shareLocked(i *image, owner string) bool {
	for _, part := range i.Layers {
		l := s.layers[part.Dir]
		if l == nil {
			return false
		}
		fromRepository := slices.Contains(l.Keys, repositoryKey(i.Repository, part.Content))
		alreadyOwned := slices.Contains(l.Keys, ownerKey(owner, part.Content))
		if !fromRepository && !alreadyOwned {
			return false
		}
	}
	for _, part := range i.Layers {
		s.addKeysLocked(s.layers[part.Dir], ownerKey(owner, part.Content))
	}
	return true
}

// addKeysLocked adds the layer l to the index s.byKey under each of the keys, and saves the added keys in l.Keys. A key
// that is already in the index is skipped, even if it belongs to another layer.
func (s *Store) addKeysLocked(l *layer, keys ...string) {
	before := len(l.Keys)
	for _, key := range keys {
		if s.byKey[key] == nil {
			l.Keys = append(l.Keys, key)
			s.byKey[key] = l
		}
	}
	if len(l.Keys) > before {
		_ = l.save() // If this fails, the layer is at worst downloaded again after the agent restarts.
	}
}

// dropKeysLocked removes each of the layer's lookup keys for which drop(key) is true.
func (s *Store) dropKeysLocked(l *layer, drop func(key string) bool) {
	l.Keys = slices.DeleteFunc(l.Keys, func(key string) bool {
		if drop(key) && s.byKey[key] == l {
			delete(s.byKey, key)
		}
		return drop(key)
	})
}

// MarkDamaged marks layer directories as damaged. New containers then use neither these layers nor the images that
// contain them, but running containers keep using them. A directory may belong to the Store or to Docker Engine.
func (s *Store) MarkDamaged(dirs ...string) {
	if len(dirs) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.layers {
		if l.usable && slices.Contains(dirs, l.dir) {
			s.retireLocked(l)
		}
	}
	for _, i := range s.images {
		if slices.ContainsFunc(i.Layers, func(part runtime.Layer) bool { return slices.Contains(dirs, part.Dir) }) {
			s.retireBaseLocked(i.Base)
		}
	}
}

// RetireBase takes the id of an image in Docker Engine. It marks every image in the Store that reuses that image's
// layers as unusable for new containers.
func (s *Store) RetireBase(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retireBaseLocked(id)
}

func (s *Store) retireBaseLocked(id string) {
	s.Bases.Forget(id)
	for _, i := range s.images {
		if i.Base == id {
			s.retireLocked(s.layers[i.Top])
		}
	}
}

func (s *Store) retireLocked(l *layer) {
	l.usable = false
	s.dropKeysLocked(l, func(string) bool { return true })
	_ = os.Remove(l.dir + layerSuffix) // If this fails, Store.delete tries again when it deletes the layer.
}

// Has reports whether the Store has an image with the given id.
func (s *Store) Has(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.images[id] != nil
}

// Read returns the record of the image with the given id. It returns runtime.ErrNoImage if the image is unknown, or if
// its record is missing or damaged.
func (s *Store) Read(id string) (Record, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.images[id]
	if i == nil {
		return Record{}, runtime.ErrNoImage
	}
	r, err := ReadRecord(i.file)
	if isDamage(err) {
		s.retireLocked(s.layers[i.Top])
		return Record{}, runtime.ErrNoImage
	}
	return r, err
}

// Pin protects an image from removal by creating a hard link to the image's record file. link is the path of the new
// link, and must be on the same file system as the Store. The protection lasts until the link is deleted. ReadRecord
// can read the record through the link. Pin returns runtime.ErrNoImage if the image is gone or damaged.
func (s *Store) Pin(id, link string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := s.images[id]; i != nil && i.usable() {
		return os.Link(i.file, link)
	}
	return runtime.ErrNoImage
}

// Dir returns the directory of the Store, or "" before Open.
func (s *Store) Dir() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.dir
}
