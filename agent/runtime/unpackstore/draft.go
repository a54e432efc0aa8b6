package unpackstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/internal/wait"
)

// nameLength is short, because the names of all layers of an image must fit into the options of one mount.
const nameLength = 10

func isName(name string) bool { return len(name) == nameLength && !strings.ContainsAny(name, "./:,") }

var errOvertaken = errors.New("another owner has got the layer from the same repository meanwhile")

// Wanted is a layer that an image needs.
type Wanted struct {
	Content string // see runtime.Layer
	Blob    string // its id in the object store, or empty
}

// Draft collects the layers of a new image, and keeps them from being removed until Close. Its methods are safe for
// concurrent use.
type Draft struct {
	store             *Store
	owner, repository string
	held              map[string]*layer // by content; guarded by store.mu
}

// Begin returns a Draft for an owner. repository is empty for a stored image. Otherwise it must have admitted the owner.
func (s *Store) Begin(owner, repository string) *Draft {
	return &Draft{store: s, owner: owner, repository: repository, held: map[string]*layer{}}
}

// ownKeys returns the keys of a layer that are valid for this owner alone.
func (d *Draft) ownKeys(w Wanted) []string {
	if w.Blob != "" {
		return []string{blobPrefix + w.Blob, ownerKey(d.owner, w.Content)}
	}
	return []string{ownerKey(d.owner, w.Content)}
}

func (d *Draft) allKeys(w Wanted) []string {
	if d.repository != "" {
		return append(d.ownKeys(w), repositoryKey(d.repository, w.Content))
	}
	return d.ownKeys(w)
}

// Take adds a layer to the Draft, and reports whether the Store has a copy that the owner may use.
func (d *Draft) Take(w Wanted) bool {
	s := d.store
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range d.allKeys(w) {
		switch l := s.byKey[key]; {
		case l == nil || d.held[w.Content] != nil:
		case !exists(l.dir):
			s.retireLocked(l)
		default:
			l.users++
			d.held[w.Content] = l
			s.addKeysLocked(l, d.ownKeys(w)...) // the repository has only named the layer, which proves nothing
		}
	}
	return d.held[w.Content] != nil
}

// Unpack downloads a layer that Take has not found, and adds it to the Draft. The source must prove w.Content. The errors
// are those of unpack.Layer.
func (d *Draft) Unpack(ctx context.Context, w Wanted, from unpack.Source, budget *unpack.Budget) error {
	err := d.create(w.Content, d.allKeys(w), func(dir string) (unpack.Result, error) {
		result, err := unpack.Layer(ctx, dir, from, budget)
		if err == nil && d.Take(w) {
			err = errOvertaken
		}
		return result, err
	})
	if err == errOvertaken {
		return nil
	}
	return err
}

// create makes a directory, has it filled, and writes its record.
func (d *Draft) create(content string, keys []string, fill func(dir string) (unpack.Result, error)) error {
	s, name := d.store, strings.ToLower(rand.Text()[:nameLength])
	l := &layer{Keys: keys, Owner: d.owner, dir: filepath.Join(s.Dir(), name), users: 1}
	if !filepath.IsAbs(l.dir) {
		return errors.New("the directory of layers is not open")
	}
	// Only root may enter the Store, because layers can have devices and programs with the set-user-ID bit.
	err := cmp.Or(os.MkdirAll(filepath.Dir(l.dir), 0o700), os.Mkdir(l.dir, 0o755))
	if err != nil {
		return err
	}
	l.Result, err = fill(l.dir)
	s.mu.Lock()
	if l.Boot = s.boot; err == nil {
		err = l.save()
	}
	if err == nil {
		s.layers[name], d.held[content] = l, l
		s.publishLocked(l)
		wait.Notify(s.written)
	}
	s.mu.Unlock()
	if err != nil {
		_ = s.delete(l) // which has it tried again
	}
	return err
}

// Commit makes an image of the Draft's layers. It fills in r's ID, Owner, Repository and Top, and the directories of
// those layers that have none.
func (d *Draft) Commit(ctx context.Context, r Record) (Image, error) {
	s := d.store
	r.ID, r.Owner, r.Repository, r.Layers = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(rand.Text()))), d.owner, d.repository, slices.Clone(r.Layers)
	var below []level
	s.mu.Lock()
	for i, part := range r.Layers {
		at := level{dir: part.Dir}
		if l := d.held[part.Content]; part.Dir == "" {
			at, r.Layers[i].Dir = level{l.dir, l.Implies && s.inherits}, filepath.Base(l.dir)
		}
		below = slices.Insert(below, 0, at)
	}
	s.mu.Unlock()
	if err := d.create(r.ID, nil, func(dir string) (unpack.Result, error) {
		bytes, err := writeTop(ctx, dir, below)
		return unpack.Result{Bytes: bytes + int64(len(r.Config))}, err
	}); err != nil {
		return Image{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	top := d.held[r.ID].dir
	r.Top = filepath.Base(top)
	if err := writeJSON(top+imageSuffix, r); err != nil {
		return Image{}, err
	}
	s.addImageLocked(&image{Image: r.Image, file: top + imageSuffix, used: time.Now()})
	return r.Image, nil
}

// Close releases the Draft's layers. Those that no image has stay for another try, as items of List.
func (d *Draft) Close() {
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	for _, l := range d.held {
		l.users, l.used = l.users-1, time.Now()
	}
	clear(d.held)
}
