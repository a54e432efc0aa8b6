package images

import (
	"context"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime"
)

func TestCacheRemovesWhatWasUnusedForLongestAfterARestart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pulled")
	synctest.Test(t, func(t *testing.T) {
		s := newStore()
		s.busy = map[string]bool{"r@busy": true}
		cfg := Config{Store: s, CacheBytes: 150, CacheFile: file, Log: slog.New(slog.DiscardHandler)}
		i := New(cfg)
		s.images["r@operators"] = runtime.StoredImage{Bytes: 1000}
		for _, name := range []string{"r@busy", "r@tagged", "r@old", "r@used", "r@new"} {
			s.images[name] = runtime.StoredImage{Bytes: 100, Tagged: name == "r@tagged"}
			i.pulled.begin(name, "ann")()
			i.pulled.touch(name, s.images[name])
			time.Sleep(time.Second)
		}
		i.pulled.touch("r@used", s.images["r@used"])
		// The test never records the end of this pull, as if the agent had exited before the engine completed the pull.
		i.pulled.begin("r@unseen", "bob")
		s.images["r@unseen"] = runtime.StoredImage{Bytes: 100}
		i.pulled.save()
		i = New(cfg)
		ctx, cancel := context.WithTimeout(t.Context(), 2*idleAfter)
		defer cancel()
		i.Run(ctx)
		if left, want := slices.Sorted(maps.Keys(s.images)), []string{"r@busy", "r@operators", "r@tagged", "r@used"}; !slices.Equal(left, want) {
			t.Errorf("got %v left, want %v: 150 bytes, what is in use, and what is the operator's", left, want)
		}
		if _, known := i.pulled.images["r@tagged"]; known {
			t.Error("an image that the operator has tagged is still counted")
		}
	})
}

func TestARemovedImageIsNoLongerPresent(t *testing.T) {
	b := newBench(t, nil)
	digest := b.push(t, "app", "1")
	b.mustEnsure(t, "ann", b.host+"/app:1", nil, digest)
	b.collector.removeOne(t.Context(), 0, "a test", func([]cached) bool { return true })
	if present := b.Present(t.Context()); len(present)+len(b.store.images) > 0 {
		t.Errorf("got %v as present and %v on the engine, want nothing", present, b.store.images)
	}
}

// The list on the disk must have every pulled image, because an image that is missing from it would never be removed.
func TestPullsThatEndTogetherAreAllStored(t *testing.T) {
	file, log := filepath.Join(t.TempDir(), "pulled"), slog.New(slog.DiscardHandler)
	p := openPulled(file, log)
	const pulls = 200
	var pulling sync.WaitGroup
	for i := range pulls {
		pulling.Go(func() { p.begin(strconv.Itoa(i), "ann") })
	}
	pulling.Wait()
	p.file.Wait()
	if got := len(openPulled(file, log).images); got != pulls {
		t.Errorf("got %d images in the stored list, want %d", got, pulls)
	}
}
