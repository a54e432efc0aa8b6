// Package unpackstore keeps the unpacked images of containers that are started directly. Docker Engine never sees them.
//
// Each layer is a directory with a random name. Its record, NAME.layer, is written when the layer is complete and has
// matched its digest, so a directory without a record is garbage. The record of an image is NAME.image. Each container
// has a hard link to that, so the kernel counts the users of an image, also across restarts of the agent.
//
// A layer is found only through its keys, each of which says who has proved to have its content: an owner, a repository
// of a registry, or a blob of the object store. Equal layers without a common key are separate directories. Otherwise
// the time of a download or the numbers of inodes would tell one owner what another has.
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

// Store is the directory of one agent. It is empty until Open. Its methods are safe for concurrent use.
type Store struct {
	// Bases are the images of the engine from which new images can borrow layers.
	Bases Bases

	log     *slog.Logger
	written chan struct{} // one slot: there are layers to flush
	opened  chan struct{} // one slot

	mu       sync.Mutex
	dir      string
	boot     string
	inherits bool              // see Open
	layers   map[string]*layer // by name
	byKey    map[string]*layer
	images   map[string]*image // by id
	byName   map[string][]*image
}

// layer is one directory. Its exported fields are its record.
type layer struct {
	Keys  []string `json:"keys"`
	Owner string   `json:"owner"` // who has downloaded it
	unpack.Result
	// Boot is the boot of the machine in which it was written, until it is known to be on the disk.
	Boot string `json:"boot,omitempty"`

	dir   string
	whole bool // it has a record, and new containers may use it
	users int  // images and drafts
	used  time.Time
}

// Image describes an image of a Store.
type Image struct {
	ID     string `json:"id"`     // random, in the form of an engine's id
	Name   string `json:"name"`   // by which Find finds it
	Ref    string `json:"ref"`    // with which a task has first asked for it
	Digest string `json:"digest"` // see runtime.Image
	Owner  string `json:"owner"`  // who has downloaded it
	// Repository has served the image. It is empty for a stored image.
	Repository string `json:"repository,omitempty"`
	Platform   string `json:"platform"`
	// Layers begin with the lowest. A relative Dir is a directory of the Store. An absolute one is borrowed from the
	// engine's image with the id Base.
	Layers []runtime.Layer `json:"layers"`
	Base   string          `json:"base,omitempty"`
	Top    string          `json:"top"` // see writeTop
}

type image struct {
	Image
	file  string
	own   []*layer  // with Top
	refs  []string  // see Item
	noted time.Time // the value of used that the file has
	used  time.Time
}

func (i *image) whole() bool {
	return !slices.ContainsFunc(i.own, func(l *layer) bool { return !l.whole })
}

// maxRefs limits Item.Refs.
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

// Find returns an image with that name of which the owner may use every layer, and records its use under the reference ref.
// The caller must have
// checked that the owner may use the name.
func (s *Store) Find(name, owner, ref string) (Image, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range s.byName[name] {
		if s.checkLocked(i) && (i.Owner == owner || s.shareLocked(i, owner)) {
			if i.used = time.Now(); i.used.Sub(i.noted) > time.Minute {
				i.noted = i.used
				_ = os.Chtimes(i.file, i.used, i.used) // it only orders the removals of the agent's next process
			}
			if !slices.Contains(i.refs, ref) {
				i.refs = slices.Concat(i.refs[max(0, len(i.refs)+1-maxRefs):], []string{ref})
			}
			return i.Image, true
		}
	}
	return Image{}, false
}

// checkLocked reports whether an image is whole. An operator may have deleted directories to free the disk.
func (s *Store) checkLocked(i *image) bool {
	for _, l := range i.own {
		if l.whole && (!exists(l.dir) || filepath.Base(l.dir) == i.Top && !exists(i.file)) {
			s.retireLocked(l)
		}
	}
	return i.whole()
}

func exists(path string) bool { return unix.Access(path, unix.F_OK) != unix.ENOENT }

// shareLocked lets an owner use an image that another has downloaded, if its repository has served all of it. That is
// not so if the first owner had some of its layers from elsewhere.
func (s *Store) shareLocked(i *image, owner string) bool {
	for _, part := range i.Layers {
		l := s.layers[part.Dir]
		if l == nil || !slices.Contains(l.Keys, repositoryKey(i.Repository, part.Content)) && !slices.Contains(l.Keys, ownerKey(owner, part.Content)) {
			return false
		}
	}
	for _, part := range i.Layers {
		s.addKeysLocked(s.layers[part.Dir], ownerKey(owner, part.Content))
	}
	return true
}

// addKeysLocked gives a layer those of the keys that no layer has.
func (s *Store) addKeysLocked(l *layer, keys ...string) {
	before := len(l.Keys)
	for _, key := range keys {
		if s.byKey[key] == nil {
			l.Keys, s.byKey[key] = append(l.Keys, key), l
		}
	}
	if len(l.Keys) > before {
		_ = l.save() // a lost key costs the agent's next process a download
	}
}

// dropKeysLocked takes the chosen keys from a layer.
func (s *Store) dropKeysLocked(l *layer, chosen func(key string) bool) {
	l.Keys = slices.DeleteFunc(l.Keys, func(key string) bool {
		if chosen(key) && s.byKey[key] == l {
			delete(s.byKey, key)
		}
		return chosen(key)
	})
}

// Retire keeps new containers from using damaged directories, and so from the images that have them. Running containers
// keep them. The directories may be those of the engine.
func (s *Store) Retire(dirs ...string) {
	if len(dirs) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.layers {
		if l.whole && slices.Contains(dirs, l.dir) {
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
	l.whole = false
	s.dropKeysLocked(l, func(string) bool { return true })
	_ = os.Remove(l.dir + layerSuffix) // its deletion tries again
}

// Has reports whether an id is that of an image of the Store.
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

// Pin keeps an image from being removed until the new file link is deleted, which must be on the same file system.
// ReadRecord can read that file. The error is runtime.ErrNoImage if the image is gone or damaged.
func (s *Store) Pin(id, link string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := s.images[id]; i != nil && i.whole() {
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
