package health

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// loneSandbox is the only attempt of a node. Nothing stops its files from growing.
type loneSandbox struct {
	runtime.Container
	limit          int64
	bytes          atomic.Int64
	blocked, ended atomic.Bool
}

func (s *loneSandbox) Written(context.Context) (runtime.Written, error) {
	return runtime.Written{Bytes: s.bytes.Load()}, nil
}
func (s *loneSandbox) KillWriters(context.Context, string, bool) {}
func (s *loneSandbox) BlockWrites(block bool)                    { s.blocked.Store(block) }
func (s *loneSandbox) WasTold() bool                             { return false }
func (s *loneSandbox) Running() int                              { return 1 }

func (s *loneSandbox) Programs() (map[task.AttemptID]*Program, error) {
	return map[task.AttemptID]*Program{{}: {Container: s, Sandbox: s, DiskLimit: s.limit,
		Kill: func(string) { s.ended.Store(true) }, Log: slog.New(slog.DiscardHandler)}}, nil
}

func TestASandboxIsEndedOnlyAsTheLastResort(t *testing.T) {
	for name, tt := range map[string]struct {
		limit          int64
		sizes          []int64 // in MiB, for two minutes each; 10,000 fill the disk
		blocked, ended bool
	}{
		"far beyond its limit":       {10, []int64{5000, 5000, 5000, 5000}, false, false},
		"it grows further":           {10, []int64{20, 3000, 3010, 3010}, true, false},
		"it deletes files":           {10, []int64{20, 30, 5}, false, false},
		"it defies the block":        {10, []int64{20, 30, 600, 1200}, true, true},
		"the node is short":          {0, []int64{9700, 9700}, true, false},
		"it makes room":              {0, []int64{9700, 100, 100, 100}, false, false},
		"the node stays short":       {0, []int64{9700, 9700, 9700}, true, true},
		"the node has no space left": {0, []int64{9990}, true, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &loneSandbox{limit: tt.limit << 20}
			h := New(Config{Disks: func(...string) []Disk { return []Disk{{Free: 10_000<<20 - s.bytes.Load(), Size: 100 << 30}} }})
			go h.WatchDisk(t.Context(), s) // the bubble waits for it
			for _, size := range tt.sizes {
				s.bytes.Store(size << 20)
				time.Sleep(2 * time.Minute)
			}
			if blocked, ended := s.blocked.Load(), s.ended.Load(); blocked != tt.blocked || ended != tt.ended {
				t.Errorf("%s: got blocked %t and ended %t, want %t and %t", name, blocked, ended, tt.blocked, tt.ended)
			}
		})
	}
}
