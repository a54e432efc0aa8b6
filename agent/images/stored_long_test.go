//go:build full && long

package images

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/client"
	"golang.org/x/sys/unix"

	"ecs/agent/disk/disktest"
	"ecs/agent/images/blobs"
	"ecs/agent/runtime/container"
	"ecs/agent/runtime/docker"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/harness/engine"
	testimages "ecs/test/images"
)

const halfALayer = 100 << 20

// interruptedSource is a fake source of image layers. Every download stops halfway:
//
//   - The first download hangs until its context ends. Meanwhile, free() returns 0 to simulate a full disk.
//   - The second fails with blobs.ErrLost.
//   - Later downloads hang until their context ends.
type interruptedSource struct {
	Blobs
	tries atomic.Int32
	short atomic.Bool
}

func (s *interruptedSource) free() int64 {
	if s.short.Load() {
		return 0
	}
	return 50 << 30
}

func (*interruptedSource) Manifest(context.Context, string) (*ecsv1.ImageManifest, error) {
	return &ecsv1.ImageManifest{Layers: []*ecsv1.ImageManifest_Layer{{Id: "a", Digest: "sha256:a", Bytes: 2 * halfALayer}}}, nil
}

func (s *interruptedSource) Copy(ctx context.Context, to io.Writer, _ string) error {
	if _, err := to.Write(make([]byte, halfALayer)); err != nil {
		return err
	}
	if s.tries.Add(1) == 2 {
		return blobs.ErrLost
	}
	s.short.Store(s.tries.Load() == 1)
	defer s.short.Store(false)
	<-ctx.Done()
	return ctx.Err()
}

func TestAnInterruptedLoadLeavesNothingOnTheDisk(t *testing.T) {
	for name, current := range map[string]bool{"installed": false, "containerd": true} {
		t.Run(name, func(t *testing.T) {
			e := engine.Start(t, engine.Options{Current: current, Disk: 1 << 30})
			free := func() int64 {
				var fs unix.Statfs_t
				if err := unix.Statfs(string(e.Disk), &fs); err != nil {
					t.Fatal(err)
				}
				return int64(fs.Bavail) * fs.Bsize
			}
			c, err := client.NewClientWithOpts(client.WithHost(e.Host()), client.WithAPIVersionNegotiation())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			// The test relies on containerd's garbage collector to free the partly loaded layers. The collector does
			// not run until containerd has stored some data, so load the test images first.
			if err := testimages.Ensure(t.Context(), c); err != nil {
				t.Fatal(err)
			}
			log, life, source := slog.New(slog.DiscardHandler), container.NewLifetime(nil), new(interruptedSource)
			defer life.End(context.Canceled)
			store := docker.NewImages(docker.NewEngine(c, "images-test", "n1", log, measure.Discard()), life)
			images := New(Config{Store: store, Disk: disktest.Start(t, source.free), Log: log, Metrics: measure.Discard(),
				Blobs: source, Repository: "ecs.internal/a"})

			before := free()
			_, err = images.Ensure(t.Context(), Request{Ref: "ecs.internal/app:1@a", Key: "a"})
			wantFailure(t, err, task.ImageInvalid, "is missing or damaged")
			soon, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			if _, err = images.Ensure(soon, Request{Ref: "ecs.internal/app:1@a", Key: "a"}); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want the task's timeout", err)
			}
			images.close()
			if err := store.DropPartial(t.Context()); err != nil {
				t.Fatal(err)
			}
			for began := time.Now(); before-free() > halfALayer/2; <-time.After(50 * time.Millisecond) {
				if time.Since(began) > 20*time.Second {
					t.Fatalf("the engine has kept %d MiB", (before-free())>>20)
				}
			}
		})
	}
}
