package save

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/agent/disk"
	"ecs/agent/disk/disktest"
	"ecs/agent/runtime"
	"ecs/agent/use"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// fakeSaver is a function that stands in for a container that is being saved. Whatever the function writes becomes the
// saved data. fakeSaver implements both Attempts and runtime.Saver, and reports a task's ID as the name of the task's
// owner.
type fakeSaver func(context.Context, io.Writer) error

func (f fakeSaver) Saver(_ context.Context, id task.AttemptID) (runtime.Saver, string, error) {
	return f, string(id.Task), nil
}
func (f fakeSaver) Use(context.Context, task.AttemptID) (*use.Meter, error) {
	return new(use.Meter), nil
}
func (f fakeSaver) Origin(context.Context) (runtime.Origin, error)      { return runtime.Origin{}, nil }
func (f fakeSaver) WriteBase(ctx context.Context, to io.Writer) error   { return f(ctx, to) }
func (f fakeSaver) Unchanged(context.Context, runtime.SaveRequest) bool { return false }
func (f fakeSaver) EndSaved(task.AttemptID)                             {}
func (f fakeSaver) Suspend(context.Context, io.Writer, runtime.SaveRequest, func(runtime.Changes) error, func()) error {
	return runtime.ErrCannotSave
}

func (f fakeSaver) WriteChanges(ctx context.Context, to io.Writer, q runtime.SaveRequest) (runtime.Changes, error) {
	if q.Spool == nil || f(ctx, q.Spool) != nil {
		return runtime.Changes{}, f(ctx, to)
	}
	_, err := io.Copy(to, io.NewSectionReader(q.Spool, 0, 1<<30))
	return runtime.Changes{}, err
}

type caller struct {
	grpc.ServerStream
	ctx    context.Context
	got    bytes.Buffer
	onData func()
}

func (c *caller) Context() context.Context { return c.ctx }

func (c *caller) Send(m *ecsv1.SavedPiece) error {
	if c.got.Write(m.Data); m.Data != nil && c.onData != nil {
		c.onData()
	}
	return nil
}

func (c *caller) changes(s *Server, owner task.ID) error {
	return s.Changes(&ecsv1.SaveRequest{Token: wire.FromAttemptID(task.AttemptID{Task: owner, Attempt: 1})}, c)
}

func noise() []byte {
	content := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content) // ChaCha8.Read never fails.
	return content
}

// diskWithSpare returns a disk manager with a fake disk. The disk's free space is 2 GiB plus spare() bytes. The manager
// keeps the 2 GiB for tasks, so a save's temporary file may take only spare() bytes.
func diskWithSpare(t *testing.T, spare func() int64) *disk.Manager {
	return disktest.Start(t, func() int64 { return 2<<30 + spare() })
}

func TestTheDiskIsUsedOnlyIfItHasRoom(t *testing.T) {
	want := noise()
	for spare, buffered := range map[int64]bool{1 << 30: true, 2 << 20: false, 1: false, -1: false} {
		c, dir := &caller{ctx: t.Context()}, t.TempDir()
		s := NewServer(fakeSaver(func(_ context.Context, to io.Writer) error {
			for piece := range slices.Chunk(want, 100_000) {
				if _, err := to.Write(piece); err != nil {
					return err
				}
			}
			if buffered != (c.got.Len() == 0) {
				t.Errorf("with %d bytes to spare, %d were sent during the pause", spare, c.got.Len())
			}
			return nil
		}), dir, diskWithSpare(t, func() int64 { return spare }))
		if err := c.changes(s, "a"); err != nil {
			t.Fatal(err)
		}
		if left, _ := os.ReadDir(dir); len(left) > 0 {
			t.Errorf("%v was left", left)
		}
		unzip, err := gzip.NewReader(&c.got)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(unzip); err != nil || !bytes.Equal(got, want) {
			t.Errorf("with %d bytes to spare: got %d other bytes, %v", spare, len(got), err)
		}
	}
}

// A save copies the container's files to a temporary file. If a container has allocated a huge file of zeros with
// fallocate, the copy must not take that disk space again.
func TestZerosTakeNoRoomOnTheDisk(t *testing.T) {
	zeros := make([]byte, 1<<20)
	want, dir := slices.Concat(zeros, zeros, noise()[:len(zeros)], zeros, zeros, zeros), t.TempDir()
	err := withSpool(t.Context(), dir, diskWithSpare(t, func() int64 { return 3 << 20 }),
		func(_ context.Context, s runtime.Spool) error {
			for piece := range slices.Chunk(want, len(zeros)) {
				if _, err := s.Write(piece); err != nil {
					return err
				}
			}
			got, err := io.ReadAll(io.NewSectionReader(s, 0, 1<<30))
			if !bytes.Equal(got, want) {
				t.Errorf("got %d other bytes", len(got))
			}
			var file unix.Stat_t
			if err := unix.Stat(filesIn(dir)[0], &file); err != nil || file.Blocks*512 > 2<<20 {
				t.Errorf("the file has %d blocks: %v", file.Blocks, err)
			}
			return err
		})
	if err != nil {
		t.Error(err)
	}
}

func TestTasksGetTheDiskBackFromASlowCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var spare atomic.Int64
		spare.Store(1 << 30)
		write := func(_ context.Context, to io.Writer) error { _, err := to.Write(noise()); return err }
		s := NewServer(fakeSaver(write), t.TempDir(), diskWithSpare(t, spare.Load))
		c := &caller{ctx: t.Context(), onData: func() {
			spare.Store(-1)
			time.Sleep(time.Second)
			if left := filesIn(s.dir); len(left) > 0 {
				t.Errorf("%v is still there", left)
			}
		}}
		if err := c.changes(s, "a"); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("got %v, want ResourceExhausted", err)
		}
	})
}

func TestErrorsHaveTheirCodes(t *testing.T) {
	for cause, want := range map[error]codes.Code{runtime.ErrEnded: codes.NotFound, runtime.ErrCannotSave: codes.FailedPrecondition,
		runtime.ErrTooLarge: codes.OutOfRange, runtime.ErrSaveLater: codes.ResourceExhausted, io.EOF: codes.Unavailable} {
		s := NewServer(fakeSaver(func(context.Context, io.Writer) error { return fmt.Errorf("%w: why", cause) }),
			t.TempDir(), nil)
		c := &caller{ctx: t.Context()}
		if err := c.changes(s, "a"); status.Code(err) != want || c.got.Len() > 0 {
			t.Errorf("got %v after %d bytes, want %s", err, c.got.Len(), want)
		}
	}
}

func TestOneOwnerLeavesPlacesForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var begun atomic.Int64
		finish := make(chan struct{})
		s := NewServer(fakeSaver(func(context.Context, io.Writer) error { begun.Add(1); <-finish; return nil }),
			t.TempDir(), nil)
		var calls sync.WaitGroup
		for _, owner := range append(slices.Repeat([]task.ID{"greedy"}, 2*maxConcurrentCalls), "modest") {
			calls.Go(func() {
				if err := (&caller{ctx: t.Context()}).changes(s, owner); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		if got := begun.Load(); got != maxConcurrentCalls/2+1 {
			t.Errorf("%d calls have begun, want %d of one owner and that of the other", got, maxConcurrentCalls/2)
		}
		close(finish)
		calls.Wait()
	})
}

func (f fakeSaver) WriteLayer(ctx context.Context, _ []runtime.Layer, _ int, to io.Writer) (runtime.LayerSize, error) {
	return runtime.LayerSize{}, f.WriteBase(ctx, to)
}
