package upload

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"ecs/internal/objectstore"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
)

// container is a fake container. Its CopyOut returns these bytes, a tar archive, for any path.
type container []byte

func (c container) CopyOut(context.Context, string) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(c)), nil
}

func withFiles(t *testing.T, n int) Files {
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	for i := range n {
		if err := w.WriteHeader(&tar.Header{Name: fmt.Sprint("out/", i), Typeflag: tar.TypeReg}); err != nil {
			t.Fatal(err)
		}
	}
	return Files{From: container(data.Bytes()), Paths: []string{"/out"}, Bytes: 1 << 30,
		ReadTimeout: time.Minute, FallbackBytes: 1 << 30}
}

func TestVeryManyFilesWaitOnlyForThoseOfTheirOwner(t *testing.T) {
	const count = task.MaxOutputsEntries + 1
	many, few := withFiles(t, count), withFiles(t, 3)
	synctest.Test(t, func(t *testing.T) {
		s := New(nil, measure.Discard())
		upload := func(owner string, f Files) <-chan int {
			a := &Attempt{Service: s, owner: owner, log: slog.New(slog.DiscardHandler), folder: objectstore.Folder{Store: new(storetest.Memory), Path: "c/t"}}
			entries := make(chan int, 1)
			go func() {
				stored, _, _ := a.Files(t.Context(), f)
				entries <- stored.Entries
			}()
			synctest.Wait()
			return entries
		}
		for s.manyFilesPool.Take("greedy", 1) {
		}
		held := s.manyFilesPool.Used()
		further, small, other := upload("greedy", many), upload("greedy", few),
			&manyFilesSlot{pool: s.manyFilesPool, owner: "other"}
		if err := other.OnManyEntries(); err != nil {
			t.Errorf("another owner gets no turn: %v", err)
		}
		other.release()
		time.Sleep(time.Hour) // on the simulated clock
		if got := <-small; got != 3 || len(further) > 0 {
			t.Errorf("got %d entries, want the few files while the many wait", got)
		}
		s.manyFilesPool.Release("greedy", 1)
		if got := <-further; got != count || s.manyFilesPool.Used() != held-1 {
			t.Errorf("got %d entries and %d turns in use, want all entries and the turn given back",
				got, s.manyFilesPool.Used())
		}
	})
}
