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

// The layers of an image are unpacked in parallel, normally one per CPU core. These constants are the lower and the
// upper bound for the number of parallel workers. Unpacking one layer needs about 25 MiB of memory.
const leastLayersAtOnce, mostLayersAtOnce = 3, 8

// Direct is a container runtime that can start containers without Docker. direct.Runtime implements it.
type Direct interface {
	Layers() *unpackstore.Store
	RunsUnpacked(ctx context.Context, s task.Shape) (bool, error)
}

// engineOnly implements Direct for a node on which Docker starts all containers.
type engineOnly struct{ empty *unpackstore.Store }

func (e engineOnly) Layers() *unpackstore.Store                           { return e.empty }
func (engineOnly) RunsUnpacked(context.Context, task.Shape) (bool, error) { return false, nil }

// recipe describes an image to download and unpack. The image comes from a registry or from the cluster's object store.
type recipe struct {
	unpackstore.Record
	// parts lists the layers to download if the node lacks them. It omits any base layers that are reused from an image
	// in Docker's store.
	parts []part
	// limit is how many bytes the downloaded layers may take together once they are unpacked. Unpacking fails if they
	// take more.
	limit int64
}

// part describes one layer of an image, and says how to download that layer.
type part struct {
	unpackstore.Wanted
	unpack.Source
	// packed is the layer's download size in bytes. unpacked is its size in bytes on disk, which may be an estimate.
	packed, unpacked int64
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
	// claims holds one lock for each pair of an owner and a missing layer. If several images of one owner need the same
	// layer, the lock ensures that it is downloaded only once.
	claims *shares.Turns
	// arriving tracks how many bytes have been received of each layer that is being downloaded. Each key is the name
	// field of a claim, and each value has the type *counter.
	arriving sync.Map
}

// claim stands for a layer that an image needs and the node lacks. Each such layer has a lock, and the goroutine that
// holds the lock downloads the layer.
type claim struct {
	part
	name    string
	release func()
	done    atomic.Bool
}

// fetch downloads the missing layers of the image that r describes, and adds the image to the store. It returns the
// image and the number of downloaded bytes. When the download begins, fetch calls persist. From then on, the download
// continues even if no task waits for the image any more.
func (u *unpacker) fetch(ctx context.Context, q Request, r recipe, persist func()) (_ runtime.StoredImage, fetched int64, _ error) {
	began, draft := time.Now(), u.store.Begin(q.Owner, r.Repository)
	defer draft.Close()
	// Every download locks its layers in the same sorted order, so that two downloads cannot deadlock.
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

// progress returns how many bytes of the given layers have been downloaded, and the layers' total size. A layer counts
// even if it is being downloaded for another image.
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

// download fetches and unpacks the given layers. It first waits until the limit on parallel downloads allows another
// one, and until the disk has space. The largest layers start first, because they take the longest.
func (u *unpacker) download(ctx context.Context, q Request, draft *unpackstore.Draft, claims []*claim,
	limit int64, persist func()) error {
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

// find returns the named image from the agent's own store of unpacked images. It returns runtime.ErrNoImage if the
// image is not there, or if the request needs the image in Docker's store instead.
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

// recipeOf makes a recipe from an image's configuration. The caller still has to add the layers.
func recipeOf(c imageConfig, name, ref, digest string) (r recipe) {
	r.Name, r.Ref, r.Digest, r.Config = name, ref, digest, encode(c.Config)
	// Docker Engine uses the same defaults for a configuration without a platform.
	r.Platform = cmp.Or(c.OS, "linux") + "/" + cmp.Or(c.Architecture, goruntime.GOARCH)
	return r
}
