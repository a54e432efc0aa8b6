package scheduler

import (
	"context"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// record is a store to which commands are applied with a given leader's clock.
type record struct {
	*testing.T
	store *state.Store
	index uint64
}

func (r *record) apply(now time.Time, c state.Command) state.Outcome {
	r.Helper()
	entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(c, now)}})
	if err != nil {
		r.Fatal(err)
	}
	r.index++
	out, err := r.store.Apply(r.index, entry)
	if err != nil || out[0].Err != nil {
		r.Fatalf("%T: %v, %v", c, err, out)
	}
	return out[0]
}

// backOff makes the task t1, whose program has failed at a time and is to be run again after a pause.
func (r *record) backOff(at time.Time, pause time.Duration) {
	r.Helper()
	n := r.apply(at, state.Register{Node: task.Node{ID: "n1", Name: "n1", Zone: "a", Capacity: task.Capacity{MilliCPU: 4000, Memory: 4 << 30}}}).Node
	spec := task.Spec{Image: "busybox:1", ProgramRetries: 3, RetryBackoff: pause}.WithDefaults(task.V2, false)
	r.apply(at, state.Submit{Task: &task.Task{ID: "t1", Owner: "ann", Spec: spec}, Node: "n1", Epoch: n.Epoch})
	r.apply(at, state.Finish{AttemptID: task.AttemptID{Task: "t1", Attempt: 1, Epoch: n.Epoch}, Node: "n1",
		Result: task.Result{Outcome: task.Exited, ExitCode: 3, HasExit: true}})
}

func (r *record) Snapshot() *state.Snapshot { return r.store.Snapshot() }

func (r *record) Propose(_ context.Context, c state.Command, _ string) (state.Outcome, error) {
	return r.apply(time.Now(), c), nil
}

// The leader's clock was hours ahead when a backoff began, and has been set right since.
func TestABackoffEndsAfterTheLeadersClockWasSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pause = 30 * time.Second // it may be half as long again
		r := &record{T: t, store: state.NewStore(state.Limits{})}
		ctx, stop := context.WithCancel(t.Context())
		var reaper sync.WaitGroup
		defer reaper.Wait()
		defer stop()
		reaper.Go(func() {
			s := &Scheduler{state: r, failures: place.NewFailures()}
			_ = s.Reap(ctx, state.UsualRecords)
		})
		synctest.Wait()
		r.backOff(time.Now().Add(3*time.Hour), pause)

		time.Sleep(pause - time.Second)
		if !r.store.Snapshot().Task("t1").BackingOff {
			t.Error("the backoff has ended early")
		}
		time.Sleep(pause/2 + maxReapInterval + 2*time.Second)
		if r.store.Snapshot().Task("t1").BackingOff {
			t.Error("the backoff has not ended")
		}
	})
}

// A leader whose clock is an hour ahead has set a task's backoff of four seconds. By the
// clock of the next leader, its end is an hour away.
func TestABackoffIsNotLongerUnderALeaderWithAnotherClock(t *testing.T) {
	r := &record{T: t, store: state.NewStore(state.Limits{})}
	now := time.Now()
	r.backOff(now.Add(time.Hour), 4*time.Second)
	sn := r.store.Snapshot()
	pauses := backingOff(sn, now, nil)
	if len(pauses) != 1 || pauses[0].over.Before(now.Add(4*time.Second)) || pauses[0].over.After(now.Add(6*time.Second)) {
		t.Fatalf("got %+v, want one backoff of 4 to 6 s", pauses)
	}
	if over, rest := elapsed(sn, pauses, now.Add(3*time.Second)); len(over) != 0 || len(rest) != 1 {
		t.Errorf("got %v and %v before its end", over, rest)
	}
	over, rest := elapsed(sn, pauses, now.Add(6*time.Second))
	if want := []state.Waited{{Task: "t1", Attempt: 1}}; !reflect.DeepEqual(over, want) || len(rest) != 0 {
		t.Fatalf("got %v and %v after its end, want %v", over, rest, want)
	}
	if out := r.apply(now.Add(6*time.Second), state.Resume{Waited: over}); len(out.Ended) != 1 {
		t.Errorf("got %v, want the task back in the queue", out.Ended)
	}
	if over, rest := elapsed(r.store.Snapshot(), pauses, now.Add(7*time.Second)); len(over) != 0 || len(rest) != 0 {
		t.Errorf("got %v and %v after the task was resumed, want nothing", over, rest)
	}
}
