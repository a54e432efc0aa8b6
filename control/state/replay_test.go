package state_test

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/version"
	"ecs/test/compat/released/releases"
)

// With -add the test also writes a log and a snapshot of this version. Existing files are
// never changed, because some cluster may have such a log.
var addReplay = flag.Bool("add", false, "add this version's log and snapshot to testdata/replay")

const replays = "testdata/replay"

// This version must compute the same state from the log of an earlier version as that
// version did. Otherwise control nodes of different versions would differ.
func TestOldLogsGiveTheSameState(t *testing.T) {
	logs, err := filepath.Glob(filepath.Join(replays, "*.log"))
	if err != nil {
		t.Fatal(err)
	}
	if *addReplay {
		logs = append(logs, writeReplay(t, filepath.Join(replays, fmt.Sprintf("%04d-rules%d.log", len(logs)+1, version.Log))))
	}
	if len(logs) == 0 {
		t.Fatalf("no logs in %s", replays)
	}
	for _, name := range logs {
		t.Run(filepath.Base(name), func(t *testing.T) {
			applied := state.NewStore(modelLimits)
			for i, entry := range readLog(t, name) {
				if _, err := applied.Apply(uint64(i+1), entry); err != nil {
					t.Fatalf("entry %d: %v", i+1, err)
				}
			}
			image, err := os.ReadFile(strings.TrimSuffix(name, ".log") + ".snapshot")
			if err != nil {
				t.Fatal(err)
			}
			restored := state.NewStore(modelLimits)
			if err := restored.Restore(bytes.NewReader(image)); err != nil {
				t.Fatal(err)
			}
			same(t, applied.Snapshot(), restored.Snapshot())
		})
	}
}

func writeReplay(t *testing.T, name string) string {
	t.Helper()
	for _, r := range releases.All() {
		if version.Log <= r.LogVersion {
			t.Fatalf("log version %d was released in %s, so its samples are final: raise version.Log, as docs/internals/compatibility.md describes", r.LogVersion, r.Commit)
		}
	}
	m := newModel(t, 1)
	m.apply(m.w.sn(), []state.Command{state.UseLogVersion{LogVersion: version.Log, Version: "test"}}) // like a new cluster
	for range 400 {
		m.step()
	}
	addTasksAtCeilings(m.w)
	for range 150 {
		m.w.all(m.batchCommand(), m.batchCommand(), m.command())
	}
	addDeliveries(m.w)
	addMovedDeadlines(m.w)
	addReservations(m.w)
	addStoredResults(m.w)
	addStoppedKey(m.w)
	addStoredCeiling(m.w)
	addSettings(m.w)
	addBundles(m.w)
	addImages(m.w, 1)
	addPauses(m.w, 1)
	addCleanUps(m.w)
	addDefaultPauses(m.w, 1)
	addHostChanges(m.w)
	addFailedStarts(m.w)
	addOutage(m.w)
	addMissedTime(m.w)
	addHoles(m.w)
	addBackups(m.w, 1)
	addSecrets(m.w)
	addSchedules(m.w)
	adopted := m.w.sn().Schedules().Find("ann", "a")
	m.w.must(state.AdoptSchedule{Owner: "ann", Name: "a", Input: adopted.Input.ID(), Key: "mate"})
	addCatchUps(m.w)
	addSharedNames(m.w)
	addKeyLifetimes(m.w)
	addRevokedLinks(m.w, m.w.submit("linked", func(t *task.Task) { t.Owner = "linker" }).ID)
	addIsolation(m.w)
	addIdentities(m.w)
	addGPUs(m.w)
	m.w.must(state.SetPools{Pools: task.Pools{aPool("large")}})
	m.w.must(aRule("0123456789abcdef", "example.com"))
	m.w.must(aRule("fedcba9876543210", "example.org"))
	m.w.must(state.SetBlock{Block: access.Block{Person: "ann@example.org", Stopped: true, ChangedBy: "k0"}})
	addRetriesAndPins(m.w)
	addReturnedItems(m.w)
	addRecalledItems(m.w)
	addReadResults(m.w)
	addWithheldWork(m.w)
	addHeldItems(m.w) // last, because other steps cancel all tasks
	var log bytes.Buffer
	for _, e := range m.w.log {
		log.Write(binary.AppendUvarint(nil, uint64(len(e))))
		log.Write(e)
	}
	if err := os.MkdirAll(replays, 0o755); err != nil {
		t.Fatal(err)
	}
	for path, b := range map[string][]byte{
		name: log.Bytes(),
		strings.TrimSuffix(name, ".log") + ".snapshot": written(t, m.w.sn()),
	} {
		if err := os.WriteFile(path, b, 0o644); err != nil {
			t.Fatal(err)
		}
		t.Logf("wrote %s", path)
	}
	return name
}

// addHeldItems adds a paused batch with an item that was held and released before.
func addHeldItems(w *world) {
	b := aBatch(82, 3, owned("holder"))
	w.all(b, state.StartItems{Batch: b.ID, Items: make([]state.StartedItem, 2)})
	w.must(state.UpdateBatch{Batch: b.ID, Parallel: 1, Rate: new(0.5)})
	w.must(state.UpdateBatch{Batch: b.ID, Parallel: 2})
	w.must(state.UpdateBatch{Batch: b.ID, Paused: new(true)})
	if held := w.sn().Batch(b.ID).Held; held != 2 {
		w.t.Fatalf("%d items are held, want 2", held)
	}
}

// addBundles adds a batch whose record stays behind its bundle, and one whose files and results are in bundles.
func addBundles(w *world) {
	stays := aBatch(81, 1, owned("bundler"))
	w.all(stays, state.StartItems{Batch: stays.ID, Items: make([]state.StartedItem, 1)}, state.StopBatch{Batch: stays.ID, Outcome: task.Cancelled})
	item := w.sn().Batch(stays.ID).ItemID(0)
	if w.must(state.MoveResults{Batch: stays.ID, Bundle: task.Bundle{Name: "results-b", Bytes: 8, Count: 1}, Staying: []task.ID{item}}).Existed || w.task(item) == nil {
		w.t.Fatal("the record has not stayed behind its bundle")
	}
	c := aBatch(80, 2, owned("bundler"))
	c.Begin.ItemFilesOf = c.ID
	w.all(c, state.NoteItemFiles{Batch: c.ID, Bundle: task.Bundle{Name: "files-a", Bytes: 100, Count: 2}},
		state.StartItems{Batch: c.ID, Items: make([]state.StartedItem, 1)}, state.StopBatch{Batch: c.ID, Outcome: task.Cancelled})
	if w.must(state.MoveResults{Batch: c.ID, Bundle: task.Bundle{Name: "results-a", Bytes: 100, Count: 2}, Records: 1}).Existed {
		w.t.Fatal("the result has not moved")
	}
}

// addMovedDeadlines moves the deadline of an idle task in each way, and stops it too early.
func addMovedDeadlines(w *world) {
	w.submit("idle", limited(time.Hour, time.Second), func(t *task.Task) { t.Spec.Exec, t.Spec.Idle = true, true })
	w.all(move("idle", time.Hour), move("idle", time.Minute), move("idle", 2*time.Hour),
		state.MoveDeadline{Task: "idle", Owner: "ann", In: time.Second, OnlyLater: true}, state.Stop{Task: "idle", Outcome: task.DeadlineExceeded})
}

// addReservations places two tasks on a node that has room only for their reservations.
func addReservations(w *world) {
	w.must(state.Register{Node: task.Node{ID: "dense", Capacity: task.Capacity{MilliCPU: 1000, Memory: 1 << 30, Pids: 300},
		Attributes: map[string]string{task.AttributeOverbook: "true"}}})
	for _, id := range []task.ID{"small1", "small2"} {
		w.submit(id, func(t *task.Task) {
			t.Owner, t.Spec.Resources = "dense", task.Resources{MilliCPU: 1, Memory: 1 << 30, MemoryReservation: 8 << 20, Pids: 256, PidsReservation: 20}
		})
		if out := w.do(state.Place{Decisions: []state.Decision{{Task: id, Attempt: 1, Node: "dense", Epoch: w.sn().Node("dense").Epoch}}}); len(out.Placed) != 1 {
			w.t.Fatalf("task %s was not placed", id)
		}
	}
}

// addTasksAtCeilings submits a task that is just within its ceilings, and one beyond each of them.
func addTasksAtCeilings(w *world) {
	for t := range w.sn().Newest(0) { // makes space in the queue
		w.do(state.Stop{Task: t.ID, Outcome: task.Cancelled})
	}
	key := aKey("limited", access.Run)
	key.Ceilings = access.Ceilings{Run: time.Minute, MilliCPU: 1000, Memory: 1 << 30, Networks: []string{"none"}, Registries: []string{"a.example"}, Capabilities: []string{"KILL"}}
	w.must(state.PutKey{Key: key})
	for i, exceed := range []func(*task.Task){
		func(*task.Task) {},
		func(t *task.Task) { t.Spec.Timeouts.Run++ },
		func(t *task.Task) { t.Spec.Timeouts.Grace++ },
		func(t *task.Task) { t.Spec.Resources.MilliCPU++ },
		func(t *task.Task) { t.Spec.Resources.Memory++ },
		func(t *task.Task) { t.Spec.Network = task.NetworkEgress },
		func(t *task.Task) { t.Spec.DefaultCaps = true },
		func(t *task.Task) { t.Repository = "b.example/app" },
	} {
		t := &task.Task{ID: task.ID(fmt.Sprint("limited", i)), Owner: key.ID, Repository: "a.example/app", Spec: task.Spec{Image: "app:1", Pull: task.PullAlways,
			Secrets: []byte("sealed"), FilesTarSize: 1024, CapAdd: []string{"KILL"}, Resources: task.Resources{MilliCPU: 1000, Memory: 1 << 30},
			Timeouts: task.Timeouts{Run: 50 * time.Second, Grace: 20 * time.Second}}.WithDefaults(task.V2, false)}
		exceed(t)
		if out := w.do(state.Submit{Task: t}); (out.Err == nil) != (i == 0) {
			w.t.Errorf("task %d at the ceilings: got %v", i, out.Err)
		}
	}
}

func readLog(t *testing.T, name string) [][]byte {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	r := bufio.NewReader(bytes.NewReader(b))
	var entries [][]byte
	for {
		n, err := binary.ReadUvarint(r)
		if errors.Is(err, io.EOF) {
			return entries
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		e := make([]byte, n)
		if _, err := io.ReadFull(r, e); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		entries = append(entries, e)
	}
}
