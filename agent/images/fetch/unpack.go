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
	// minWorkers and maxWorkers bound how many layers of an image are unpacked in parallel. Within these bounds, there
	// is one worker per CPU core. Each worker needs up to 25 MiB of memory.
	minWorkers, maxWorkers = 3, 8
	// smallLayer is the compressed size in bytes up to which a layer's download time is mostly network latency. If all
	// missing layers are that small, maxWorkers of them are downloaded at once.
	smallLayer = 1 << 20
	// maxBasePathBytes limits the total length of the directory paths of the layers that an image reuses from Docker.
	// The paths go into the overlayfs mount options, which must fit into one memory page. If the paths exceed this
	// limit, the image reuses none of Docker's layers.
	maxBasePathBytes = 2000
)

// unpacker downloads the layers that the node's unpackstore.Store lacks. Its methods are safe for concurrent use.
type unpacker struct {
	limits
	store  *unpackstore.Store
	damage *damage.Detector
	// received maps the lockName of each layer that is being downloaded to a *counter of the bytes received so far.
	received sync.Map
}

// missingLayer is a layer that an image needs and the node lacks. The goroutine that downloads the layer holds a lock,
// so that the owner's other downloads do not fetch it too. Different owners use different locks.
type missingLayer struct {
	Layer
	lockName string
	release  func()
	done     atomic.Bool
	// checkDigest makes the download also verify the digest of the compressed layer. For a corrupt layer, that shows
	// whether the server has sent wrong bytes or the image itself is broken.
	checkDigest bool
}

// fetch downloads the missing layers of an image, and adds the image to the store. It returns the image and the number
// of downloaded bytes. If Docker has already unpacked the image's lowest layers, base lists them. If checkDigest is
// set, the digests of the compressed layers are verified too (see Layer.source).
func (u *unpacker) fetch(ctx context.Context, o Order, job *Job, r Recipe, base runtime.Origin, checkDigest bool) (
	_ runtime.NodeImage, fetched int64, _ error) {
	began := time.Now()
	record, err := recordOf(o, r)
	if err != nil {
		return runtime.NodeImage{}, 0, err
	}
	if len(base.Layers) > 0 && len(base.Layers)*len(base.Layers[0].Dir) <= maxBasePathBytes {
		record.Base = base.ID
		copy(record.Layers, base.Layers)
		r.Layers = r.Layers[len(base.Layers):]
	}
	draft := u.store.Begin(o.Owner, o.Repository())
	defer draft.Close()

	// Every download locks its layers in the same sorted order, so that two downloads cannot deadlock.
	byContent := func(a, b Layer) int { return cmp.Compare(a.Content, b.Content) }
	layers := slices.SortedFunc(slices.Values(r.Layers), byContent)
	var missing, toDownload []*missingLayer
	for _, l := range slices.CompactFunc(layers, func(a, b Layer) bool { return a.Content == b.Content }) {
		if !draft.Take(l.Wanted) {
			missing = append(missing, &missingLayer{Layer: l, lockName: "layer " + o.Owner + " " + l.Content,
				checkDigest: checkDigest})
		}
	}
	job.meter.Store(new(func() (done, total int64) { return u.progress(missing) }))
	for _, m := range missing {
		m.release, err = u.locks.take(ctx, m.lockName, job)
		if err != nil {
			return runtime.NodeImage{}, 0, err
		}
		defer m.release()
		if draft.Take(m.Wanted) {
			m.finish()
			continue
		}
		toDownload = append(toDownload, m)
		fetched += m.Bytes
	}
	if err := u.download(ctx, o, job, draft, toDownload, r.MaxUnpacked); err != nil {
		return runtime.NodeImage{}, 0, err
	}
	image, err := draft.Commit(ctx, record)
	if err == nil {
		u.damage.Fetched(image.ID, image.ID, image.Digest, began)
	}
	return runtime.NodeImage{ID: image.ID, Platform: image.Platform}, fetched, err
}

func (m *missingLayer) finish() {
	m.done.Store(true)
	m.release()
}

// progress returns how many bytes of the given layers have been downloaded, and the layers' total size. A layer counts
// even if it is being downloaded for another image.
func (u *unpacker) progress(missing []*missingLayer) (done, total int64) {
	for _, m := range missing {
		if bytes, ok := u.received.Load(m.lockName); ok {
			done += min(m.Bytes, bytes.(*counter).Load())
		} else if m.done.Load() {
			done += m.Bytes
		}
		total += m.Bytes
	}
	return done, total
}

// download fetches and unpacks the given layers, which together may take up to limit bytes on the disk. It first waits
// until the limit on concurrent downloads lets it run, and until disk space is reserved. The largest layers start
// first, because they take the longest.
func (u *unpacker) download(ctx context.Context, o Order, job *Job, draft *unpackstore.Draft, missing []*missingLayer,
	limit int64) error {
	if len(missing) == 0 {
		return nil
	}
	end, err := u.turns.take(ctx, o.Owner, job)
	if err != nil {
		return err
	}
	defer end()
	slices.SortFunc(missing, func(a, b *missingLayer) int { return cmp.Compare(b.Bytes, a.Bytes) })
	need := func() (bytes int64) {
		for _, m := range missing {
			if !m.done.Load() {
				bytes += m.Unpacked
			}
		}
		return bytes
	}
	return u.space.run(ctx, o, need, func(ctx context.Context, _ func(int64, int64)) error {
		defer cores.UseAll()()
		workers := min(max(goruntime.GOMAXPROCS(0), minWorkers), maxWorkers)
		if missing[0].Bytes <= smallLayer {
			workers = maxWorkers
		}
		layers, ctx := errgroup.WithContext(ctx)
		layers.SetLimit(workers)
		budget := &unpack.Budget{Bytes: limit}
		for _, m := range missing {
			layers.Go(func() error { return u.unpack(ctx, draft, m, budget) })
		}
		return layers.Wait()
	})
}

func (u *unpacker) unpack(ctx context.Context, draft *unpackstore.Draft, m *missingLayer,
	budget *unpack.Budget) error {
	if ctx.Err() != nil || m.done.Load() {
		return context.Cause(ctx)
	}
	bytes := new(counter)
	u.received.Store(m.lockName, bytes)
	defer u.received.CompareAndDelete(m.lockName, bytes)
	err := draft.Unpack(ctx, m.Wanted, m.source(bytes, m.checkDigest), budget)
	if err == nil {
		m.finish()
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

// recordOf builds the description of an image that package unpackstore saves as a JSON file. The result assumes that
// the agent unpacks every layer itself. To reuse layers that Docker already has, the caller must adjust the result.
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
