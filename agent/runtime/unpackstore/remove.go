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

// Item is something that Remove can remove: an image, or a layer that belongs to no image. For such a layer, only the
// fields ID and Owner of Image are set.
type Item struct {
	Image
	Used time.Time
	// Refs lists the image references with which tasks have most recently asked for the image.
	Refs []string
	// Parts lists the item's directories in the Store, the lowest layer first.
	Parts []Part
	// Useless means that no new task can use the item, because the item is damaged or incomplete.
	Useless bool
}

// Part is the directory of one layer in a Store, with its estimated size on the disk.
type Part struct {
	Dir   string
	Bytes int64
}

// List returns all images, and all layers that belong to no image, in no particular order.
func (s *Store) List() (all []Item) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range s.images {
		item := Item{Image: i.Image, Used: i.used, Refs: i.refs, Useless: !i.usable()}
		for _, l := range i.own {
			item.Parts = append(item.Parts, Part{l.dir, l.Bytes})
		}
		all = append(all, item)
	}
	for name, l := range s.layers {
		if l.users == 0 {
			all = append(all, Item{
				Image:   Image{ID: name, Owner: l.Owner},
				Used:    l.used,
				Parts:   []Part{{l.dir, l.Bytes}},
				Useless: !l.usable || len(l.Keys) == 0,
			})
		}
	}
	return all
}

// Touch sets the time at which the image with the given id was last used to now.
func (s *Store) Touch(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := s.images[id]; i != nil {
		i.used = time.Now()
	}
}

// Blobs returns the ids that the unpacked layers have in the object store. Layers without such an id are left out.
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

// EachOwned reports which layers each owner can use without a download. It calls the function do once for each
// combination of an owner and a layer's content digest.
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

// ForgetBlob records that the object store no longer has a blob. The layer that was unpacked from the blob is marked as
// useless, so that it will be removed. The layer stays usable if a finished or unfinished image uses it, or if another
// blob has the same content.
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

// Remove removes an image with the layers that nothing else uses, or a single layer that belongs to no image. If
// keepStored is set, Remove keeps those layers of the image that still exist in the object store. List then reports
// them as separate items. Remove returns runtime.ErrImageInUse if a container or another image, even an unfinished one,
// uses the item.
func (s *Store) Remove(id string, keepStored bool) error {
	unused, err := s.detach(id, keepStored)
	for _, l := range unused {
		err = errors.Join(err, s.delete(l))
	}
	return err
}

// detach unregisters an image or a layer from the Store. It returns the layers whose files the caller must delete.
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
		s.byName[i.Name] = slices.DeleteFunc(s.byName[i.Name], func(other *image) bool { return other == i })
		if len(s.byName[i.Name]) == 0 {
			delete(s.byName, i.Name)
		}
		for _, l := range i.own {
			l.users--
			l.used = i.used
			keep := keepStored && l.usable && l.isStored()
			if l.users == 0 && !keep {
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

// delete deletes the files of a layer that is not registered in the Store. If the deletion fails, delete registers the
// layer as unusable, so that a later cleanup tries again.
func (s *Store) delete(l *layer) error {
	err := os.RemoveAll(l.dir + layerSuffix)
	// The deletion of the layer's record is flushed to the disk before the layer's files are deleted. Otherwise a power
	// cut could bring back the record of a layer whose files are gone.
	if err == nil && l.Boot == "" && exists(l.dir) {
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

// Destroy deletes the directory of a Store. No agent and no container may be using the Store. A layer counts as
// complete if its record file exists, so Destroy deletes those files first in case it is interrupted.
func Destroy(dir string) error {
	entries, _ := os.ReadDir(dir) // If the directory cannot be read, the final RemoveAll reports the error.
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
