package unpackstore

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/internal/atomicfile"
)

// Item is something that Remove can remove: an image, or a layer that no image has. Of the latter's Image, only ID and
// Owner are set.
type Item struct {
	Image
	Used  time.Time
	Refs  []string // with which tasks have last asked for it
	Parts []Part   // the lowest first
	// Useless means that no task can get it any more, because it is damaged or incomplete.
	Useless bool
}

// Part is a directory of a Store.
type Part struct {
	Dir   string
	Bytes int64
}

// List returns all items, in no particular order.
func (s *Store) List() (all []Item) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range s.images {
		item := Item{Image: i.Image, Used: i.used, Refs: i.refs, Useless: !i.whole()}
		for _, l := range i.own {
			item.Parts = append(item.Parts, Part{l.dir, l.Bytes})
		}
		all = append(all, item)
	}
	for name, l := range s.layers {
		if l.users == 0 {
			all = append(all, Item{Image: Image{ID: name, Owner: l.Owner}, Used: l.used, Parts: []Part{{l.dir, l.Bytes}}, Useless: !l.whole || len(l.Keys) == 0})
		}
	}
	return all
}

// Touch records that the image with that id is in use.
func (s *Store) Touch(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := s.images[id]; i != nil {
		i.used = time.Now()
	}
}

// Blobs returns the ids of the blobs of the object store that are unpacked here.
func (s *Store) Blobs() (ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.byKey {
		if id, ok := strings.CutPrefix(key, blobPrefix); ok {
			ids = append(ids, id)
		}
	}
	return ids
}

// EachOwned calls do for each layer that an owner need not download.
func (s *Store) EachOwned(do func(owner, content string)) {
	s.mu.Lock()
	keys := slices.Collect(maps.Keys(s.byKey))
	s.mu.Unlock()
	for _, key := range keys {
		if owned, ok := strings.CutPrefix(key, ownerPrefix); ok {
			content, owner, _ := strings.Cut(owned, " ")
			do(owner, content)
		}
	}
}

// ForgetBlob records that the object store no longer has a blob. Its layer becomes useless unless an image has it.
func (s *Store) ForgetBlob(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.byKey[blobPrefix+id]; l != nil {
		s.dropKeysLocked(l, func(key string) bool { return key == blobPrefix+id })
		if l.users == 0 && !l.isStored() {
			s.retireLocked(l)
		}
	}
}

func (l *layer) isStored() bool {
	return slices.ContainsFunc(l.Keys, func(key string) bool { return strings.HasPrefix(key, blobPrefix) })
}

// Remove removes an item, and the layers that nothing else uses. With keepStored, those that the object store still has
// stay as items of their own. The error is runtime.ErrImageInUse if a container or a Draft uses the item.
func (s *Store) Remove(id string, keepStored bool) error {
	unused, err := s.detach(id, keepStored)
	for _, l := range unused {
		err = errors.Join(err, s.delete(l))
	}
	return err
}

// detach takes an item out of the Store, and returns the layers to delete.
func (s *Store) detach(id string, keepStored bool) (unused []*layer, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.layers[id]; l != nil && l.users > 0 {
		return nil, runtime.ErrImageInUse
	} else if l != nil {
		unused = append(unused, l)
	}
	if i := s.images[id]; i != nil {
		var st unix.Stat_t
		if unix.Stat(i.file, &st) == nil && st.Nlink > 1 {
			return nil, runtime.ErrImageInUse
		}
		if err := os.RemoveAll(i.file); err != nil {
			return nil, err
		}
		delete(s.images, id)
		if s.byName[i.Name] = slices.DeleteFunc(s.byName[i.Name], func(other *image) bool { return other == i }); len(s.byName[i.Name]) == 0 {
			delete(s.byName, i.Name)
		}
		for _, l := range i.own {
			if l.users, l.used = l.users-1, i.used; l.users == 0 && !(keepStored && l.whole && l.isStored()) {
				unused = append(unused, l)
			}
		}
	}
	for _, l := range unused {
		s.retireLocked(l)
		delete(s.layers, filepath.Base(l.dir))
	}
	return unused, nil
}

// delete deletes the files of a layer that is not in the Store. If that fails, the layer returns as a useless item.
func (s *Store) delete(l *layer) error {
	err := os.RemoveAll(l.dir + layerSuffix)
	if err == nil && l.Boot == "" && exists(l.dir) { // the record must not come back after a power cut
		err = atomicfile.SyncDir(filepath.Dir(l.dir))
	}
	if err == nil {
		err = os.RemoveAll(l.dir)
	}
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.layerLocked(filepath.Base(l.dir))
	}
	return err
}

// Destroy deletes the directory of a Store that no agent and no container uses. If it is interrupted, no partial layer
// has a record.
func Destroy(dir string) error {
	entries, _ := os.ReadDir(dir) // the removal reports errors
	for _, e := range entries {
		if filepath.Ext(e.Name()) != layerSuffix {
			continue
		}
		if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	return os.RemoveAll(dir)
}
