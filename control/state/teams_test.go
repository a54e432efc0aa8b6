package state_test

import (
	"fmt"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

func TestARevokedKeysWorkCanBeStopped(t *testing.T) { addStoppedKey(newWorld(t)) }

func TestAStoppedBatchCanEndItsWaitingItems(t *testing.T) { addWithheldWork(newWorld(t)) }

// addStoppedKey gives two keys of a team the same work, and stops that of one.
func addStoppedKey(w *world) {
	w.register("stop1")
	running := make(map[string]task.AttemptID)
	for i, id := range []string{"leaked", "mate"} {
		key := aKey(id, access.Run)
		key.Team = "ci"
		w.must(state.PutKey{Key: key})
		by := func(t *task.Task) { t.Owner, t.SubmittedBy, t.Spec.Timeouts.Grace = key.Owner(), id, time.Hour }
		w.finish(w.live(task.ID(id+"-done"), "stop1", by, hooked), task.Exited)
		running[id] = w.live(task.ID(id+"-runs"), "stop1", by, hooked)
		w.submit(task.ID(id+"-waits"), by, hooked)
		w.must(aBatch(90+i, 5, by, hooked))
		w.must(state.StartItems{Batch: batchID(90 + i), Items: make([]state.StartedItem, 1)})
	}
	item := w.place(w.sn().Batch(batchID(90)).ItemID(0), "stop1")
	all := state.Work{Tasks: 2, Batches: 1, Deliveries: 1}
	w.must(state.RevokeKey{ID: "leaked"})
	if got := w.sn().WorkOf("leaked"); got != all {
		w.t.Errorf("without Stop, got %+v, want %+v", got, all)
	}
	w.must(state.RevokeKey{ID: "leaked", Stop: true})
	for _, attempt := range []task.AttemptID{running["leaked"], item} {
		if t := w.task(attempt.Task); t.StopAs != task.Cancelled || t.StopGrace != task.NoGrace {
			w.t.Errorf("task %s is to stop as %q after %v, want it cancelled at once", t.ID, t.StopAs, t.StopGrace)
		}
		w.finish(attempt, task.Cancelled)
	}
	if leaked, mate := w.sn().WorkOf("leaked"), w.sn().WorkOf("mate"); leaked != (state.Work{}) || mate != all || w.task("mate-runs").StopAs != "" {
		w.t.Errorf("the revoked key still has %+v, and its colleague has %+v", leaked, mate)
	}
	late := func(t *task.Task) { t.Owner, t.SubmittedBy = "team:ci", "leaked" } // accepted by a node that lags
	wantCode(w.t, w.do(state.Submit{Task: aTask("late", late)}).Err, task.CodeForbidden)
	wantCode(w.t, w.do(aBatch(92, 1, late)).Err, task.CodeForbidden)
}

func TestNothingStartsAtTheCeilingOnStoredBytes(t *testing.T) {
	w := newWorld(t)
	addStoredCeiling(w)
	if got := restored(t, w.sn()).StoredBy("hoarder"); got != 1<<20 {
		t.Errorf("got %d bytes after a restore, want the files of the batch", got)
	}
	w.all(state.StopBatch{Batch: batchID(93), Outcome: task.Cancelled}, state.ForgetBatches{Batches: []task.ID{batchID(93)}})
	if got := w.sn().StoredBy("hoarder"); got != 0 {
		t.Errorf("got %d bytes after everything was deleted", got)
	}
}

// addStoredCeiling lets an owner reach its ceiling with a result and the files of a batch, and deletes the result.
func addStoredCeiling(w *world) {
	key := aKey("hoarder", access.Run)
	own := func(t *task.Task) { t.Owner, t.Spec.MaxOutput = key.ID, 1<<20 } // The default would exceed the quota.
	key.Ceilings.Stored = 2 << 20
	w.must(state.PutKey{Key: key})
	n := w.register("hoard1")
	large := w.live("large", n.ID, own, keyed("k"))
	w.submit("next", own)
	w.must(aBatch(93, 1, own, awaiting))
	w.must(state.NoteStoredFiles{Of: batchID(93), Files: task.StoredFiles{Name: "f", Bytes: 1 << 20}})
	w.must(aBatch(94, 1, own, awaiting))
	wantCode(w.t, w.do(state.NoteStoredFiles{Of: batchID(94), Files: task.StoredFiles{Name: "f", Bytes: 1 << 20}}).Err, task.CodeForbidden)
	w.must(state.Finish{AttemptID: large, Result: task.Result{Outcome: task.Exited, Stdout: task.Stream{Bytes: 5 << 20, Kept: 1 << 20}}})

	wantCode(w.t, w.do(state.Submit{Task: aTask("refused", own)}).Err, task.CodeForbidden)
	w.submit("repeated", own, keyed("k"), body("large"))
	w.submit("another owner's", owned("modest"))
	if out := w.do(state.Place{Decisions: []state.Decision{{Task: "next", Attempt: 1, Node: n.ID, Epoch: n.Epoch}}}); len(out.Placed) > 0 {
		w.t.Error("a task was placed at the ceiling")
	}
	scheduler := w.sn().WatchPending()
	w.must(state.Forget{Tasks: []task.ID{"large"}, Early: true})
	if !closed(scheduler) {
		w.t.Error("the scheduler was not woken")
	}
	w.place("next", n.ID)
}

func TestOwnersWhoFillTheQueueLeaveRoomForOthers(t *testing.T) {
	for name, limits := range map[string]state.Limits{"tasks": {MaxPending: 64}, "bytes": {MaxPendingBytes: 64 * state.Size(aTask("a00", owned("a")))}} {
		w := limitedWorld(t, limits)
		for i, owner := range []string{"a", "b", "c"} {
			n := 0
			for w.do(state.Submit{Task: aTask(task.ID(fmt.Sprintf("%s%02d", owner, n)), owned(owner))}).Err == nil {
				n++
			}
			if n != 64>>i {
				t.Errorf("%s: owner %s got %d places, want %d", name, owner, n, 64>>i)
			}
		}
		w.submit("ordinary")
	}
}

func TestAnOwnersFailuresRefuseNoTaskOfAnother(t *testing.T) {
	const limit = 1000
	w := limitedWorld(t, state.Limits{MaxPending: limit})
	n := aNode("n1")
	n.Capacity = task.Capacity{MilliCPU: 1 << 40, Memory: 1 << 50}
	epoch := w.must(state.Register{Node: n}).Node.Epoch
	var submit, fail []state.Command
	for i := range 3 * limit { // all run at once, so that they overfill the pool when they fail
		k := aTask(task.ID(fmt.Sprint(i)), owned("bob"), func(t *task.Task) { t.Spec.ProgramRetries = 1 })
		submit = append(submit, state.Submit{Task: k, Node: n.ID, Epoch: epoch})
		fail = append(fail, state.Finish{AttemptID: task.AttemptID{Task: k.ID, Attempt: 1, Epoch: epoch}, Result: task.Result{Outcome: task.Exited, HasExit: true, ExitCode: 1}})
	}
	w.all(submit...)
	w.all(fail...)
	wantCode(t, w.do(state.Submit{Task: aTask("more", owned("bob"))}).Err, task.CodeQueueFull)
	w.submit("ordinary")
}

// addSettings uses each command for the settings and the notes on the object store.
func addSettings(w *world) {
	w.must(state.ChangeSettings{Set: map[string]string{"key_rate": "5", "registries": "", "max_finished": "7"}, By: "root"})
	w.must(state.ChangeSettings{Set: map[string]string{"key_rate": "5"}, Unset: []string{"max_finished"}, By: "other"})
	for _, node := range []string{"gone", "c1", "c2"} {
		w.must(state.NoteLocalSettings{Node: node, Members: []string{"c1", "c2"}, Settings: state.LocalSettings{Name: node, Values: map[string]string{"a": "b"}, Problem: "p", RPCAddr: "m1:7448"}})
	}
	w.all(state.NoteStore{Prepared: "file:///store"}, state.NoteStore{Swept: "recovery"})
}

func TestSettingsAreInTheSnapshot(t *testing.T) {
	w := newWorld(t)
	addSettings(w)
	sn := restored(t, w.sn())
	same(t, sn, w.sn())
	if s := sn.Settings(); len(s.Set) != 2 || s.Set["key_rate"].By != "root" || len(s.Local) != 2 || s.Local["c1"].Values["a"] != "b" ||
		sn.StoreNotes() != (state.NoteStore{Prepared: "file:///store", Swept: "recovery"}) {
		t.Errorf("got %+v and %+v", s, sn.StoreNotes())
	}
}

// addWithheldWork adds a prewarm request that names its key, and a batch whose waiting items were ended.
func addWithheldWork(w *world) {
	w.must(state.Prewarm{Spec: task.Spec{Image: "withheld"}, Count: 1, Owner: "team:ci", SubmittedBy: "mate"})
	b := aBatch(79, 3, owned("withheld"))
	w.all(b, state.StartItems{Batch: b.ID, Items: make([]state.StartedItem, 2)})
	w.must(state.StopBatch{Batch: b.ID, Outcome: task.StartFailed, Reason: "revoked", Waiting: true})
	if got := w.sn().Batch(b.ID); !got.Finished() || got.Failed() != 3 {
		w.t.Errorf("%d items have failed, want all 3", got.Failed())
	}
}

func TestTheWorkOfADroppedKeyStaysRevoked(t *testing.T) {
	w := newWorld(t)
	w.must(state.PutKey{Key: aKey("old", access.Run)})
	w.submit("stored", owned("old"))
	w.submit("htpasswd", owned("other"))
	w.must(aBatch(80, 3, owned("old")))
	w.must(state.RevokeKey{ID: "old"})
	for i := 0; w.sn().Key("old") != nil; i++ {
		id := fmt.Sprint("passing", i)
		w.must(state.PutKey{Key: aKey(id, access.Run)})
		w.must(state.RevokeKey{ID: id})
	}
	sn := w.copy(state.Limits{}).Snapshot()
	if !sn.KeyIsRevoked(sn.Task("stored")) || !sn.KeyIsRevoked(sn.Batch(batchID(80)).Template) {
		t.Error("the work of the dropped key gets secrets again")
	}
	if sn.KeyIsRevoked(sn.Task("htpasswd")) {
		t.Error("a key that was never stored counts as revoked")
	}
}
