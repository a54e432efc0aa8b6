package damage

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"ecs/agent/runtime"
)

// overlay is a fake container whose image has a single layer, which is unpacked in dir.
type overlay struct {
	runtime.Container
	dir string
}

func (o overlay) ImageDirs(context.Context) []string { return []string{o.dir} }

func TestTheDetectorRemembersLayersOverARestart(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(file string, c *overlay) error
		want   Condition
	}{
		"unchanged":                    {func(string, *overlay) error { return nil }, Intact},
		"a lost file":                  {func(file string, _ *overlay) error { return os.Remove(file) }, Damaged},
		"an empty file":                {func(file string, _ *overlay) error { return os.Truncate(file, 0) }, Damaged},
		"another mode":                 {func(file string, _ *overlay) error { return os.Chmod(file, 0o600) }, Damaged},
		"pulled again by the operator": {func(file string, c *overlay) error { c.dir = t.TempDir(); return os.Remove(file) }, Unknown},
	} {
		list, began, c := filepath.Join(t.TempDir(), "list"), time.Now(), overlay{dir: t.TempDir()}
		examine := func(fetched bool) Condition {
			s := Open(list, slog.New(slog.DiscardHandler))
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			defer running.Wait()
			defer cancel()
			running.Go(func() { s.Run(ctx) })
			if fetched {
				s.Fetched("id", "name", "digest", began)
			}
			s.ObserveStart(ctx, s.IDOf("digest"), c, true)
			return s.CheckAfterFailedStart(ctx, "id", "no such program")
		}
		file := filepath.Join(c.dir, "program")
		if err := os.WriteFile(file, []byte("text"), 0o755); err != nil || examine(true) != Intact {
			t.Fatalf("%s: a new layer is not whole: %v", name, err)
		}
		if err, got := tt.change(file, &c), examine(false); err != nil || got != tt.want {
			t.Errorf("%s: got %d and %v, want %d", name, got, err, tt.want)
		}
	}
}
