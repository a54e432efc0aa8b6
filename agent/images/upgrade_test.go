package images

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"ecs/agent/runtime"
)

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// Release 1.4 listed the images that the engine had pulled in pulled-images.json.
func TestImagesThatAnEarlierReleaseHasPulledAreUsedAndRemoved(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		digest := b.push(t, "app", "1")
		used := b.host + "/app@" + digest
		list := fmt.Sprintf(`{%q:{"bytes":100,"used":"1999-01-01T00:00:00Z","owner":"ann"},
			"r@tagged":{"bytes":100,"used":"1999-01-02T00:00:00Z","owner":"ann"},
			"r@old":{"bytes":100,"used":"1999-01-03T00:00:00Z","owner":"ann"},
			"r@unfinished":{"bytes":0,"used":"1999-01-04T00:00:00Z","owner":"bob"}}`, used)
		writeFile(t, filepath.Join(b.dir, "pulled-images.json"), list)
		for _, name := range []string{used, "r@tagged", "r@old", "r@unfinished", "r@operators"} {
			b.store.Put(name, runtime.NodeImage{ID: name, Bytes: 100, Tagged: name == "r@tagged"})
		}
		b.restart(t)
		b.mustEnsure(t, "ann", b.host+"/app:1", nil, digest)
		if n := b.reg.Count("GET "); n > 0 {
			t.Errorf("got %d downloads, want none", n)
		}

		b.Images.close()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		b.images(t, func(c *Config) { c.Dir, c.CacheBytes = b.dir, 150 }).Run(ctx)
		if left, want := b.store.Names(), []string{"r@operators", "r@tagged", used}; !slices.Equal(left, want) {
			t.Errorf("got %v left, want %v: the most recently used 150 bytes, and what is the operator's", left, want)
		}
	})
}

// Release 1.4 listed the stored images in the engine in stored-images.json.
func TestStoredImagesOfAnEarlierReleaseKeepTheirLayers(t *testing.T) {
	withStored(t, func(b *storedBench) {
		writeFile(b.t, filepath.Join(b.cfg.Dir, "stored-images.json"), `{"ab":{"owner":"",
			"refs":["ecs.internal/app:1@ab"],
			"layers":[{"id":"a","bytes":1073741824},{"id":"b","bytes":1073741824}],
			"used":"2000-01-01T00:00:00Z","complete":true}}`)
		b.Put("ecs.internal/a:ab", runtime.NodeImage{ID: "ab"})
		b.restart()
		b.restart()
		b.want("ab", "")
		b.want("ac", "c")
	})
}

func TestARemovedImageIsNoLongerPresent(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.mustEnsure(t, "ann", b.host+"/app:1", nil, b.push(t, "app", "1"))
		b.DiskCache().RemoveUnused(t.Context())
		if present := b.Present(t.Context()); len(present)+len(b.store.Names()) > 0 {
			t.Errorf("got %v as present and %v on the engine, want nothing", present, b.store.Names())
		}
	})
}

func TestAnImageThatTheOperatorHasPulledAndPrunedIsNoLongerPresent(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		ref, digest := b.host+"/app:1", b.push(t, "app", "1")
		b.store.Put(b.host+"/app@"+digest, runtime.NodeImage{ID: "sha256:operators"})
		b.mustEnsure(t, "ann", ref, nil, digest)
		before := b.Present(t.Context())
		b.store.Prune()
		b.collector.RemoveUseless(t.Context())
		if after := b.Present(t.Context()); !slices.Contains(before, ref) || len(after) > 0 {
			t.Errorf("got %v before and %v afterwards, want the image only before", before, after)
		}
	})
}
