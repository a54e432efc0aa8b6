package images

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/disk"
	"ecs/agent/disk/disktest"
	"ecs/agent/images/blobs"
	"ecs/agent/images/cache"
	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/fake/imagestore"
)

// storedBench is a test fixture that simulates Docker and the control nodes that serve stored images. A test identifies
// an image by a string (its task.ImageKey) in which each letter stands for one layer. So the image "ab" has the layers
// a and b. Each layer unpacks to 1 GiB and takes a second to fetch.
type storedBench struct {
	*Images
	imagestore.Store
	t     *testing.T
	cfg   Config
	stop  func()
	owner string // owner is the team or API key on whose behalf the test requests images.

	// holes maps a layer's letter to the total length in bytes of the holes in that layer's sparse files. config is the
	// configuration of every image.
	holes  map[string]int64
	config []byte

	// onLoad replaces the method load, if it is set.
	onLoad func(context.Context, io.Reader) error

	// The following fields are guarded by mu.
	mu      sync.Mutex
	busy    map[string]bool // busy holds the tags of the images that containers use.
	running map[string][]string
	fetched string
	removed []string // removed lists the ids of the images and layers that the cluster no longer has.
	spare   int64
}

var largeLayer = make([]byte, 4<<20+1)

func withStored(t *testing.T, test func(*storedBench)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		b := &storedBench{t: t, spare: 1 << 50, stop: func() {}}
		b.cfg = Config{Store: b, Blobs: b, Local: named(t, "allow"), Repository: "ecs.internal/a", CacheBytes: 20 << 30, Dir: dir,
			Log: slog.New(slog.DiscardHandler), Metrics: measure.Discard()}
		b.restart()
		defer func() { b.stop() }()
		test(b)
	})
}

// measure returns the size and the free space of a simulated 25 GiB disk, on which each image takes 1 GiB. The agent
// removes images when less than 2 GiB are free, so b.spare is how many bytes of images fit before it does.
func (b *storedBench) measure(string) (disk.Sample, bool) {
	s := disk.Sample{Size: disk.Amount{Bytes: 25 << 30}}
	b.with(func() { s.Free.Bytes = 2<<30 + b.spare - int64(len(b.Names()))<<30 })
	return s, true
}

func (b *storedBench) Running() (digests map[string][]string) {
	b.with(func() { digests = b.running })
	return digests
}

func (b *storedBench) Release(context.Context, string) {}

func (b *storedBench) Remove(ctx context.Context, tag string) (err error) {
	b.with(func() {
		err = runtime.ErrImageInUse
		if !b.busy[tag] {
			err = b.Store.Remove(ctx, tag)
		}
	})
	return err
}

func (b *storedBench) Load(ctx context.Context, archive io.Reader) error {
	if b.onLoad != nil {
		return b.onLoad(ctx, archive)
	}
	return b.load(ctx, archive)
}

func (b *storedBench) with(do func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	do()
}

func (b *storedBench) restart() {
	b.stop()
	ctx, cancel := context.WithCancel(b.t.Context())
	var running sync.WaitGroup
	b.cfg.Disk = disk.New(disk.Config{Measure: b.measure, Log: b.cfg.Log})
	b.Images, b.stop = New(b.cfg), func() { cancel(); running.Wait() }
	b.SetUsers(b)
	space, node := b.cfg.Disk, disktest.Idle(b.DiskCache())
	running.Go(func() { space.Run(ctx, node) })
	running.Go(func() { b.Run(ctx) })
}

func (b *storedBench) Manifest(_ context.Context, key string) (*ecsv1.ImageManifest, error) {
	m := &ecsv1.ImageManifest{Config: b.config}
	for id := range strings.SplitSeq(key, "") {
		// Layers of up to 4 MiB are downloaded in parallel. These layers are one byte larger, so they arrive one by
		// one.
		m.Layers = append(m.Layers, &ecsv1.ImageManifest_Layer{Id: id, Digest: "sha256:" + id,
			Bytes: int64(len(largeLayer)), Unpacked: 1 << 30})
		m.Layers[len(m.Layers)-1].Holes = b.holes[id]
		m.Layers[len(m.Layers)-1].Unpacked += b.holes[id]
	}
	return m, nil
}

func (b *storedBench) Copy(ctx context.Context, to io.Writer, id string) error {
	if id == "!" {
		return blobs.ErrLost
	}
	if err := wait.Sleep(ctx, time.Second); err != nil {
		return err
	}
	b.with(func() { b.fetched += id })
	_, err := to.Write(largeLayer)
	return err
}

func (b *storedBench) Existing(_ context.Context, ids []string) (existing []string, _ error) {
	b.with(func() {
		existing = slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(b.removed, id) })
	})
	return existing, nil
}

// load simulates `docker load`. The archive may leave out a layer only if a loaded image already has that layer, on top
// of the same lower layers. Otherwise load fails.
func (b *storedBench) load(_ context.Context, archive io.Reader) error {
	var manifest []struct{ RepoTags, Layers []string }
	has := map[string]bool{}
	for r := tar.NewReader(archive); manifest == nil; {
		h, err := r.Next()
		if err != nil {
			return err
		}
		if has[h.Name] = true; h.Name == "manifest.json" {
			json.NewDecoder(r).Decode(&manifest)
		}
	}
	tag := manifest[0].RepoTags[0]
	for i, path := range manifest[0].Layers {
		if !has[path] && !strings.Contains(" "+b.onEngine(), " "+strings.TrimPrefix(tag, "ecs.internal/a:")[:i+1]) {
			return errors.New("a layer is missing")
		}
	}
	b.Put(tag, runtime.NodeImage{ID: tag})
	return nil
}

func (b *storedBench) onEngine() (keys string) {
	return strings.ReplaceAll(strings.Join(b.Names(), " "), "ecs.internal/a:", "")
}

func (b *storedBench) get(ctx context.Context, key string) error {
	_, err := b.Ensure(ctx, Request{Ref: "ecs.internal/app:1@" + key, Key: task.ImageKey(key), Owner: b.owner})
	return err
}

// want requests the image with the given key, and checks which layers were downloaded since the previous call of want.
// In these tests, each layer is named by one letter, and an image's key lists its layers. For example, want("abc", "c")
// requests an image with the layers a, b and c, and expects that only c is downloaded.
func (b *storedBench) want(key, fetched string) {
	b.t.Helper()
	err, got := b.get(b.t.Context(), key), ""
	if b.with(func() { got, b.fetched = b.fetched, "" }); err != nil || got != fetched {
		b.t.Errorf("%s: fetched %q (%v), want %q", key, got, err, fetched)
	}
}

func (b *storedBench) after(d time.Duration, want string) {
	b.t.Helper()
	if time.Sleep(d); b.onEngine() != want {
		b.t.Errorf("the engine has %q, want %q", b.onEngine(), want)
	}
}

func TestOnlyMissingLayersAreFetched(t *testing.T) {
	withStored(t, func(b *storedBench) {
		b.want("abcc", "abc")
		b.want("abcc", "")
		b.restart()
		b.want("abd", "d")
		b.want("xb", "xb")
		b.Prune()
		b.want("abd", "abd")
		wantFailure(b.t, b.get(b.t.Context(), "a!"), task.ImageInvalid, "ecs.internal/app:1 is missing or damaged", "push or commit it again")
		_, err := b.Ensure(b.t.Context(), Request{Ref: task.SavedImageName + "@a!", Key: "a!", Owner: b.owner})
		wantFailure(b.t, err, task.ImageInvalid, "its saved files are missing or damaged")
	})
}

func TestImagesLeaveTheEngineWithTheirRecords(t *testing.T) {
	withStored(t, func(b *storedBench) {
		b.want("ab", "ab")
		b.want("xy", "xy")
		b.with(func() { b.removed = []string{"ab", "b", "xy", "x", "y"} })
		b.Put("ecs.internal/a:unrecorded", runtime.NodeImage{})
		// Each letter is a layer, so the image "ab" has the layers "a" and "b". The cluster has deleted both images and
		// all layers except "a". The node keeps its copy of the image "ab", so that a later image can reuse the layer
		// "a".
		b.after(time.Hour, "ab")
		if present := slices.DeleteFunc(b.Present(b.t.Context()), task.IsStoredLayerRef); len(present) > 0 {
			b.t.Errorf("got %q as present, want neither removed images nor tags", present)
		}
		b.want("ac", "c")
		b.after(time.Minute, "ac")
		b.with(func() { b.removed = []string{"ac", "c"} })
		b.after(24*time.Hour+2*time.Minute, "")
	})
}

func TestStoredImagesGiveWayToTheLimitAndTheDisk(t *testing.T) {
	withStored(t, func(b *storedBench) {
		b.want("ABCDEFGHIJ", "ABCDEFGHIJ")
		b.want("abcdefghi", "abcdefghi")
		b.want("abcdefghij", "j")
		// Each letter is a layer of 1 GiB, and a shared layer counts only once. So the three images take 20 GiB, and
		// just fit into the cache.
		b.after(time.Hour, "ABCDEFGHIJ abcdefghi abcdefghij")
		b.want("x", "x")
		b.after(time.Hour, "abcdefghi abcdefghij x")
		b.with(func() { b.spare = 6 << 30 })
		err := b.get(b.t.Context(), strings.Repeat("z", 30))
		if err == nil || errors.As(err, new(*runtime.Failure)) ||
			!strings.Contains(err.Error(), "too little free space") {
			b.t.Errorf("got %v, want an error of the node, so that another one is tried", err)
		}
		b.want("y", "y")
		b.after(time.Hour, "abcdefghij x y")
		b.with(func() { b.spare = 4 << 30 })
		b.after(time.Hour, "y") // Unused images are removed until a sixth of the disk is free.
	})
}

func TestALargeImageDoesNotDisplaceThoseOfOtherOwners(t *testing.T) {
	withStored(t, func(b *storedBench) {
		b.want("ab", "ab")
		b.owner = "another"
		large := strings.Repeat("z", 21)
		b.want(large, "z")
		b.with(func() { b.busy = map[string]bool{"ecs.internal/a:" + large: true} })
		b.after(time.Hour, "ab "+large)
		b.with(func() { b.busy = nil })
		b.after(time.Hour, "ab")
	})
}

func TestImagesThatRunDoNotCountAsUnused(t *testing.T) {
	withStored(t, func(b *storedBench) {
		unused, running := strings.Repeat("a", 15), strings.Repeat("z", 10)
		b.want(unused, "a")
		b.owner = "another"
		b.want(running, "z")
		b.with(func() {
			b.running, b.busy = map[string][]string{b.owner: {running}}, map[string]bool{"ecs.internal/a:" + running: true}
		})
		b.after(time.Hour, unused+" "+running)
		b.with(func() { b.running = map[string][]string{"a third": {running}} })
		b.after(time.Hour, running)
	})
}

func TestALoadThatCannotFitDoesNotWaitForOthers(t *testing.T) {
	withStored(t, func(b *storedBench) {
		b.with(func() { b.spare = 6 << 30 })
		var other sync.WaitGroup
		defer other.Wait()
		other.Go(func() { b.want("large", "large") })
		synctest.Wait()
		began := time.Now()
		if err := b.get(b.t.Context(), strings.Repeat("z", 30)); err == nil || time.Since(began) > 0 {
			b.t.Errorf("got %v after %s, want a refusal at once", err, time.Since(began))
		}
	})
}

func TestALoadWaitsForTheDiskThatAnotherHasReserved(t *testing.T) {
	withStored(t, func(b *storedBench) {
		b.with(func() { b.spare = 6 << 30 })
		go b.get(b.t.Context(), "large")
		synctest.Wait()
		b.want("xy", "largexy")
	})
}

func TestADownloadOutlivesItsCallerUntilItsTimeLimit(t *testing.T) {
	withStored(t, func(b *storedBench) {
		giveUp := func(key string, limit time.Duration) {
			ctx, cancel := context.WithTimeout(b.t.Context(), limit)
			defer time.AfterFunc(100*time.Millisecond, cancel).Stop()
			if err := b.get(ctx, key); !errors.Is(err, context.Canceled) {
				b.t.Errorf("got %v, want the caller's cancellation", err)
			}
		}
		giveUp("abc", time.Minute)
		giveUp("slow", 2*time.Second)
		b.after(time.Minute, "abc")
		b.with(func() { b.fetched = "" })
		giveUp("next", 2*time.Second)
		// The call above has started a 4-second download of "next", with a timeout of 2 seconds. The call below joins
		// that download. The first call's timeout must then no longer cancel the download.
		b.want("next", "next")
		giveUp("stopped", time.Minute)
		b.stop()
		b.after(time.Minute, "abc next")
	})
}

func TestTheTagOfAStoredImageIsNoLocalImage(t *testing.T) {
	b := newBench(t, nil)
	b.store.Put("ecs.internal/app:1", runtime.NodeImage{})
	b.store.Put("docker.io/ecs.internal/app:1", runtime.NodeImage{})
	for _, ref := range []string{"ecs.internal/app:1", "docker.io/ecs.internal/app:1", "index.docker.io/ecs.internal/app:1"} {
		_, err := b.Ensure(t.Context(), Request{Ref: ref, Pull: task.PullNever})
		wantFailure(t, err, task.ImageNotFound)
	}
}

func TestAShortDiskEndsTheArchiveAndNotTheRequestToTheEngine(t *testing.T) {
	withStored(t, func(b *storedBench) {
		loads := 0
		b.onLoad = func(ctx context.Context, archive io.Reader) error {
			if loads++; loads > 1 {
				return b.load(ctx, archive)
			}
			b.with(func() { b.spare = -1 << 30 })
			defer b.with(func() { b.spare = 1 << 50 })
			if _, err := io.Copy(io.Discard, archive); err != nil || ctx.Err() != nil {
				b.t.Errorf("the archive ended with %v and the request with %v, want no errors", err, ctx.Err())
			}
			return &runtime.Failure{Outcome: task.ImageInvalid, Reason: "unexpected EOF"}
		}
		b.restart()
		b.want("ab", "ab")
	})
}

func TestAbandonedDownloadsDoNotDelayTheOwnersNextTask(t *testing.T) {
	withStored(t, func(b *storedBench) {
		for _, key := range []string{"abcdef", "uvwxyz"} {
			ctx, cancel := context.WithTimeout(b.t.Context(), time.Hour)
			time.AfterFunc(time.Millisecond, cancel)
			if err := b.get(ctx, key); !errors.Is(err, context.Canceled) {
				b.t.Errorf("got %v, want the caller's cancellation", err)
			}
		}
		began := time.Now()
		if err := b.get(b.t.Context(), "r"); err != nil || time.Since(began) > time.Second {
			b.t.Errorf("got %v after %s, want the image after the second that its layer takes", err, time.Since(began))
		}
		// The downloads of "abcdef" and "uvwxyz" continued after their callers had given up, and occupied both of the
		// owner's download slots. To make room for "r", the agent must have cancelled only the newer download,
		// "uvwxyz". So the engine ends up with the other two images.
		b.after(time.Minute, "abcdef r")
	})
}

func TestAnEngineWhoseLayersCannotBeFoundGetsTheRealLayer(t *testing.T) {
	dirs := t.TempDir() + "/*"
	withStored(t, func(b *storedBench) {
		b.Settings.LayerDirs = dirs
		b.holes = map[string]int64{"h": 1 << 20}
		b.config = []byte("{}")
		b.want("h", "h")
		b.after(0, "h")
	})
}

func TestAnAgentThatDiesBeforeItHasFilledAStubDoesNotUseTheImage(t *testing.T) {
	dirs := t.TempDir() + "/*"
	withStored(t, func(b *storedBench) {
		b.want("h", "h")
		b.Prune()
		b.Settings.LayerDirs = dirs
		b.holes = map[string]int64{"h": 1 << 20}
		b.config = []byte("{}")
		b.onLoad = func(ctx context.Context, archive io.Reader) error {
			loadErr := b.load(ctx, archive)
			restarted := cache.Open(cache.Config{Engine: b, Repository: b.cfg.Repository, Dir: b.cfg.Dir})
			_, err := restarted.Find(ctx, cache.Query{Name: "h"})
			if !errors.Is(err, runtime.ErrNoImage) {
				b.t.Errorf("the next process of the agent would find the incomplete image: got %v", err)
			}
			return loadErr
		}
		b.want("h", "h")
	})
}
