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
	"ecs/internal/telemetry"
)

// container has the same tar at every path.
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
	return Files{From: container(data.Bytes()), Paths: []string{"/out"}, Bytes: 1 << 30, Silence: time.Minute, Room: 1 << 30}
}

func TestVeryManyFilesWaitForTheirTurnAndFewDoNot(t *testing.T) {
	many, few := withFiles(t, task.MaxOutputsEntries+1), withFiles(t, 3)
	synctest.Test(t, func(t *testing.T) {
		a := &Attempt{Service: New(nil, telemetry.Discard()), log: slog.New(slog.DiscardHandler), folder: objectstore.Folder{Store: new(storetest.Memory), Path: "c/t"}}
		for range crowdedAtOnce {
			a.crowded <- struct{}{}
		}
		entries := make(chan int, 1)
		go func() {
			stored, _, _ := a.Files(t.Context(), many)
			entries <- stored.Entries
		}()
		time.Sleep(time.Hour) // on the simulated clock
		if stored, _, err := a.Files(t.Context(), few); err != nil || stored.Entries != 3 || len(entries) > 0 {
			t.Fatalf("got %d entries and %v, want the few files while the many wait", stored.Entries, err)
		}
		<-a.crowded
		if got := <-entries; got != task.MaxOutputsEntries+1 || len(a.crowded) != crowdedAtOnce-1 {
			t.Errorf("got %d entries and %d turns in use, want all entries and the turn given back", got, len(a.crowded))
		}
	})
}
