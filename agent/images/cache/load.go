package cache

import (
	"context"
	"errors"
	"slices"
	"time"

	"ecs/agent/runtime"
)

// Reuse says which layers of an image need not be sent to the engine.
type Reuse struct {
	// Layers is how many layers can be skipped, counting from the image's lowest layer. The engine already has these
	// layers, and the task's owner may use them.
	Layers int
	// Borrowed lists the reused layers that the engine has unpacked, but may not have in the compressed form that this
	// image names. For example, the engine may have got a layer from another registry, which compresses it differently.
	// The list starts at the image's lowest layer and has no gaps. Each element is the digest by which the engine knows
	// the uncompressed layer.
	Borrowed []string
}

// Load tracks the loading of one image into the engine. It is not safe for concurrent use.
type Load struct {
	// Tag is the tag that the image must get.
	Tag   string
	Reuse Reuse
	// OnlyVerify means that the engine already has the whole image, because other owners have loaded it. The image must
	// not be loaded again. This owner still has to download the layers that Reuse does not cover, to prove that it has
	// access to them.
	OnlyVerify bool

	images *engineImages
	query  Query
	layers []Layer
}

// BeginLoad records that an image is about to be loaded into the engine, and finds out which of the image's layers the
// engine already has. The caller must call End on the result.
//
// The last two parameters apply only to a stored image:
//   - `contents` has one digest for each layer, which identifies the files in that layer.
//   - `base` lists the digests of the layers that this image shares with the image it was built on. It is set
//     only if that earlier image has the same owner and is still in the engine.
func (c *Catalog) BeginLoad(ctx context.Context, q Query, layers []Layer, contents, base []string) *Load {
	e := c.engine
	l := &Load{Tag: e.tag(q.Name), images: e, query: q, layers: slices.Clone(layers)}
	l.Reuse = Reuse{Layers: len(base), Borrowed: base}
	if q.Repository() != "" {
		l.reusePulled(ctx, c)
		c.confirm(ctx, l.Tag)
	}
	tag, donor := l.bestDonor()
	for donor != nil && !c.confirm(ctx, tag) {
		tag, donor = l.bestDonor()
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	if donor != nil {
		l.reuseFrom(donor)
	}
	image := e.entries[l.Tag]
	l.OnlyVerify = image != nil && image.Complete && q.Repository() != ""
	if !l.OnlyVerify && (image == nil || image.fetching == 0) {
		image = &entry{Name: q.Name, Owner: q.Owner, Layers: slices.Clone(layers), Contents: contents}
		e.entries[l.Tag] = image
	}
	image.fetching++
	return l
}

// confirm reports whether the engine still has an image. If it does not, the image no longer counts as complete.
func (c *Catalog) confirm(ctx context.Context, tag string) bool {
	_, err := c.cfg.Engine.Inspect(ctx, tag)
	if errors.Is(err, runtime.ErrNoImage) {
		c.engine.forget(tag)
		return false
	}
	return true
}

// bestDonor returns the fully loaded image from which l can reuse the most layers. The donor is nil if no image offers
// more layers than l already reuses.
func (l *Load) bestDonor() (tag string, donor *entry) {
	l.images.mu.Lock()
	defer l.images.mu.Unlock()
	most := l.Reuse.Layers
	for handle, other := range l.images.entries {
		if n := l.sharedWith(other); n > most && other.Complete {
			most = n
			tag, donor = handle, other
		}
	}
	return tag, donor
}

// sharedWith returns how many of another image's lowest layers l can reuse.
func (l *Load) sharedWith(other *entry) (n int) {
	most := min(len(l.layers), other.usableLayers(l.query))
	for n < most && l.layers[n].ID == other.Layers[n].ID && l.layers[n].Zstd == other.Layers[n].Zstd {
		n++
	}
	return n
}

// reuseFrom plans to reuse the bottom layers that the image being loaded has in common with the given image. It records
// this plan in l.Reuse, unless the current plan already reuses at least as many layers.
func (l *Load) reuseFrom(other *entry) {
	n := l.sharedWith(other)
	if n <= l.Reuse.Layers {
		return
	}
	other.Used = time.Now() // This keeps the collector from removing the layers during the load.
	repository, _, fromRegistry := splitName(other.Name)
	if !fromRegistry {
		l.Reuse = Reuse{Layers: n, Borrowed: other.Borrowed[:min(n, len(other.Borrowed))]}
		return
	}
	// The engine has the files of these layers, but it may have got them from a registry that compresses them
	// differently. It would then lack the compressed layers that the new image's manifest lists. To allow for that,
	// mark every reused layer as Borrowed.
	l.Reuse = Reuse{Layers: n}
	for i := range n {
		l.Reuse.Borrowed = append(l.Reuse.Borrowed, l.layers[i].ID)
		if other.Layers[i].Downloaded && repository == l.query.Repository() {
			l.layers[i].Downloaded = true
		}
	}
}

// reusePulled looks for reusable layers in the images that the engine has pulled itself, and updates l.Reuse.
func (l *Load) reusePulled(ctx context.Context, c *Catalog) {
	for _, image := range c.engine.list(nil) {
		repository, _, _ := splitName(image.Name)
		related := repository == l.query.Repository() || image.Owner == l.query.Owner && !image.Foreign
		if image.Handle != image.Name || !related {
			continue
		}
		found, err := c.cfg.Engine.Inspect(ctx, image.Handle)
		if err != nil {
			continue
		}
		other := &entry{Name: image.Name, Entitled: []string{image.Owner}}
		for _, id := range found.DiffIDs {
			other.Layers = append(other.Layers, Layer{ID: id, Downloaded: true})
		}
		if l.sharedWith(other) > l.Reuse.Layers {
			l.reuseFrom(other)
			c.engine.protect(image.Handle)
		}
	}
}

// SaveIncomplete records on disk that the image being loaded is incomplete. It writes the whole list of the engine's
// images, and reports whether the write succeeded. Without this write, the list could still call the image complete, if
// the engine once had the image and has since lost it.
func (l *Load) SaveIncomplete() bool { return l.images.file.Write(&l.images.mu, l.images.entries) }

// Overtaken reports whether a concurrent Load has already finished loading the same image into the engine. If so, it
// sets l.OnlyVerify, which tells the caller to verify the owner's access to the image, but not to load it again.
func (l *Load) Overtaken() bool {
	l.images.mu.Lock()
	defer l.images.mu.Unlock()
	l.OnlyVerify = l.images.entries[l.Tag].Complete
	return l.OnlyVerify
}

// End records the result of the Load. Pass the image as the engine reports it, or nil if the load has failed.
//
// Before reporting success, the caller must have downloaded and verified every layer except the lowest l.Reuse.Layers,
// which were reused. The caller may have lowered that number since BeginLoad.
//
// For a stored image, the engine's digest of a layer can differ from the digest that the image lists. The caller must
// then put the engine's digests into l.Reuse.Borrowed, from the lowest layer up to the highest one that differs. For
// example, if only the third layer differs, Borrowed holds three digests.
//
// After a failure, the image stays in the Catalog as incomplete, because the engine may hold a part of it.
func (l *Load) End(loaded *runtime.NodeImage) {
	e := l.images
	defer e.file.WriteSoon(&e.mu, e.entries)
	e.mu.Lock()
	defer e.mu.Unlock()
	image := e.entries[l.Tag]
	image.fetching--
	image.Used = time.Now()
	if loaded == nil {
		return
	}
	image.Complete = true
	image.touch(l.query.Ref)
	if l.query.Repository() == "" {
		image.Borrowed = l.Reuse.Borrowed
		return
	}

	var estimate int64
	for _, layer := range l.layers {
		estimate += layer.Bytes
	}
	for i := range l.layers {
		layer := &l.layers[i]
		layer.Downloaded = layer.Downloaded || i >= l.Reuse.Layers || image.Layers[i].Downloaded
		// A registry does not report unpacked sizes, so the size that the engine reports is split among the layers.
		layer.Bytes = max(1, int64(float64(loaded.Bytes)*float64(layer.Bytes)/float64(max(1, estimate))))
	}
	image.Layers = l.layers
	if !slices.Contains(image.Entitled, l.query.Owner) {
		image.Entitled = append(image.Entitled, l.query.Owner)
	}
}

// BeginPull adds an image to the catalog before the engine pulls that image itself. Call the returned function when the
// pull has ended, and say whether it has succeeded.
//
// BeginPull also writes the catalog to disk, because the engine may complete the pull after the agent has exited. If
// the image were missing from the catalog, the restarted agent would never remove it.
func (c *Catalog) BeginPull(ctx context.Context, q Query) (end func(pulled bool), _ error) {
	// The operator may have pulled the same image. The Collector must not remove it then.
	_, err := c.cfg.Engine.Inspect(ctx, q.Name)
	exists := !errors.Is(err, runtime.ErrNoImage)
	if exists && err != nil {
		return nil, err
	}
	e := c.engine
	e.mu.Lock()
	image := e.entries[q.Name]
	if image == nil || image.fetching == 0 {
		foreign := exists && (image == nil || image.Foreign)
		image = &entry{Name: q.Name, Owner: q.Owner, Used: time.Now(), Foreign: foreign}
		e.entries[q.Name] = image
	}
	image.fetching++
	e.mu.Unlock()
	e.file.WriteSoon(&e.mu, e.entries)
	return func(pulled bool) {
		e.mu.Lock()
		defer e.mu.Unlock()
		image.fetching--
		image.Used = time.Now()
		if image.Foreign && pulled {
			image.Requested = true
		}
		if image.onlyOperators() && image.fetching == 0 {
			delete(e.entries, q.Name)
		}
	}, nil
}
