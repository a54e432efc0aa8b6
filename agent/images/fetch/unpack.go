package fetch

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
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
)

const (
	// The layers of an image are unpacked in parallel, normally one per CPU core. These constants are the lower and the
	// upper bound for the number of parallel workers. Unpacking one layer needs up to 25 MiB of memory.
	leastLayersAtOnce, mostLayersAtOnce = 3, 8
	// smallLayer is the compressed size in bytes up to which a layer's download time is mostly network latency. If all
	// missing layers are that small, mostLayersAtOnce of them are downloaded at once.
	smallLayer = 1 << 20
	// maxBorrowed limits the total length, in bytes, of the paths of the layers that an image borrows from Docker
	// instead of downloading them. The paths go into mount options, which must fit into one memory page.
	maxBorrowed = 2000
)

// unpacker downloads the layers that the node's unpackstore.Store lacks. Its methods are safe for concurrent use.
type unpacker struct {
	limits
	store  *unpackstore.Store
	damage *damage.Detector
	// arriving tracks how many bytes have been received of each layer that is being downloaded. Each key is the name
	// field of a claim, and each value has the type *counter.
	arriving sync.Map
}

// claim stands for a layer that an image needs and the node lacks. Each owner has a lock for such a layer, and the
// goroutine that holds the lock downloads the layer.
type claim struct {
	Layer
	name    string
	release func()
	done    atomic.Bool
	// precise means that the digest of the compressed layer is checked too. See Layer.source.
	precise bool
}

// fetch downloads the missing layers of an image, and adds the image to the store. It returns the image and the number
// of downloaded bytes. base holds those of the image's lowest layers that Docker has unpacked already. If precise is
// set, the digests of the compressed layers are checked too (see Layer.source).
func (u *unpacker) fetch(ctx context.Context, o Order, job *Job, r Recipe, base runtime.Origin, precise bool) (
	_ runtime.StoredImage, fetched int64, _ error) {
	began := time.Now()
	record, err := recordOf(o, r)
	if err != nil {
		return runtime.StoredImage{}, 0, err
	}
	if len(base.Layers) > 0 && len(base.Layers)*len(base.Layers[0].Dir) <= maxBorrowed {
		record.Base = base.ID
		copy(record.Layers, base.Layers)
		r.Layers = r.Layers[len(base.Layers):]
	}
	draft := u.store.Begin(o.Owner, o.Repository())
	defer draft.Close()

	// Every download locks its layers in the same sorted order, so that two downloads cannot deadlock.
	byContent := func(a, b Layer) int { return cmp.Compare(a.Content, b.Content) }
	layers := slices.SortedFunc(slices.Values(r.Layers), byContent)
	var lacking, own []*claim
	for _, l := range slices.CompactFunc(layers, func(a, b Layer) bool { return a.Content == b.Content }) {
		if !draft.Take(l.Wanted) {
			lacking = append(lacking, &claim{Layer: l, name: "layer " + o.Owner + " " + l.Content, precise: precise})
		}
	}
	job.meter.Store(new(func() (done, total int64) { return u.progress(lacking) }))
	for _, c := range lacking {
		c.release, err = u.locks.take(ctx, c.name, job)
		if err != nil {
			return runtime.StoredImage{}, 0, err
		}
		defer c.release()
		if draft.Take(c.Wanted) {
			c.finish()
			continue
		}
		own = append(own, c)
		fetched += c.Bytes
	}
	if err := u.download(ctx, o, job, draft, own, r.MaxUnpacked); err != nil {
		return runtime.StoredImage{}, 0, err
	}
	image, err := draft.Commit(ctx, record)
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
			done += min(c.Bytes, bytes.(*counter).Load())
		} else if c.done.Load() {
			done += c.Bytes
		}
		total += c.Bytes
	}
	return done, total
}

// download fetches and unpacks the given layers, which may take limit bytes on the disk. It first waits for a turn and
// for disk space. The largest layers start first, because they take the longest.
func (u *unpacker) download(ctx context.Context, o Order, job *Job, draft *unpackstore.Draft, claims []*claim,
	limit int64) error {
	if len(claims) == 0 {
		return nil
	}
	end, err := u.turns.take(ctx, o.Owner, job)
	if err != nil {
		return err
	}
	defer end()
	slices.SortFunc(claims, func(a, b *claim) int { return cmp.Compare(b.Bytes, a.Bytes) })
	need := func() (bytes int64) {
		for _, c := range claims {
			if !c.done.Load() {
				bytes += c.Unpacked
			}
		}
		return bytes
	}
	return u.space.run(ctx, o, need, func(ctx context.Context, _ func(int64, int64)) error {
		defer cores.UseAll()()
		workers := min(max(goruntime.GOMAXPROCS(0), leastLayersAtOnce), mostLayersAtOnce)
		if claims[0].Bytes <= smallLayer {
			workers = mostLayersAtOnce
		}
		layers, ctx := errgroup.WithContext(ctx)
		layers.SetLimit(workers)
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
	bytes := new(counter)
	u.arriving.Store(c.name, bytes)
	defer u.arriving.CompareAndDelete(c.name, bytes)
	err := draft.Unpack(ctx, c.Wanted, c.source(bytes, c.precise), budget)
	if err == nil {
		c.finish()
	}
	return err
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

// recordOf returns the record of an image whose layers are all in the agent's own store.
func recordOf(o Order, r Recipe) (record unpackstore.Record, _ error) {
	var c imageConfig
	if err := json.Unmarshal(r.Config, &c); err != nil {
		return record, fmt.Errorf("%w: %w", ErrBadConfig, err)
	}
	record.Name = o.Name
	record.Ref = o.Ref
	record.Digest = r.Digest
	record.Config = encode(c.Config)
	// Docker Engine uses the same defaults for a configuration without a platform.
	record.Platform = cmp.Or(c.OS, "linux") + "/" + cmp.Or(c.Architecture, goruntime.GOARCH)
	for _, l := range r.Layers {
		record.Layers = append(record.Layers, runtime.Layer{Content: l.Content})
	}
	return record, nil
}
