package objects_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/objectstore"
	"ecs/internal/objectstore/connect"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/internal/version"
)

const batchID task.ID = "b000000000000000001"

// movedBatch runs a batch and moves its records into one bundle, which it returns too. Only the first item has an
// object of its own, and the record of the second is deleted before the move.
func (n *node) movedBatch(items int, rng *rand.Rand) (b *state.Batch, records []*task.Task) {
	n.must(n.check())
	template := &task.Task{ID: batchID, Owner: "ann", Spec: task.Spec{Image: "i", Command: []string{"shared"}, Env: []string{"A=1", "B=2"}}}
	n.apply(state.StoreBatch{ID: batchID, Pieces: []state.Piece{{}}, Begin: &state.Batch{Template: template, Items: items, Parallel: 1, PieceCount: 1}})
	for i := range items {
		id := n.Snapshot().Batch(batchID).ItemID(i)
		n.apply(state.StartItems{Batch: batchID, First: i, Items: []state.StartedItem{{Args: []string{fmt.Sprint("private", i)}, Env: []string{"A=own"},
			SecretEnvNames: []string{"S"}[:i%2]}}})
		n.apply(state.Place{Decisions: []state.Decision{{Task: id, Attempt: 1, Node: "a1", Epoch: n.Snapshot().Node("a1").Epoch}}})
		if size := 1 + rng.Int64N(task.HeadBytes); i == 0 {
			n.finish(id)
		} else {
			n.apply(state.Finish{AttemptID: n.Snapshot().Task(id).Live().AttemptID(id), Result: task.Result{Outcome: task.Exited, HasExit: true,
				Stdout: task.Stream{Bytes: size, Kept: size, Head: bytes.Repeat([]byte{byte(i)}, int(size))}}})
		}
		if i == 1 {
			n.apply(state.Forget{Tasks: []task.ID{id}})
		}
		records = append(records, n.Snapshot().Task(id))
	}
	changed := *records[0]
	changed.Spec.AllowHosts, changed.Spec.HostsVersion = []string{"own.test"}, 1
	records[0] = &changed
	w, err := n.objects.WriteRecords(n.t.Context(), n.Snapshot().Batch(batchID), 0)
	n.must(err)
	defer w.Discard()
	for _, t := range records {
		n.must(w.Add(t))
	}
	bundle, err := w.Close()
	n.must(err)
	n.apply(state.MoveResults{Batch: batchID, Bundle: bundle, Records: items - 1})
	return n.Snapshot().Batch(batchID), records
}

func TestRecordsComeBackInAnyOrderAndDamageCostsOnlyOneBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, rng := newNode(t, version.Log), rand.New(rand.NewPCG(1, 2))
		b, want := n.movedBatch(300, rng)
		countLost := func() (lost int) {
			r, err := n.objects.ReadRecords(b, b.Moved[0].Bundle)
			n.must(err)
			for _, end := range rng.Perm(len(want)) {
				if got, err := r.Get(t.Context(), end); objects.IsLost(err) {
					lost++
				} else if err != nil || !reflect.DeepEqual(got, want[end]) {
					t.Fatalf("record %d: got %.50v, %v", end, got, err)
				}
			}
			return lost
		}
		file := fmt.Sprintf("%s/live/%s/%s.000000", n.dir, batchID, b.Moved[0].Name)
		content, err := os.ReadFile(file)
		if err != nil || countLost() > 0 || bytes.Contains(content, []byte("private")) {
			t.Errorf("records are lost, or not encrypted: %v", err)
		}
		content[len(content)/2]++
		n.must(os.WriteFile(file, content, 0o600))
		if lost := countLost(); lost == 0 || lost > 20 {
			t.Errorf("one wrong byte has cost %d records", lost)
		}
	})
}

func TestAChangeMustNotLoseResultsThatHaveMoved(t *testing.T) {
	n := newNode(t, version.Log)
	b, _ := n.movedBatch(3, rand.New(rand.NewPCG(1, 2)))
	for _, missing := range []task.ID{batchID, b.ItemID(0)} {
		dir := t.TempDir()
		n.must(os.CopyFS(dir, os.DirFS(n.dir)), n.objects.CheckChange(t.Context(), "file://"+dir), os.RemoveAll(dir+"/live/"+string(missing)))
		if err := n.objects.CheckChange(t.Context(), "file://"+dir); err == nil || !strings.Contains(err.Error(), "that of "+string(missing)+".") {
			t.Errorf("without %s: got %v", missing, err)
		}
	}
}

func TestOneWrongByteInABundleIsFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, version.Log)
		b, _ := n.movedBatch(30, rand.New(rand.NewPCG(1, 2)))
		box, err := seal.NewBox(make([]byte, seal.KeySize))
		n.must(err)
		for _, at := range []int64{0, b.Moved[0].Bytes / 2, b.Moved[0].Bytes} { // the last one is in the index
			dir := t.TempDir()
			n.must(os.CopyFS(dir, os.DirFS(n.dir)))
			file := fmt.Sprintf("%s/live/%s/%s.000000", dir, batchID, b.Moved[0].Name)
			content, err := os.ReadFile(file)
			n.must(err)
			content[at]++
			store, err := connect.Open("file://"+dir, "")
			n.must(err, os.WriteFile(file, content, 0o600))
			got, err := objects.Verifier{Store: store, State: n.Snapshot()}.CheckStreams(t.Context(), box, 0)
			if err != nil || len(got.Damaged) != 1 || got.Missing != 0 {
				t.Errorf("byte %d: got %+v and %v, want one damaged stream", at, got, err)
			}
			if err := n.objects.CheckChange(t.Context(), "file://"+dir); !strings.Contains(fmt.Sprint(err), "damaged") {
				t.Errorf("byte %d: got %v for a move to the damaged copy", at, err)
			}
		}
	})
}

// Whoever can write to the store can make up a bundle with the right checksums.
func FuzzBundleOfRecords(f *testing.F) {
	var index objectstore.BundleIndex
	index.Add(1)
	index.Add(3)
	f.Add(append([]byte("abc"), index...))
	f.Add(bytes.Repeat([]byte{0xff}, 16))
	f.Fuzz(func(t *testing.T, content []byte) {
		n := newNode(t, version.Log)
		b, _ := n.movedBatch(2, rand.New(rand.NewPCG(1, 2)))
		folder, _ := n.objects.Folder(batchID)
		w := objectstore.NewUploader().Writer(t.Context(), "", folder, "other", 0)
		_, err := w.Write(content)
		n.must(err, w.Close())
		r, err := n.objects.ReadRecords(b, task.Bundle{Name: "other", Bytes: int64(len(content)), Count: 2})
		n.must(err)
		for end := range 2 {
			if got, _ := r.Get(t.Context(), end); got != nil {
				t.Errorf("got the record %+v", got)
			}
		}
	})
}
