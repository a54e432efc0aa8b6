package inputs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/objectstore"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

// world is a control node with a real state, and a store in memory.
type world struct {
	*state.Store
	t       *testing.T
	objects storetest.Memory
	keeper  *Keeper
	index   uint64
}

func newWorld(t *testing.T) *world {
	w := &world{Store: state.NewStore(state.Limits{}), t: t}
	w.must(state.Found{Cluster: "c"})
	w.must(state.UseLogVersion{LogVersion: version.Log})
	w.keeper = NewKeeper(objects.NewStore(objects.Config{Store: &w.objects}, w.Snapshot), w, slog.New(slog.DiscardHandler))
	return w
}

func (w *world) Change(_ context.Context, cmd state.Command, _ string) error {
	entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(cmd, time.Now())}})
	if err != nil {
		return err
	}
	w.index++
	out, err := w.Apply(w.index, entry)
	if err != nil {
		return err
	}
	return out[0].Err
}

func (w *world) must(cmd state.Command) {
	w.t.Helper()
	if err := w.Change(w.t.Context(), cmd, ""); err != nil {
		w.t.Fatal(err)
	}
}

// begin submits a task unless it exists, and begins an upload with that content for it.
func (w *world) begin(id task.ID, owner string, content []byte) *Upload {
	w.must(state.Submit{Task: &task.Task{ID: id, Owner: owner, Spec: task.Spec{Image: "i", AwaitFiles: true}}})
	u := w.keeper.Begin(w.t.Context(), w.Snapshot().Task(id))
	u.Write(content)
	return u
}

// keep makes a whole upload for a task.
func (w *world) keep(id task.ID, content []byte) error {
	u := w.begin(id, "ann", content)
	defer u.Close()
	return u.Commit()
}

// twoObjects is content that needs two objects.
func twoObjects() []byte { return bytes.Repeat([]byte("0123456"), objectstore.PartBytes/7+10) }

func TestRepeatedUploadsLeaveOnlyTheFirstCompleteOne(t *testing.T) {
	w, content := newWorld(t), twoObjects()
	w.begin("t", "ann", content).Close() // it breaks off
	if err := errors.Join(w.keep("t", content), w.keep("t", []byte("other"))); err != nil {
		t.Fatal(err)
	}
	if names := w.objects.Names(); len(names) != 2 {
		t.Errorf("got the objects %q, want two", names)
	}
	err := w.keeper.stored(w.Snapshot().Task("t")).read(t.Context(), func(r *storedReader) error {
		got, err := io.ReadAll(r)
		if !bytes.Equal(got, content) {
			t.Errorf("read %d bytes that differ from the upload", len(got))
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}

	late := w.begin("cancelled", "ann", []byte("tar"))
	w.must(state.Stop{Task: "cancelled", Outcome: task.Cancelled})
	err = late.Commit()
	if late.Close(); !errors.Is(err, state.ErrFilesNotAwaited) || len(w.objects.Names()) != 2 {
		t.Errorf("for a finished task: got %v and the objects %q", err, w.objects.Names())
	}
}

// A store that has only the beginning of a tar must not displace a caller again and again.
func TestAnAgentIsNotCalledAgainBeforeTheStoreHasWhatWasMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		if err := w.keep("t", twoObjects()); err != nil {
			t.Fatal(err)
		}
		from, calls := &taskFiles{stored: w.keeper.stored(w.Snapshot().Task("t"))}, 0
		try := func(broken string, want int) {
			t.Helper()
			w.objects.Fail(func(_ context.Context, _, name string) error {
				if strings.HasSuffix(name, broken) {
					return iotest.ErrTimeout
				}
				return nil
			})
			err := from.offer(t.Context(), func(tar io.Reader) error {
				calls++
				_, err := io.Copy(io.Discard, tar)
				return err
			})
			if calls != want || (err == nil) != (broken == "none") {
				t.Errorf("without object %s: got %v after %d calls, want %d", broken, err, calls, want)
			}
		}
		try(".000000", 0)
		try(".000001", 1)
		try(".000001", 1)
		try("none", 2)
	})
}

// agentsFunc is an Agents.
type agentsFunc func(tar io.Reader) error

func (f agentsFunc) OfferFiles(_ context.Context, _ *task.Task, tar io.Reader) error { return f(tar) }

func (agentsFunc) FilesUnavailable(context.Context, *task.Task) error { return nil }

func TestItemsTakeTurnsWithoutAMinuteOfSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		if err := w.keep("t", []byte("tar")); err != nil {
			t.Fatal(err)
		}
		from := &batchFiles{keeper: w.keeper, batch: &state.Batch{Template: w.Snapshot().Task("t")}, tars: [][]byte{nil}, turns: make(chan struct{}, 2)}
		from.shared = from.batch.Template
		var reading, supplied atomic.Int32
		var all sync.WaitGroup
		for range 5 {
			heard := time.Now()
			s := NewSender(w.keeper, nil, agentsFunc(func(tar io.Reader) error {
				if silence := time.Since(heard); silence > 45*time.Second {
					t.Errorf("an attempt has heard nothing for %s", silence)
				}
				heard = time.Now()
				if _, err := io.ReadAll(tar); err != nil {
					return err
				}
				if n := reading.Add(1); n > 2 {
					t.Errorf("%d transfers run at once", n)
				}
				time.Sleep(3 * time.Minute) // a slow transfer
				reading.Add(-1)
				supplied.Add(1)
				return nil
			}))
			all.Go(func() { s.send(t.Context(), &task.Task{Batch: "b"}, from.of("b-000000")) })
		}
		if all.Wait(); supplied.Load() != 5 {
			t.Errorf("%d of 5 attempts have got the files", supplied.Load())
		}
	})
}
