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

// nameLength is the number of characters in the name of a layer's directory. The names are short, because the options
// of an overlay mount have a limited length and must name every layer of the image.
const nameLength = 10

func isName(name string) bool { return len(name) == nameLength && !strings.ContainsAny(name, "./:,") }

var errAlreadyUnpacked = errors.New("another owner has got the layer from the same repository meanwhile")

// Wanted is a layer that an image needs.
type Wanted struct {
	// Content is a digest that identifies the layer's files. It is the same on every node.
	Content string
	// Blob is the layer's id in the object store. It is empty for a layer from a registry.
	Blob string
}

// Draft is an image under construction. It collects the image's layers, and protects them from removal until Close is
// called. Its methods are safe for concurrent use.
type Draft struct {
	store             *Store
	owner, repository string
	// held maps the content digest of each collected layer to the layer. It is guarded by store.mu.
	held map[string]*layer
}

// Begin starts the construction of an image for an owner. repository names the registry repository that the image comes
// from, and is empty for an image from the object store. The caller must have checked that the owner has access to the
// repository.
func (s *Store) Begin(owner, repository string) *Draft {
	return &Draft{store: s, owner: owner, repository: repository, held: map[string]*layer{}}
}

// ownerAndBlobKeys returns lookup keys with which later images can find the unpacked layer w in Store.byKey and reuse
// it. One key combines the image's owner with the layer's digest, so it matches only for that owner. A layer from the
// object store has a second key, made from its id in that store.
func (d *Draft) ownerAndBlobKeys(w Wanted) []string {
	if w.Blob != "" {
		return []string{blobPrefix + w.Blob, ownerKey(d.owner, w.Content)}
	}
	return []string{ownerKey(d.owner, w.Content)}
}

// allKeys returns all keys under which the Store may have the layer w. For an image from a registry, it adds a key for
// the image's repository to the keys from ownerAndBlobKeys. This extra key lets every owner with access to the
// repository reuse the layer.
func (d *Draft) allKeys(w Wanted) []string {
	if d.repository != "" {
		return append(d.ownerAndBlobKeys(w), repositoryKey(d.repository, w.Content))
	}
	return d.ownerAndBlobKeys(w)
}

// Take looks for the layer w among the layers that are already unpacked on this node. If it finds one that the image's
// owner may use, it adds that layer to the image under construction. It reports whether the image now has the layer.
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
			// Register the layer for this owner, but not for the image's repository. Otherwise every owner with access
			// to that repository could reuse the layer. Only a download proves that a repository really has a layer.
			// The image's manifest is no proof, because it can name any digest.
			s.addKeysLocked(l, d.ownerAndBlobKeys(w)...)
		}
	}
	return d.held[w.Content] != nil
}

// Unpack downloads and unpacks the layer w, and adds it to the image under construction. Call it if the method Take has
// found no usable copy of the layer on this node. Unpack returns the same errors as unpack.Layer.
//
// The download is verified only against the digests in the unpack.Source (Digest and DiffID). The layer is then stored
// under the digest w.Content, which is not verified. The caller must ensure that w and the Source describe the same
// layer.
func (d *Draft) Unpack(ctx context.Context, w Wanted, from unpack.Source, budget *unpack.Budget) error {
	err := d.create(w.Content, d.allKeys(w), func(dir string) (unpack.Result, error) {
		result, err := unpack.Layer(ctx, dir, from, budget)
		if err == nil && d.Take(w) {
			err = errAlreadyUnpacked
		}
		return result, err
	})
	if err == errAlreadyUnpacked {
		return nil
	}
	return err
}

// create makes the directory of a new layer, calls fill to write the layer's files, and saves the layer's record.
func (d *Draft) create(content string, keys []string, fill func(dir string) (unpack.Result, error)) error {
	s := d.store
	name := strings.ToLower(rand.Text()[:nameLength])
	l := &layer{Keys: keys, Owner: d.owner, dir: filepath.Join(s.Dir(), name), users: 1}
	if !filepath.IsAbs(l.dir) {
		return errors.New("the directory of layers is not open")
	}
	// The parent directory is accessible only to root, because layers can contain devices and set-user-ID programs.
	err := cmp.Or(os.MkdirAll(filepath.Dir(l.dir), 0o700), os.Mkdir(l.dir, 0o755))
	if err != nil {
		return err
	}
	l.Result, err = fill(l.dir)
	s.mu.Lock()
	l.Boot = s.boot
	if err == nil {
		err = l.save()
	}
	if err == nil {
		s.layers[name] = l
		d.held[content] = l
		s.publishLocked(l)
		wait.Notify(s.needsFlush)
	}
	s.mu.Unlock()
	if err != nil {
		// If the deletion fails, the layer stays in the Store, marked as unusable. A later cleanup then tries again.
		_ = s.delete(l)
	}
	return err
}

// Commit completes the image and writes the given Record to disk. It fills in r.ID, r.Owner, r.Repository and r.Top.
//
// If an element of r.Layers has an empty Dir, Commit sets it to the directory of the draft's layer with the same
// Content digest. The caller must have added that layer with d.Take or d.Unpack.
func (d *Draft) Commit(ctx context.Context, r Record) (Image, error) {
	s := d.store
	r.ID = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(rand.Text())))
	r.Owner = d.owner
	r.Repository = d.repository
	r.Layers = slices.Clone(r.Layers)
	var below []layerDir
	s.mu.Lock()
	for i, part := range r.Layers {
		at := layerDir{dir: part.Dir}
		if part.Dir == "" {
			l := d.held[part.Content]
			at = layerDir{dir: l.dir, inherits: l.HasImpliedDirs && s.inherits}
			r.Layers[i].Dir = filepath.Base(l.dir)
		}
		below = slices.Insert(below, 0, at)
	}
	s.mu.Unlock()
	err := d.create(r.ID, nil, func(dir string) (unpack.Result, error) {
		bytes, err := writeTop(ctx, dir, below)
		return unpack.Result{Bytes: bytes + int64(len(r.Config))}, err
	})
	if err != nil {
		return Image{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	top := d.held[r.ID].dir
	r.Top = filepath.Base(top)
	if err := writeJSON(top+imageSuffix, r); err != nil {
		return Image{}, err
	}
	s.addImageLocked(&image{Image: r.Image, file: top + imageSuffix, lastUsed: time.Now()})
	return r.Image, nil
}

// Close releases the layers that d holds, so that they can be removed later. It does not remove them itself, even if
// Commit has failed or was never called. A retry therefore need not download them again. Store.List reports each layer
// that belongs to no image as an item of its own.
func (d *Draft) Close() {
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	for _, l := range d.held {
		l.users--
		l.lastUsed = time.Now()
	}
	clear(d.held)
}
