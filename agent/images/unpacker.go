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

// One image unpacks a layer on each core, within these bounds. Each needs about 25 MiB of memory.
const leastLayersAtOnce, mostLayersAtOnce = 3, 8

// Direct is a runtime that can start containers without the engine; see direct.Runtime.
type Direct interface {
	Layers() *unpackstore.Store
	RunsUnpacked(ctx context.Context, s task.Shape) (bool, error)
}

// engineOnly is the Direct of a runtime that cannot.
type engineOnly struct{ empty *unpackstore.Store }

func (e engineOnly) Layers() *unpackstore.Store                           { return e.empty }
func (engineOnly) RunsUnpacked(context.Context, task.Shape) (bool, error) { return false, nil }

// recipe describes an image from a registry or from the object store.
type recipe struct {
	unpackstore.Record
	parts []part // the layers that it does not borrow from the engine
	limit int64  // see unpack.Budget
}

// part is one layer of a recipe.
type part struct {
	unpackstore.Wanted
	unpack.Source
	packed, unpacked int64 // bytes; the second may be a guess
}

// add puts a layer on top of the others.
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
	// The images of an owner take turns at each missing layer, so that only the first downloads it.
	claims   *shares.Turns
	arriving sync.Map // by the name of a claim: the *counter of its download
}

// claim is the duty to get one layer.
type claim struct {
	part
	name    string
	release func()
	done    atomic.Bool
}

// fetch makes an image, and returns it with the number of bytes that it has downloaded. It calls persist when the download begins.
func (u *unpacker) fetch(ctx context.Context, q Request, r recipe, persist func()) (_ runtime.StoredImage, fetched int64, _ error) {
	began, draft := time.Now(), u.store.Begin(q.Owner, r.Repository)
	defer draft.Close()
	// With one order for all images, no two can wait for each other.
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

// progress also counts what another image is downloading for these claims.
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

// download gets layers when it is the owner's turn and the disk has room. The largest begin first, because they end last.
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

// imageConfig is what a node needs of an OCI image configuration.
type imageConfig struct {
	OS           string               `json:"os"`
	Architecture string               `json:"architecture"`
	Config       unpackstore.Settings `json:"config"`
	RootFS       struct {
		Type    string   `json:"type"`
		DiffIDs []string `json:"diff_ids"`
	} `json:"rootfs"`
}

// recipeOf returns the recipe for an image without its layers.
func recipeOf(c imageConfig, name, ref, digest string) (r recipe) {
	r.Name, r.Ref, r.Digest, r.Config = name, ref, digest, encode(c.Config)
	r.Platform = cmp.Or(c.OS, "linux") + "/" + cmp.Or(c.Architecture, goruntime.GOARCH) // Docker Engine assumes the same
	return r
}
