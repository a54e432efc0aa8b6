package state_test

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

func batchID(n int) task.ID { return task.ID(fmt.Sprintf("b%0*d", state.BatchIDLength-1, n)) }

// aBatch returns the command that stores the whole batch with that number.
func aBatch(n, items int, edit ...func(*task.Task)) state.StoreBatch {
	return state.StoreBatch{ID: batchID(n), Pieces: []state.Piece{{Sealed: []byte("sealed")}},
		Begin: &state.Batch{Template: aTask(batchID(n), edit...), Items: items, Parallel: 4, PieceCount: 1, PieceBytes: 6}}
}

// batchCommand returns a random command for one of a few batches. Some are late, repeated or invalid.
func (m *model) batchCommand() state.Command {
	n := m.rng.IntN(6)
	b := m.w.sn().Batch(batchID(n))
	switch kind := m.rng.IntN(40); {
	case b == nil:
		// The tasks of a forgotten batch stay, so an ID is used again only after they are gone.
		for t := range m.w.sn().Newest(0) {
			if t.Batch == batchID(n) {
				return state.Forget{Tasks: []task.ID{t.ID}}
			}
		}
		c := aBatch(n, 1+m.rng.IntN(12), owned(pick(m, "ann", "bob")), keyed(pick(m, "", "", "k")), body(pick(m, "x", "y")))
		c.Begin.Template.Spec.ProgramRetries, c.Begin.PieceCount, c.Begin.Quota = m.rng.IntN(2), 1+m.rng.IntN(2), 10*m.rng.IntN(2)
		if n > 3 {
			c.Begin.Rate, c.Begin.Halt, c.Begin.OriginalItems = 0.5, pick(m, state.Halt{Failures: 1}, state.Halt{Percent: 20, Now: true}), 20
		}
		return c
	case kind == 0:
		return state.StopBatch{Batch: b.ID(), Outcome: pick(m, task.Cancelled, task.Cancelled, task.NodeLost), Reason: "drawn",
			Waiting: n%2 == 0}
	case kind < 3:
		return state.ForgetBatches{Batches: []task.ID{b.ID()}}
	case kind > 34:
		c := state.MoveResults{Batch: b.ID(), Bundle: task.Bundle{Name: "results", Bytes: 1, First: b.MovedEnd() * min(1, m.rng.IntN(6)), Count: 1 + m.rng.IntN(3)}}
		c.Records = c.Bundle.Count - m.rng.IntN(4)/3
		return c
	case kind > 29:
		return state.UpdateBatch{Batch: b.ID(), Parallel: m.rng.IntN(6), Paused: new(m.rng.IntN(3) == 0),
			Rate: new(float64(kind%3) * 0.75)}
	case kind > 26:
		return state.ReleaseItems{Batch: b.ID(), Items: []task.ID{b.ItemID(m.rng.IntN(b.Items)), b.ItemID(0)}}
	case kind > 23:
		for t := range m.w.sn().OpenItems(b) {
			if t.Live() != nil {
				return returning(t.Live().AttemptID(t.ID))
			}
		}
	case kind < 8:
		return state.StoreBatch{ID: b.ID(), First: m.rng.IntN(3), Pieces: []state.Piece{{First: b.Items}}}
	}
	c := state.StartItems{Batch: b.ID(), First: b.Started + m.rng.IntN(8)/7}
	for i := range 1 + m.rng.IntN(5) {
		c.Items = append(c.Items, state.StartedItem{Args: []string{fmt.Sprint(c.First + i)}})
	}
	return c
}

// Mixes commands for batches with those for tasks and nodes. A second store is restored from a
// snapshot now and then, and must stay the same.
func TestEveryItemHasOneEndWhateverHappens(t *testing.T) {
	finished, moved, held := make(map[uint64]bool), false, false
	for seed := range uint64(3) {
		m := newModel(t, seed)
		for range 400 {
			before := m.w.sn()
			hash := before.Hash()
			m.w.all(m.batchCommand(), m.place(), m.command(), m.finish(), m.batchCommand())
			sn := m.w.sn()
			if _, err := m.restored.Apply(m.w.index, m.w.log[len(m.w.log)-1]); err != nil {
				t.Fatal(err)
			}
			if before.Hash() != hash {
				t.Error("an earlier snapshot has changed")
			}
			for tk := range sn.Unfinished() {
				if tk.Live() != nil {
					m.attemptIDs = append(m.attemptIDs, tk.Live().AttemptID(tk.ID))
				}
			}
			for b := range sn.Batches() {
				checkBatch(t, sn, b)
				held = held || b.Held > 0
				moved = moved || len(b.Moved) > 1
				if b.Finished() && b.StopAs == "" {
					finished[b.Template.Seq] = true
				}
			}
			if m.rng.IntN(40) == 0 {
				sameBatches(t, m.restored.Snapshot(), sn)
				if err := m.restored.Restore(bytes.NewReader(written(t, sn))); err != nil {
					t.Fatal(err)
				}
				sameBatches(t, m.restored.Snapshot(), sn)
			}
			if t.Failed() {
				t.Fatalf("seed %d, entry %d", seed, m.w.index)
			}
		}
	}
	if len(finished) < 3 || !moved || !held {
		t.Errorf("%d batches ran to their end; results have moved: %v; items were held: %v", len(finished), moved, held)
	}
}

// checkBatch compares a batch with its tasks.
func checkBatch(t *testing.T, sn *state.Snapshot, b *state.Batch) {
	t.Helper()
	seen, queued, running, succeeded := make([]int, b.Items), 0, 0, 0
	if kept := slices.Collect(sn.FinishedItems(b.ID())); len(kept) != b.Records.Count || b.ResultsGone() < 0 {
		t.Errorf("%s has %d records, but counts %+v", b.ID(), len(kept), b.Records)
	}
	for end, e := range b.Ends {
		seen[e.Index()]++
		if found, _ := b.EndOf(e.Index()); found != end || b.MovedAt(end) != nil && sn.Task(b.ItemID(e.Index())) != nil {
			t.Errorf("item %d of %s has the end %d and was found at %d, or it has moved and is still there", e.Index(), b.ID(), end, found)
		}
		code, known := e.ExitCode()
		if e.Succeeded() {
			succeeded++
		}
		if item := sn.Task(b.ItemID(e.Index())); item != nil && (item.Result == nil || item.Result.Outcome != e.Outcome() || item.Result.HasExit != known || known && item.Result.ExitCode != code) {
			t.Errorf("%s has the result %+v, but its end is %s with %d", item.ID, item.Result, e.Outcome(), code)
		}
	}
	open, held := slices.Collect(sn.OpenItems(b)), 0
	for _, item := range open {
		var index int
		if _, err := fmt.Sscan(item.Spec.Command[1], &index); err != nil || b.ItemID(index) != item.ID {
			t.Errorf("%s has the command %v", item.ID, item.Spec.Command)
		}
		seen[index]++
		if item.Live() != nil {
			running++
		} else if item.Held() {
			held++
		} else if !item.BackingOff {
			queued++
		}
	}
	allowed := b.Parallel
	if b.Paused {
		allowed = 0
	}
	active := len(open) - held
	hasRoom := active < allowed && b.Rate == 0
	if b.Held != held || queued > 0 && active > allowed || held > 0 && hasRoom {
		t.Errorf("got %+v with %d tasks, of which %d are queued and %d held", b, len(open), queued, held)
	}
	for index, n := range seen {
		if waits := index >= b.Started && b.StopAs == ""; waits && n != 0 || !waits && n != 1 {
			t.Errorf("item %d of %s has %d tasks and ends, and %d items have started", index, b.ID(), n, b.Started)
		}
	}
	if b.Queued != queued || b.Running != running || b.Succeeded != succeeded || b.Finished() == b.FinishedAt.IsZero() ||
		!b.Stored() && b.Started > 0 {
		t.Errorf("got %+v, want %d queued, %d running and %d succeeded", b, queued, running, succeeded)
	}
}

func sameBatches(t *testing.T, got, want *state.Snapshot) {
	t.Helper()
	same(t, got, want)
	describe := func(sn *state.Snapshot) (lines []string) {
		for b := range sn.Batches() {
			lines = append(lines, fmt.Sprint(b.ID(), b.Queued, b.Running, b.Succeeded, b.Cancelled, b.Records, b.Moved, sn.StoredBy(b.Template.Owner)))
		}
		for b := range sn.OpenBatches() {
			lines = append(lines, fmt.Sprint("open ", b.ID(), sn.BatchByKey(b.Template.Owner, b.Template.Key) != nil))
		}
		for at, t := range sn.Deadlines() {
			lines = append(lines, fmt.Sprint(at.UnixNano(), t.ID))
		}
		for r := range sn.Records() {
			lines = append(lines, fmt.Sprint(r))
			for t := range sn.Oldest(r) {
				lines = append(lines, string(t.ID))
			}
		}
		return lines
	}
	if g, w := describe(got), describe(want); !reflect.DeepEqual(g, w) {
		t.Errorf("got  %v\nwant %v", g, w)
	}
}

func TestARepeatedRequestReplacesAnIncompleteBatch(t *testing.T) {
	w := newWorld(t)
	begin := func(n int) state.StoreBatch {
		c := aBatch(n, 3, keyed("k"), body("same"))
		c.Begin.PieceCount = 2
		return c
	}
	rest := func(n int) state.StoreBatch {
		return state.StoreBatch{ID: batchID(n), First: 1, Pieces: []state.Piece{{First: 2}}}
	}
	w.must(begin(1))
	w.must(begin(2))
	wantCode(t, w.do(rest(1)).Err, task.CodeUnknown)
	w.must(rest(2))
	if !w.must(rest(2)).Existed || !w.must(begin(3)).Existed {
		t.Error("a repeated command had an effect")
	}
	wantCode(t, w.do(aBatch(4, 3, keyed("k"), body("other"))).Err, task.CodeKeyConflict)
	if all := slices.Collect(w.sn().Batches()); len(all) != 1 || all[0].ID() != batchID(2) || all[0].Startable() != 3 {
		t.Errorf("got %+v, want only the second batch", all)
	}
}

func TestItemsShareAnEntryWithOtherCommands(t *testing.T) {
	w := newWorld(t)
	c := aBatch(1, 10_000)
	c.Begin.Parallel = 10_000
	w.must(c)
	w.all(state.Submit{Task: aTask("t1")}, state.StartItems{Batch: c.ID, Items: make([]state.StartedItem, 5000)}, state.Submit{Task: aTask("t2")})
	w.submit("t3")
	all := slices.Collect(w.sn().Newest(0))
	if started := w.sn().Batch(c.ID).Started; started != state.MaxCommands-3 || len(all) != started+3 || all[0].ID != "t3" || all[1].ID != "t2" {
		t.Errorf("%d items have started, and there are %d tasks, the newest %s and %s", started, len(all), all[0].ID, all[1].ID)
	}
}

func TestNewBatchesDisplaceOnlyFinishedOnesOfTheLargestOwners(t *testing.T) {
	w, n := displacingWorld(t), 0
	store := func(owner string, mib int64, finish bool) error {
		n++
		c := aBatch(n, 1, owned(owner))
		c.Begin.PieceBytes = mib << 20
		err := w.do(c).Err
		if err == nil && finish {
			w.must(state.StopBatch{Batch: c.ID, Outcome: task.Cancelled})
		}
		return err
	}
	want := func(numbers ...int) {
		t.Helper()
		got := ids(slices.Collect(w.sn().Batches()), (*state.Batch).ID)
		if want := ids(numbers, batchID); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	wantCode(t, store("ann", 129, false), task.CodeTooLarge)
	wantCode(t, store("small", 5, true), "")
	wantCode(t, store("ann", 50, true), "")
	wantCode(t, store("ann", 50, false), "")
	wantCode(t, store("ann", 100, false), task.CodeNoRoom)
	want(2, 3, 4)
	wantCode(t, store("ann", 70, false), "")
	want(2, 4, 6)
	wantCode(t, store("bob", 125, true), "")
	wantCode(t, store("cy", 120, false), "")
	wantCode(t, store("di", 120, false), "")
	wantCode(t, store("ed", 127, false), task.CodeNoRoom)
	wantCode(t, store("ed", 100, false), "")
	want(2, 4, 6, 8, 9, 11)
}

func TestARetryDoesNotDisplaceTheResultsThatItCompletes(t *testing.T) {
	w := displacingWorld(t)
	w.must(state.Register{Node: task.Node{ID: "n1", Capacity: task.Capacity{MilliCPU: 64_000, Memory: 64 << 30}}})
	store := func(n int, mib int64, retryOf task.ID) error {
		c := aBatch(n, 2)
		c.Begin.PieceBytes, c.Begin.RetryOf = mib<<20, retryOf
		return w.do(c).Err
	}
	cancel := func(n int) { w.must(state.StopBatch{Batch: batchID(n), Outcome: task.Cancelled}) }

	// Nothing is lost with a batch in which no item has succeeded.
	wantCode(t, store(1, 80, ""), "")
	cancel(1)
	wantCode(t, store(2, 80, batchID(1)), "")

	w.must(state.StartItems{Batch: batchID(2), Items: make([]state.StartedItem, 1)})
	item, epoch := w.sn().Batch(batchID(2)).ItemID(0), w.sn().Node("n1").Epoch
	w.must(state.Place{Decisions: []state.Decision{{Task: item, Attempt: 1, Node: "n1", Epoch: epoch}}})
	w.must(state.Finish{AttemptID: task.AttemptID{Task: item, Attempt: 1, Epoch: epoch}, Result: task.Result{Outcome: task.Exited, HasExit: true}})
	cancel(2)
	wantCode(t, store(3, 60, batchID(2)), task.CodeNoRoom)
	wantCode(t, store(3, 30, batchID(2)), "")
	wantCode(t, store(4, 30, ""), task.CodeNoRoom) // while the retry runs
	cancel(3)
	wantCode(t, store(4, 30, batchID(3)), task.CodeNoRoom)
	wantCode(t, store(4, 30, ""), "")
}

func aPacedBatch() state.StoreBatch {
	c := aBatch(1, 5)
	c.Begin.Rate, c.Begin.Halt, c.Begin.OriginalItems = 0.5, state.Halt{Failures: 2, Percent: 2.5, Now: true}, 9
	return c
}

func TestRateAndHaltWaitForTheirLogVersion(t *testing.T) {
	b := aPacedBatch().Begin
	if before, with := b.RefuseTooNew(state.LogVersionWholeBatches-1), b.RefuseTooNew(state.LogVersionWholeBatches); before == nil || with != nil {
		t.Errorf("got %v and %v, want only the first refused", before, with)
	}
}
