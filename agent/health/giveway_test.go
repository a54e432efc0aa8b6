package health

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/images"
	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// resident is a program that has written so many MiB, whose count takes some time.
type resident struct {
	runtime.Container
	owner   string
	written int64
	count   time.Duration
	image   string // the name of its only layer, which has 4,000 MiB
	killed  atomic.Bool
}

func (r *resident) Written(ctx context.Context) (runtime.Written, error) {
	if err := wait.Sleep(ctx, r.count); err != nil {
		return runtime.Written{}, err
	}
	return runtime.Written{Bytes: r.written << 20}, nil
}

type residents []*resident

func (all residents) Running() int { return len(all) }

func (all residents) Programs() (map[task.AttemptID]*Program, error) {
	programs := map[task.AttemptID]*Program{}
	for i, r := range all {
		p := &Program{Owner: r.owner, Container: r, Kill: func(string) { r.killed.Store(true) }, Log: slog.New(slog.DiscardHandler)}
		if r.image != "" {
			p.Layers = []images.Layer{{Dir: r.image, Bytes: 4000 << 20}}
		}
		if !r.killed.Load() {
			programs[task.AttemptID{Attempt: i}] = p
		}
	}
	return programs, nil
}

// In each case, only the first program has to give way.
func TestTheOwnerWhoHoldsTheMostGivesWay(t *testing.T) {
	for name, all := range map[string]residents{
		"with several small tasks":          {{owner: "hog", written: 900}, {owner: "hog", written: 800}, {owner: "ann", written: 1500}},
		"with files that are slow to count": {{owner: "hog", written: 9000, count: 3 * time.Second}, {owner: "ann", written: 900}},
		"with an image":                     {{owner: "hog", written: 600, image: "own"}, {owner: "ann", written: 900}},
		"beside an image that owners share": {{owner: "hog", written: 900}, {owner: "ann", written: 1, image: "base"}, {owner: "bob", written: 1, image: "base"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := New(Config{Disks: func(...string) []Disk {
				d := Disk{Free: 700 << 20, Size: 100 << 30}
				for _, r := range all {
					if r.killed.Load() {
						d.Free += r.written << 20
					}
				}
				return []Disk{d}
			}})
			go h.WatchDisk(t.Context(), all) // the bubble waits for it
			time.Sleep(time.Minute)
			for i, r := range all {
				if r.killed.Load() != (i == 0) {
					t.Errorf("%s: program %d was killed: %t", name, i, r.killed.Load())
				}
			}
		})
	}
}
