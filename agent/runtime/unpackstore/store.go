// Package unpackstore keeps the unpacked images of containers that are started directly. Docker Engine never sees these
// images.
//
// Each layer is a directory with a random name. The layer's record, the file NAME.layer, is written once the layer is
// complete and has matched its digest. A directory without a record is therefore garbage. The record of an image is the
// file NAME.image. Each container has a hard link to the record of its image, so the kernel counts the users of an
// image, even across restarts of the agent.
//
// A layer can be found only through its keys. Each key names a party that has proved to have the layer's content: an
// owner, a repository of a registry, or a blob of the object store. Equal layers without a common key are kept in
// separate directories. If they shared a directory, download times or inode numbers would tell one owner which layers
// another owner has.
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
	// Bases are the images of the engine from which new images can borrow layers.
	Bases Bases

	log *slog.Logger
	// written has a buffer of one. It tells Run that there are new layers to flush.
	written chan struct{}
	// opened has a buffer of one. It signals that Open has read a directory.
	opened chan struct{}

	mu   sync.Mutex
	dir  string
	boot string
	// inherits is the argument of Open. If it is set, a directory that a layer uses but does not list keeps the owner
	// and the mode that it has in lower layers.
	inherits bool
	layers   map[string]*layer // The key is the name of the layer's directory.
	byKey    map[string]*layer
	images   map[string]*image // The key is Image.ID.
	byName   map[string][]*image
}

// layer is one directory of the Store. Its exported fields are saved in the layer's record.
type layer struct {
	Keys  []string `json:"keys"`
	Owner string   `json:"owner"` // This owner has downloaded the layer.
	unpack.Result
	// Boot is the id of the machine's boot during which the layer was written. It is cleared once the layer has been
	// flushed to the disk.
	Boot string `json:"boot,omitempty"`

	dir    string
	usable bool // The layer has a record, and new containers may use the layer.
	users  int  // This is the number of images and drafts that use the layer.
	used   time.Time
}

// Image describes an image of a Store.
type Image struct {
	// ID is random. It has the same format as an image id of the engine.
	ID string `json:"id"`
	// Name is the name under which Find looks the image up.
	Name string `json:"name"`
	// Ref is the reference with which a task first asked for the image.
	Ref string `json:"ref"`
	// Digest is the value that tasks get as runtime.Image.Digest.
	Digest string `json:"digest"`
	// Owner is the owner who has downloaded the image.
	Owner string `json:"owner"`
	// Repository is the repository from which the image was pulled. It is empty for an image from the object store.
	Repository string `json:"repository,omitempty"`
	Platform   string `json:"platform"`
	// Layers lists the layers, the lowest first. A relative Dir names a directory of the Store. An absolute Dir is
	// borrowed from the engine's image whose id is Base.
	Layers []runtime.Layer `json:"layers"`
	Base   string          `json:"base,omitempty"`
	// Top names the directory of the Store that is mounted above all layers. writeTop fills that directory.
	Top string `json:"top"`
}

type image struct {
	Image
	file       string
	own        []*layer  // These are the image's directories in the Store, including Top.
	refs       []string  // List reports these references as Item.Refs.
	usedOnDisk time.Time // This value of used was last saved as the modification time of file.
	used       time.Time
}

func (i *image) usable() bool {
	return !slices.ContainsFunc(i.own, func(l *layer) bool { return !l.usable })
}

// maxRefs is the maximum length of Item.Refs.
const maxRefs = 8

const blobPrefix, ownerPrefix = "blob ", "owner "

func ownerKey(owner, content string) string { return ownerPrefix + content + " " + owner }
func repositoryKey(repository, content string) string {
	return "repository " + repository + " " + content
}

// New makes a Store without any I/O.
func New(log *slog.Logger) *Store {
	return &Store{log: log, written: make(chan struct{}, 1), opened: make(chan struct{}, 1)}
}

// Find returns an image that has the given name and whose layers the owner may all use. It records that the image was
// used under the reference ref. The caller must have checked that the owner may use the name.
func (s *Store) Find(name, owner, ref string) (Image, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range s.byName[name] {
		if s.checkLocked(i) && (i.Owner == owner || s.shareLocked(i, owner)) {
			i.used = time.Now()
			if i.used.Sub(i.usedOnDisk) > time.Minute {
				i.usedOnDisk = i.used
				// An error is harmless. The file's time only decides in which order images are removed after a restart
				// of the agent.
				_ = os.Chtimes(i.file, i.used, i.used)
			}
			if !slices.Contains(i.refs, ref) {
				i.refs = slices.Concat(i.refs[max(0, len(i.refs)+1-maxRefs):], []string{ref})
			}
			return i.Image, true
		}
	}
	return Image{}, false
}

// checkLocked reports whether an image is still usable. It first retires the image's layers whose files are missing,
// because an operator may have deleted directories to free disk space.
func (s *Store) checkLocked(i *image) bool {
	for _, l := range i.own {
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

// shareLocked lets an owner use an image that another owner has downloaded, and reports whether that is allowed. Each
// layer must have come from the image's repository, or be a layer that this owner may use already. A layer has not come
// from the repository if the first owner already had that layer from elsewhere.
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

// addKeysLocked adds keys to a layer. It skips each key that already belongs to a layer.
func (s *Store) addKeysLocked(l *layer, keys ...string) {
	before := len(l.Keys)
	for _, key := range keys {
		if s.byKey[key] == nil {
			l.Keys = append(l.Keys, key)
			s.byKey[key] = l
		}
	}
	if len(l.Keys) > before {
		_ = l.save() // If the new keys are not saved, the only cost is a download after the agent restarts.
	}
}

// dropKeysLocked removes from a layer the keys for which chosen returns true.
func (s *Store) dropKeysLocked(l *layer, chosen func(key string) bool) {
	l.Keys = slices.DeleteFunc(l.Keys, func(key string) bool {
		if chosen(key) && s.byKey[key] == l {
			delete(s.byKey, key)
		}
		return chosen(key)
	})
}

// Retire marks directories as damaged, so that new containers use neither these directories nor the images that contain
// them. Running containers keep using the directories. A directory may belong to the Store or to the engine.
func (s *Store) Retire(dirs ...string) {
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

// RetireBase retires the images that have borrowed layers from the engine's image with that id.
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

// Read returns the record of the image with that id, or runtime.ErrNoImage.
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

// Pin creates a hard link to an image's record at the path link, which must be on the same file system as the Store.
// The image cannot be removed until the link is deleted. ReadRecord can read the link. Pin returns runtime.ErrNoImage
// if the image is gone or damaged.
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
