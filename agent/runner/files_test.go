package runner

import (
	"archive/tar"
	"bytes"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"ecs/agent/files"
	"ecs/internal/task"
)

func TestAStopEndsTheCheckOfInputFiles(t *testing.T) {
	var sent bytes.Buffer
	w := tar.NewWriter(&sent)
	if err := errors.Join(w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: "f"}), w.Close()); err != nil {
		t.Fatal(err)
	}
	received, err := files.Receive(t.Context(), t.TempDir(), &sent, files.InputLimits(), files.Space{})
	if err != nil {
		t.Fatal(err)
	}
	l := launcher{tar: received, log: slog.New(slog.DiscardHandler),
		life: newLifetime(t.Context(), task.AttemptID{}, nil)}
	l.stall = newStallWatch(t.Context(), l.ID, new(atomic.Pointer[time.Time]), func() {})
	if err := l.verifyFiles(); err != nil {
		t.Fatal(err)
	}
	why := &Stopped{Outcome: task.Cancelled}
	l.life.stop(why)
	if err := l.verifyFiles(); !errors.Is(err, why) {
		t.Errorf("got %v, want the reason of the stop", err)
	}
}
