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
	// Layers is the number of the image's lowest layers that the engine has, and that the owner may use.
	Layers int
	// Borrowed lists the reused layers whose compressed form the engine may lack, because it got the same files from
	// another source. These are always the lowest layers. Each element is the digest by which the engine knows the
	// uncompressed layer.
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

// BeginLoad records that an image is about to be loaded into the engine, and finds the layers that it can reuse. The
// caller must call End.
//
// contents and base are used for a stored image only. contents lists the content digests of its layers. If the image
// was built on another image of the same owner that the engine still has, base lists the digests of the layers that the
// two images share.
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

// bestDonor returns the loaded image from which l can reuse the most layers. It returns nil if none improves l.Reuse.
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

// reuseFrom changes l.Reuse to the lowest layers that l's image shares with other. It does nothing if l.Reuse already
// covers at least as many layers.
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
	// Two registries may compress the same layer differently. The engine may therefore lack the compressed form that
	// this image names, so list every reused layer in Borrowed.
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

// SaveIncomplete saves the list of the engine's images, in which this image is marked as incomplete. It reports whether
// the write has succeeded. Without this write, the list on the disk may still show the image as complete, from an
// earlier copy that the engine no longer has.
func (l *Load) SaveIncomplete() bool { return l.images.file.Write(&l.images.mu, l.images.entries) }

// Overtaken reports whether a concurrent Load has finished loading the same image. If so, it sets OnlyVerify.
func (l *Load) Overtaken() bool {
	l.images.mu.Lock()
	defer l.images.mu.Unlock()
	l.OnlyVerify = l.images.entries[l.Tag].Complete
	return l.OnlyVerify
}

// End records the result of the Load. loaded is the image as the engine shows it, or nil if the load has failed.
//
// For a successful load, the caller must have downloaded and verified all layers that l.Reuse does not cover. The
// caller may have reduced l.Reuse to fewer layers. The engine may know a stored layer by a different digest than the
// image states. In that case, l.Reuse.Borrowed must list the engine's digests from the lowest layer up to the last such
// layer.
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

// BeginPull records that the engine is about to pull an image itself. The entry is saved first, because the engine may
// complete the pull after the agent has exited, and an image without an entry would never be removed.
func (c *Catalog) BeginPull(q Query) (end func()) {
	e := c.engine
	e.mu.Lock()
	image := e.entries[q.Name]
	if image == nil || image.fetching == 0 {
		image = &entry{Name: q.Name, Owner: q.Owner, Used: time.Now()}
		e.entries[q.Name] = image
	}
	image.fetching++
	e.mu.Unlock()
	e.file.WriteSoon(&e.mu, e.entries)
	return func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		image.fetching--
		image.Used = time.Now()
	}
}
