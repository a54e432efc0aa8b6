package state_test

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

func hooked(t *task.Task) { t.Webhook = []byte("sealed for " + t.ID) }

func deliveriesIn(sn *state.Snapshot) []*state.Delivery {
	return slices.Collect(sn.Deliveries(state.DeliveryID{}))
}

func TestEveryEndOfATaskAddsOneDelivery(t *testing.T) {
	w := newWorld(t)
	w.register("n1")
	exited, lost := w.live("exited", "n1", hooked, keyed("k")), w.live("lost", "n1", hooked, atMostOnce)
	retried, plain := w.live("retried", "n1", hooked), w.live("plain", "n1")
	w.submit("expired", hooked)
	w.submit("cancelled", hooked)
	changed := w.sn().WatchDeliveries()
	w.finish(retried, task.Interrupted)
	w.finish(plain, task.Exited)
	if got := deliveriesIn(w.sn()); len(got) != 0 || closed(changed) {
		t.Fatalf("after a retry and a task without a webhook: got %v, woken: %v", got, closed(changed))
	}
	end := state.Finish{AttemptID: exited, Result: task.Result{Outcome: task.Exited, ExitCode: 3, HasExit: true}}
	w.all(end, end)
	want := &state.Delivery{DeliveryID: state.DeliveryID{Index: w.index, Of: "exited"}, Owner: w.task("exited").Owner,
		Target: []byte("sealed for exited"), FinishedAt: w.now, Key: "k", Outcome: task.Exited, ExitCode: new(3)}
	w.must(state.LoseAttempt{AttemptID: lost})
	w.must(state.Expire{Tasks: []task.ID{"expired"}})
	w.must(state.Stop{Task: "cancelled", Outcome: task.Cancelled})
	if kept := w.task("exited").Webhook; kept != nil || !closed(changed) {
		t.Errorf("the finished task has the webhook %q; woken: %v", kept, closed(changed))
	}
	w.must(state.Forget{Tasks: []task.ID{"exited", "lost", "expired", "cancelled"}})

	restored := state.NewStore(state.Limits{})
	for range 2 { // the second time it replaces deliveries
		if err := restored.Restore(bytes.NewReader(written(t, w.sn()))); err != nil {
			t.Fatal(err)
		}
	}
	for _, sn := range []*state.Snapshot{w.sn(), restored.Snapshot()} {
		got := deliveriesIn(sn)
		if all := ids(got, func(d *state.Delivery) task.ID { return task.ID(d.Of + ":" + string(d.Outcome)) }); all != "[exited:exited lost:node_lost expired:queue_expired cancelled:cancelled]" {
			t.Fatalf("got the deliveries %s", all)
		}
		if !reflect.DeepEqual(got[0], want) || got[1].ExitCode != nil || sn.DeliveryCountOf(want.Owner) != 4 {
			t.Errorf("got %+v of %d, want %+v", got[0], sn.DeliveryCountOf(want.Owner), want)
		}
		if sn.Task("retried").Webhook == nil {
			t.Error("the task that waits for its retry has lost its webhook")
		}
	}
}

// hookedBatch returns the command that stores a batch of three items with a webhook.
func hookedBatch(name, owner string) state.StoreBatch {
	t := aTask(task.ID(fmt.Sprintf("%0*s", state.BatchIDLength, name)), hooked, owned(owner))
	return state.StoreBatch{ID: t.ID, Begin: &state.Batch{Template: t, Items: 3, Parallel: 3, PieceCount: 1, PieceBytes: 1}, Pieces: []state.Piece{{Sealed: []byte{1}}}}
}

func TestABatchAddsOneDeliveryWithItsLastItem(t *testing.T) {
	w := newWorld(t)
	w.register("n1")
	store := hookedBatch("b", "ann")
	w.must(store)
	w.must(state.StartItems{Batch: store.ID, Items: make([]state.StartedItem, 2)})
	b := w.sn().Batch(store.ID)
	first, second := w.place(b.ItemID(0), "n1"), w.place(b.ItemID(1), "n1")
	w.must(state.Finish{AttemptID: first, Result: task.Result{Outcome: task.Exited, HasExit: true}})
	cancel := state.StopBatch{Batch: store.ID, Outcome: task.Cancelled}
	w.must(cancel)
	if got := deliveriesIn(w.sn()); len(got) != 0 {
		t.Fatalf("while an item runs: got %+v", got[0])
	}
	w.finish(second, task.TimedOut)
	want := []*state.Delivery{{DeliveryID: state.DeliveryID{Index: w.index, Of: string(store.ID)}, Owner: "ann", Target: store.Begin.Template.Webhook,
		FinishedAt: w.now, Batch: &state.ItemEnds{Succeeded: 1, Failed: 1, Cancelled: 1}}}
	w.must(cancel)
	restored := state.NewStore(state.Limits{})
	if err := restored.Restore(bytes.NewReader(written(t, w.sn()))); err != nil {
		t.Fatal(err)
	}
	w.must(state.ForgetBatches{Batches: []task.ID{store.ID}})
	for _, sn := range []*state.Snapshot{w.sn(), restored.Snapshot()} {
		if got := deliveriesIn(sn); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want[0])
		}
	}
}

func TestAnOwnerWithTooManyDeliveriesIsRefusedAndLosesNone(t *testing.T) {
	w := newWorld(t)
	w.submit("earlier", hooked, owned("ann"), keyed("k"))
	var commands []state.Command
	for i := range state.MaxDeliveries {
		id := task.ID(fmt.Sprint("t", i))
		commands = append(commands, state.Submit{Task: aTask(id, hooked, owned("ann"))}, state.Stop{Task: id, Outcome: task.Cancelled})
	}
	for entry := range slices.Chunk(commands, state.MaxCommands) {
		w.all(entry...)
	}
	wantCode(t, w.do(state.Submit{Task: aTask("refused", hooked, owned("ann"))}).Err, task.CodeNoRoom)
	wantCode(t, w.do(hookedBatch("refused", "ann")).Err, task.CodeNoRoom)
	w.submit("plain", owned("ann"))
	w.submit("repeated", hooked, owned("ann"), keyed("k"), body("earlier"))
	w.submit("another's", hooked, owned("anna"))
	w.all(state.Stop{Task: "earlier", Outcome: task.Cancelled}, state.Stop{Task: "another's", Outcome: task.Cancelled})
	own := slices.Collect(w.sn().DeliveriesOf("ann", state.DeliveryID{}))
	if len(own) != state.MaxDeliveries+1 {
		t.Fatalf("got %d deliveries, want one beyond the limit", len(own))
	}
	remove := state.RemoveDeliveries{IDs: []state.DeliveryID{own[0].DeliveryID, own[1].DeliveryID}}
	w.all(remove, remove)
	if got := w.sn().DeliveryCountOf("ann"); got != state.MaxDeliveries-1 {
		t.Errorf("after two were removed: got %d", got)
	}
	w.submit("accepted", hooked, owned("ann"))
}

func TestOwnersShareTheRoomForDeliveriesEqually(t *testing.T) {
	const owners, share = 100, 1000
	w := newWorld(t)
	end := func(owner string, from, to int) {
		var commands []state.Command
		for i := from; i < to; i++ {
			id := task.ID(fmt.Sprint(owner, "-", i))
			commands = append(commands, state.Submit{Task: aTask(id, hooked, owned(owner))}, state.Stop{Task: id, Outcome: task.Cancelled})
		}
		for entry := range slices.Chunk(commands, state.MaxCommands) {
			w.all(entry...)
		}
	}
	end("large", 0, share)
	for i := range owners - 2 {
		end(fmt.Sprint("small", i), 0, 1)
	}
	w.submit("among 99", hooked, owned("large"))
	end("last", 0, 1)
	err := w.do(state.Submit{Task: aTask("among 100", hooked, owned("large"))}).Err
	if wantCode(t, err, task.CodeNoRoom); err == nil || !strings.Contains(err.Error(), "DELETE /v2/webhooks") {
		t.Errorf("got %v, want the remedy", err)
	}
	w.submit("below its share", hooked, owned("last"))
	w.submit("without any", hooked, owned("new"))
}

func TestTheLogRefusesAWebhookWithoutEgress(t *testing.T) {
	w := newWorld(t)
	key := aKey("ann", access.Run)
	key.Ceilings.Networks = []string{"none"}
	w.must(state.PutKey{Key: key})
	none := func(t *task.Task) { t.Spec.Network = task.NetworkNone }
	w.submit("plain", owned("ann"), none)
	wantCode(t, w.do(state.Submit{Task: aTask("hooked", hooked, owned("ann"), none)}).Err, task.CodeForbidden)
}

// addDeliveries adds to a sample log: a task with a webhook, a delivery that is removed, and those of a task and a batch.
func addDeliveries(w *world) {
	for _, id := range []task.ID{"removed", "delivering", "hooked"} {
		w.submit(id, hooked, owned("hooks"), keyed(string(id)))
	}
	w.all(state.Stop{Task: "removed", Outcome: task.Cancelled}, state.Stop{Task: "delivering", Outcome: task.Cancelled})
	w.must(state.RemoveDeliveries{IDs: []state.DeliveryID{{Index: w.index, Of: "removed"}}})
	store := hookedBatch("hooked", "hooks")
	w.must(store)
	w.must(state.StopBatch{Batch: store.ID, Outcome: task.Cancelled})
}
