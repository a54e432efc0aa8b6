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

// Item is something that Remove can remove: an image, or a layer that belongs to no image. For such a layer, the
// embedded Image has only its ID and Owner set.
type Item struct {
	Image
	Used time.Time
	// Refs lists the image references with which tasks have most recently asked for the image.
	Refs []string
	// Parts lists the item's directories in the Store, the lowest layer first.
	Parts []Part
	// Unusable means that no new task can use the item, because the item is damaged or incomplete.
	Unusable bool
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
		item := Item{Image: i.Image, Used: i.lastUsed, Refs: i.refs, Unusable: !i.usable()}
		for _, l := range i.storeLayers {
			item.Parts = append(item.Parts, Part{l.dir, l.Bytes})
		}
		all = append(all, item)
	}
	for name, l := range s.layers {
		if l.users == 0 {
			all = append(all, Item{
				Image:    Image{ID: name, Owner: l.Owner},
				Used:     l.lastUsed,
				Parts:    []Part{{l.dir, l.Bytes}},
				Unusable: !l.usable || len(l.Keys) == 0,
			})
		}
	}
	return all
}

// Touch marks the image with the given id as just used.
func (s *Store) Touch(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := s.images[id]; i != nil {
		i.lastUsed = time.Now()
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

// EachOwned calls do() once for each pair of a layer and an owner who may use that layer without downloading it again.
// The arguments are the owner and the digest of the layer's content.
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

// ForgetBlob tells the Store that a blob (the archive of a layer) has been deleted from the object store. The layer
// that was unpacked from the blob is marked for removal, except in two cases:
//   - An image uses the layer, even an image that is still being unpacked.
//   - The Store knows another blob with the same content.
func (s *Store) ForgetBlob(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.byKey[blobPrefix+id]; l != nil {
		s.dropKeysLocked(l, func(key string) bool { return key == blobPrefix+id })
		if l.users == 0 && !l.hasBlob() {
			s.retireLocked(l)
		}
	}
}

func (l *layer) hasBlob() bool {
	return slices.ContainsFunc(l.Keys, func(key string) bool { return strings.HasPrefix(key, blobPrefix) })
}

// Remove removes an image, or a single layer that belongs to no image. An image's layers are removed with it, unless
// another image uses them.
//
// If keepWithBlob is true, Remove also keeps the image's layers whose archive (blob) is still in the object store,
// because a later version of the image may need them. List then reports each kept layer as an Item of its own.
//
// Remove returns runtime.ErrImageInUse for an image that a container uses. It returns the same error for a layer that
// an image uses, even if that image is still being unpacked.
func (s *Store) Remove(id string, keepWithBlob bool) error {
	unused, err := s.detach(id, keepWithBlob)
	for _, l := range unused {
		err = errors.Join(err, s.delete(l))
	}
	return err
}

// detach unregisters an image or a layer from the Store. It returns the layers whose files the caller must delete.
func (s *Store) detach(id string, keepWithBlob bool) (unused []*layer, _ error) {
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
		for _, l := range i.storeLayers {
			l.users--
			l.lastUsed = i.lastUsed
			keep := keepWithBlob && l.usable && l.hasBlob()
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

// delete deletes a layer's files. The layer must not be in s.layers. If the deletion fails, delete adds the layer to
// s.layers as unusable, so that a later cleanup tries again.
func (s *Store) delete(l *layer) error {
	err := os.RemoveAll(l.dir + layerSuffix)
	// The ".layer" file that was just removed marks the layer as complete. Flush that removal to the disk before
	// deleting the layer's directory. Otherwise the ".layer" file could reappear after a power cut, and a half-deleted
	// layer would look complete.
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

// Destroy deletes the directory of a Store. No agent and no container may be using the Store. Destroy first deletes the
// record files, which mark layers as complete. If it is interrupted, a half-deleted layer therefore does not look
// complete.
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
