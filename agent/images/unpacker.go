package images

import (
	"cmp"
	"context"
	"io"
	goruntime "runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/agent/cores"
	"ecs/agent/images/damage"
	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore"
	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/internal/shares"
	"ecs/internal/task"
)

// A download unpacks one layer per core at a time, but the number of layers stays within these bounds. Unpacking a
// layer needs about 25 MiB of memory.
const leastLayersAtOnce, mostLayersAtOnce = 3, 8

// Direct is a runtime that can start containers without the engine. direct.Runtime implements it.
type Direct interface {
	Layers() *unpackstore.Store
	RunsUnpacked(ctx context.Context, s task.Shape) (bool, error)
}

// engineOnly implements Direct for a runtime that starts all containers through the engine.
type engineOnly struct{ empty *unpackstore.Store }

func (e engineOnly) Layers() *unpackstore.Store                           { return e.empty }
func (engineOnly) RunsUnpacked(context.Context, task.Shape) (bool, error) { return false, nil }

// recipe describes an image from a registry or from the object store.
type recipe struct {
	unpackstore.Record
	parts []part // parts are the layers that the image does not borrow from the engine.
	limit int64  // limit is the unpack.Budget for all parts together, in bytes.
}

// part is one layer of a recipe.
type part struct {
	unpackstore.Wanted
	unpack.Source
	packed, unpacked int64 // Both sizes are in bytes. The unpacked size may be an estimate.
}

// add puts a layer on top of the recipe's other layers.
func (r *recipe) add(p part) {
	r.Layers, r.parts = append(r.Layers, runtime.Layer{Content: p.Content}), append(r.parts, p)
}

// unpacker downloads the layers that the node's unpackstore.Store lacks. Its methods are safe for concurrent use.
type unpacker struct {
	store     *unpackstore.Store
	turns     *turns
	downloads *downloads
	damage    *damage.Detector
	meters    *meters
	// claims holds one lock for each owner and missing layer. If several images of an owner lack the same layer, only
	// the first image downloads it.
	claims *shares.Turns
	// arriving maps the name of a claim to the *counter of its running download.
	arriving sync.Map
}

// claim stands for a layer that an image lacks. Whoever holds the claim's lock is responsible for the download.
type claim struct {
	part
	name    string
	release func()
	done    atomic.Bool
}

// fetch downloads the missing layers of a recipe and adds the image to the store. It returns the image and the number
// of downloaded bytes. It calls persist when the download begins.
func (u *unpacker) fetch(ctx context.Context, q Request, r recipe, persist func()) (_ runtime.StoredImage, fetched int64, _ error) {
	began, draft := time.Now(), u.store.Begin(q.Owner, r.Repository)
	defer draft.Close()
	// All images claim their layers in the same order, so two images can't deadlock.
	parts := slices.SortedFunc(slices.Values(r.parts), func(a, b part) int { return cmp.Compare(a.Content, b.Content) })
	var lacking, own []*claim
	for _, p := range slices.CompactFunc(parts, func(a, b part) bool { return a.Content == b.Content }) {
		if !draft.Take(p.Wanted) {
			lacking = append(lacking, &claim{part: p, name: q.Owner + " " + p.Content})
		}
	}
	defer u.meters.show(q.download(r.Name), func() (done, total int64) { return u.progress(lacking) })()
	for _, c := range lacking {
		var err error
		if c.release, err = u.claims.Await(ctx, c.name); err != nil {
			return runtime.StoredImage{}, 0, err
		}
		defer c.release()
		if draft.Take(c.Wanted) {
			c.finish()
		} else {
			own, fetched = append(own, c), fetched+c.packed
		}
	}
	if err := u.download(ctx, q, draft, own, r.limit, persist); err != nil {
		return runtime.StoredImage{}, 0, err
	}
	image, err := draft.Commit(ctx, r.Record)
	if err == nil {
		u.damage.Fetched(image.ID, image.ID, image.Digest, began)
	}
	return runtime.StoredImage{ID: image.ID, Platform: image.Platform}, fetched, err
}

func (c *claim) finish() {
	c.done.Store(true)
	c.release()
}

// progress returns the downloaded and the total bytes of the claimed layers. It includes the bytes of layers that are
// being downloaded for another image.
func (u *unpacker) progress(claims []*claim) (done, total int64) {
	for _, c := range claims {
		if bytes, ok := u.arriving.Load(c.name); ok {
			done += min(c.packed, bytes.(*counter).Load())
		} else if c.done.Load() {
			done += c.packed
		}
		total += c.packed
	}
	return done, total
}

// download fetches the claimed layers once it is the owner's turn and the disk has space. The largest layers start
// first, because they take the longest.
func (u *unpacker) download(ctx context.Context, q Request, draft *unpackstore.Draft, claims []*claim, limit int64, persist func()) error {
	if len(claims) == 0 {
		return nil
	}
	end, err := u.turns.take(ctx, q.Owner)
	if err != nil {
		return err
	}
	defer end()
	persist()
	slices.SortFunc(claims, func(a, b *claim) int { return cmp.Compare(b.packed, a.packed) })
	need := func() (bytes int64) {
		for _, c := range claims {
			if !c.done.Load() {
				bytes += c.unpacked
			}
		}
		return bytes
	}
	return u.downloads.run(ctx, q, need, func(ctx context.Context, _ func(int64, int64)) error {
		defer cores.UseAll()()
		layers, ctx := errgroup.WithContext(ctx)
		layers.SetLimit(min(max(goruntime.GOMAXPROCS(0), leastLayersAtOnce), mostLayersAtOnce))
		budget := &unpack.Budget{Bytes: limit}
		for _, c := range claims {
			layers.Go(func() error { return u.unpack(ctx, draft, c, budget) })
		}
		return layers.Wait()
	})
}

func (u *unpacker) unpack(ctx context.Context, draft *unpackstore.Draft, c *claim, budget *unpack.Budget) error {
	if ctx.Err() != nil || c.done.Load() {
		return context.Cause(ctx)
	}
	bytes, counted := new(counter), c.Source
	counted.Copy = func(ctx context.Context, to io.Writer) error { return c.Copy(ctx, io.MultiWriter(to, bytes)) }
	u.arriving.Store(c.name, bytes)
	defer u.arriving.CompareAndDelete(c.name, bytes)
	err := draft.Unpack(ctx, c.Wanted, counted, budget)
	if err == nil {
		c.finish()
	}
	return err
}

// find returns an unpacked image if the request can use one, or runtime.ErrNoImage.
func (u *unpacker) find(name string, q Request) (runtime.StoredImage, error) {
	if q.unpacked {
		u.store.Retire(u.damage.DamagedDirs()...)
		if image, ok := u.store.Find(name, q.Owner, q.Ref); ok {
			return runtime.StoredImage{ID: image.ID, Platform: image.Platform}, nil
		}
	}
	return runtime.StoredImage{}, runtime.ErrNoImage
}

// imageConfig holds the fields of an OCI image configuration that a node needs.
type imageConfig struct {
	OS           string               `json:"os"`
	Architecture string               `json:"architecture"`
	Config       unpackstore.Settings `json:"config"`
	RootFS       struct {
		Type    string   `json:"type"`
		DiffIDs []string `json:"diff_ids"`
	} `json:"rootfs"`
}

// recipeOf returns the recipe for an image. The caller still has to add the layers.
func recipeOf(c imageConfig, name, ref, digest string) (r recipe) {
	r.Name, r.Ref, r.Digest, r.Config = name, ref, digest, encode(c.Config)
	// Docker Engine uses the same defaults for a configuration without a platform.
	r.Platform = cmp.Or(c.OS, "linux") + "/" + cmp.Or(c.Architecture, goruntime.GOARCH)
	return r
}
