package dispatch

import (
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// receiving is an agent that sends heartbeats, with its room for the output of others,
// until its session ends.
func (b *bench) receiving(id string, epoch uint64) *fakeAgent {
	b.t.Helper()
	a := b.connect(id, epoch)
	b.done.Go(func() {
		for n := uint64(1); ; n++ {
			beat := &ecsv1.Heartbeat{Number: n, HasSpool: true, SpoolFree: 1 << 30}
			select {
			case a.in <- &ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_Heartbeat{Heartbeat: beat}}:
			case <-a.done:
				return
			}
			select {
			case <-time.After(time.Second):
			case <-a.done:
				return
			}
		}
	})
	synctest.Wait()
	return a
}

// leaving is a draining agent that has the output of some tasks and asks to hand it over.
func (b *bench) leaving(id string, outputs int) (a *fakeAgent, attemptIDs []task.AttemptID) {
	return b.leavingWith(id, make([]string, outputs)...)
}

func (b *bench) holder(attempt task.AttemptID) string {
	t := b.log.store.Snapshot().Task(attempt.Task)
	if t == nil || t.Result == nil {
		return ""
	}
	return string(t.Result.Holder())
}

// proof is what an agent knows if it was ordered to copy the output in these tests.
var proof = wire.TakeProof(&ecsv1.Take{Stdout: &ecsv1.Held{Sha256: make([]byte, 32)}, Stderr: &ecsv1.Held{Sha256: make([]byte, 32)}})

func (a *fakeAgent) answer(attempt task.AttemptID, taken *ecsv1.Taken) {
	taken.Token = wire.FromAttemptID(attempt)
	if taken.Proof == nil {
		taken.Proof = proof
	}
	a.in <- &ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_Taken{Taken: taken}}
	synctest.Wait()
}

func busyNow() *ecsv1.Taken { return &ecsv1.Taken{Problem: "too many others wait", Busy: true} }

func ordersTo(a *fakeAgent) int { return len(got(a, (*ecsv1.ControlMessage).GetTake)) }

func calledOff(a *fakeAgent) int { return len(got(a, (*ecsv1.ControlMessage).GetCallOff)) }

// toldOf returns the last progress that the leaving agent received.
func toldOf(a *fakeAgent) *ecsv1.HandedOn {
	told := got(a, (*ecsv1.ControlMessage).GetHandedOn)
	if len(told) == 0 {
		return nil
	}
	return told[len(told)-1]
}

func (b *bench) wantOver(leaver *fakeAgent, moved, lost uint32) {
	b.t.Helper()
	if now := toldOf(leaver); !now.GetOver() || now.GetMoved() != moved || now.GetLost() != lost {
		b.t.Errorf("got %v, want it finished with %d moved, %d lost", now, moved, lost)
	}
}

func TestABusyReceiverIsAskedAgainAfterABackoff(t *testing.T) {
	leading(t, func(b *bench) {
		only := b.receiving("only", 0)
		leaver, attemptIDs := b.leaving("leaver", 1)
		began := time.Now()
		for asked := 1; time.Since(began) < time.Minute; asked++ {
			for wait := time.Now(); ordersTo(only) < asked; time.Sleep(100 * time.Millisecond) {
				if time.Since(wait) > maxBackoff+time.Second {
					t.Fatalf("got no order %d after %s", asked, time.Since(wait))
				}
			}
			only.answer(attemptIDs[0], busyNow())
		}
		if n := ordersTo(only); n < 5 || n > 9 {
			t.Errorf("got %d orders in a minute, want one after each backoff", n)
		}
		if now := toldOf(leaver); now.GetOver() || now.GetLost() != 0 {
			t.Errorf("got %v, want it in progress", now)
		}
		if n := len(got(leaver, (*ecsv1.ControlMessage).GetHandedOn)); n != 1 {
			t.Errorf("reported %d times that nothing has moved, want once", n)
		}
		for n := ordersTo(only); ordersTo(only) == n; {
			time.Sleep(time.Second)
		}
		only.answer(attemptIDs[0], &ecsv1.Taken{})
		if at := b.holder(attemptIDs[0]); at != "only" {
			t.Errorf("the output is at %s, want it moved", at)
		}
		b.wantOver(leaver, 1, 0)
	})
}

func TestOtherReceiversAreTriedBeforeARetry(t *testing.T) {
	leading(t, func(b *bench) {
		agents := map[string]*fakeAgent{}
		for _, id := range []string{"a", "b", "c"} {
			agents[id] = b.receiving(id, 0)
		}
		leaver, attemptIDs := b.leaving("leaver", 1)
		refused := map[string]bool{}
		for range agents {
			for id, a := range agents {
				if ordersTo(a) == 1 && !refused[id] {
					refused[id] = true
					a.answer(attemptIDs[0], busyNow())
					break
				}
			}
		}
		for id, a := range agents {
			if ordersTo(a) != 1 {
				t.Errorf("%s was asked %d times, want each once", id, ordersTo(a))
			}
		}
		time.Sleep(2 * time.Second)
		for id, a := range agents {
			if ordersTo(a) == 2 {
				a.answer(attemptIDs[0], &ecsv1.Taken{})
				if at := b.holder(attemptIDs[0]); at != id {
					t.Errorf("the output is at %s, want %s", at, id)
				}
			}
		}
		b.wantOver(leaver, 1, 0)
	})
}

func TestAReceiverIsAskedAgainOnItsNextSession(t *testing.T) {
	leading(t, func(b *bench) {
		only := b.receiving("only", 0)
		leaver, attemptIDs := b.leaving("leaver", 1)
		if ordersTo(only) != 1 {
			t.Fatalf("got %d orders, want 1", ordersTo(only))
		}
		only.cut()
		time.Sleep(3 * time.Second) // disconnected, with a valid lease
		if now := toldOf(leaver); now.GetOver() {
			t.Fatalf("got %v although the receiver may return", now)
		}
		only = b.receiving("only", b.epoch("only"))
		time.Sleep(maxBackoff)
		if ordersTo(only) != 1 {
			t.Fatalf("got %d orders on the new session, want 1", ordersTo(only))
		}
		only.answer(attemptIDs[0], &ecsv1.Taken{})
		b.wantOver(leaver, 1, 0)
	})
}

// An agent may answer an order of its previous session on the next one.
func TestAnAnswerIsAcceptedOnAnotherSession(t *testing.T) {
	leading(t, func(b *bench) {
		before := b.receiving("only", 0)
		leaver, attemptIDs := b.leaving("leaver", 1)
		before.cut()
		only := b.receiving("only", b.epoch("only"))
		only.answer(attemptIDs[0], &ecsv1.Taken{})
		b.wantOver(leaver, 1, 0)
		if at := b.holder(attemptIDs[0]); at != "only" || ordersTo(only) != 0 || calledOff(only) != 0 {
			t.Errorf("the output is at %s, %d orders, %d copies dropped; want the answer accepted", at, ordersTo(only), calledOff(only))
		}
	})
}

func TestTheHandoverDoesNotWaitForALostReceiver(t *testing.T) {
	leading(t, func(b *bench) {
		before := b.receiving("only", 0)
		leaver, attemptIDs := b.leaving("leaver", 1)
		before.cut()
		time.Sleep(task.DefaultLease + task.LeaseMargin + 2*time.Second)
		b.wantOver(leaver, 0, 1)
		if at := b.holder(attemptIDs[0]); at != "leaver" {
			t.Errorf("the output is at %s, want it unmoved", at)
		}
	})
}

func TestALateAnswerIsAccepted(t *testing.T) {
	leading(t, func(b *bench) {
		only := b.receiving("only", 0)
		leaver, attemptIDs := b.leaving("leaver", 1)
		time.Sleep(3 * orderWithin)
		if ordersTo(only) != 1 || toldOf(leaver).GetOver() {
			t.Fatalf("got %d orders, %v; want one in progress", ordersTo(only), toldOf(leaver))
		}
		only.answer(attemptIDs[0], &ecsv1.Taken{})
		b.wantOver(leaver, 1, 0)
		if at := b.holder(attemptIDs[0]); at != "only" {
			t.Errorf("the output is at %s, want only", at)
		}
	})
}

func TestALateCopyIsDroppedIfAnotherAgentWasFaster(t *testing.T) {
	leading(t, func(b *bench) {
		agents := map[string]*fakeAgent{}
		for _, id := range []string{"a", "b"} {
			agents[id] = b.receiving(id, 0)
		}
		leaver, attemptIDs := b.leaving("leaver", 1)
		slow, quick := agents["a"], agents["b"]
		if ordersTo(slow) == 0 {
			slow, quick = quick, slow
		}
		time.Sleep(orderWithin + 2*time.Second)
		if ordersTo(quick) != 1 {
			t.Fatalf("got %d orders to the other when the first was overdue, want 1", ordersTo(quick))
		}
		quick.answer(attemptIDs[0], &ecsv1.Taken{})
		b.wantOver(leaver, 1, 0)
		if calledOff(slow) != 1 || calledOff(quick) != 0 {
			t.Fatalf("%d and %d copies dropped, want only the slow agent's", calledOff(slow), calledOff(quick))
		}
		slow.answer(attemptIDs[0], &ecsv1.Taken{}) // sent before it received the order to drop
		if calledOff(slow) != 2 || agents[b.holder(attemptIDs[0])] != quick {
			t.Errorf("%d copies dropped, the output is at %s", calledOff(slow), b.holder(attemptIDs[0]))
		}
		quick.answer(attemptIDs[0], &ecsv1.Taken{}) // a repeated answer
		if calledOff(quick) != 0 {
			t.Error("the recorded copy was dropped")
		}
	})
}

// Copies that were made before the leaving agent's session ended are recorded afterwards.
func TestCopiesAreRecordedAfterTheHandoverWasInterrupted(t *testing.T) {
	leading(t, func(b *bench) {
		only := b.receiving("only", 0)
		leaver, attemptIDs := b.leaving("leaver", 1)
		b.log.mu.Lock()
		b.log.stuck = true
		b.log.mu.Unlock()
		only.answer(attemptIDs[0], &ecsv1.Taken{})
		if at := b.holder(attemptIDs[0]); at != "leaver" {
			t.Fatalf("the output is at %s before the move was committed", at)
		}
		leaver.cut()
		synctest.Wait()
		if at := b.holder(attemptIDs[0]); at != "only" {
			t.Errorf("the output is at %s, want it at its copy", at)
		}
	})
}

// An agent can't become the holder of output that it was not ordered to copy.
func TestOnlyAnOrderedCopyIsAccepted(t *testing.T) {
	leading(t, func(b *bench) {
		thief := b.receiving("thief", 0)
		leaver, attemptIDs := b.leaving("a1", 2)
		for _, attempt := range attemptIDs {
			thief.answer(attempt, &ecsv1.Taken{Proof: []byte("a guess")})
		}
		if at := b.holder(attemptIDs[0]); at != "a1" {
			t.Errorf("the output is at %s, want it unmoved", at)
		}
		leaver.cut()
		thief.answer(attemptIDs[0], &ecsv1.Taken{Proof: []byte("a guess")})
		if at := b.holder(attemptIDs[0]); at != "a1" || calledOff(thief) != 1 {
			t.Errorf("the output is at %s after the session, %d copies dropped", at, calledOff(thief))
		}
	})
}

// The answer to an order of an earlier leader, or of a session that has ended, arrives
// when no handover waits for it.
func TestAnUnexpectedCopyIsRecordedIfItIsNeeded(t *testing.T) {
	leading(t, func(b *bench) {
		only := b.receiving("only", 0)
		leaver, attemptIDs := b.leaving("leaver", 1)
		leaver.cut()
		only.answer(attemptIDs[0], &ecsv1.Taken{})
		if at := b.holder(attemptIDs[0]); at != "only" || calledOff(only) != 0 {
			t.Errorf("the output is at %s, %d copies dropped; want the copy recorded", at, calledOff(only))
		}
		fit := ""
		b.propose(state.SetNode{Node: "only", Unfit: &fit, Epoch: b.epoch("only")})
		other := b.receiving("other", 0)
		other.answer(attemptIDs[0], &ecsv1.Taken{})
		if at := b.holder(attemptIDs[0]); at != "only" || calledOff(other) != 1 {
			t.Errorf("the output is at %s, %d copies dropped; want the second copy dropped", at, calledOff(other))
		}
		other.answer(task.AttemptID{Task: "unknown", Attempt: 1, Epoch: 1}, &ecsv1.Taken{})
		if calledOff(other) != 2 {
			t.Errorf("%d copies dropped, want that of an unknown task dropped too", calledOff(other))
		}
	})
}

func TestOutputThatCannotBeCopiedIsGivenUp(t *testing.T) {
	leading(t, func(b *bench) {
		only := b.receiving("only", 0)
		leaver, attemptIDs := b.leaving("leaver", 2)
		began, failed := time.Now(), 0
		for answered := 0; !toldOf(leaver).GetOver() && time.Since(began) < 10*time.Minute; time.Sleep(100 * time.Millisecond) {
			for _, m := range got(only, (*ecsv1.ControlMessage).GetTake)[answered:] {
				answered++
				if attempt := wire.ToAttemptID(m.GetToken()); attempt == attemptIDs[0] {
					failed++
					only.answer(attempt, &ecsv1.Taken{Problem: "another hash came"})
				} else {
					only.answer(attempt, &ecsv1.Taken{Gone: true, Problem: "not here"})
				}
			}
		}
		b.wantOver(leaver, 0, 2)
		if failed != maxTries {
			t.Errorf("got %d tries, want %d", failed, maxTries)
		}
	})
}

func TestAFullReceiverIsAskedOnlyForOutputThatFits(t *testing.T) {
	for _, tc := range []struct {
		f          spoolFull
		size, free int64
		want       bool
	}{
		{spoolFull{}, 10, 0, false},
		{spoolFull{least: 10, free: 5}, 9, 5, false},
		{spoolFull{least: 10, free: 5}, 10, 5, true},
		{spoolFull{least: 10, free: 5}, 10, 9, true},
		{spoolFull{least: 10, free: 5}, 10, 10, false},
		{spoolFull{least: 10, free: 12}, 10, 12, true}, // its report was outdated
	} {
		if got := tc.f.excludes(tc.size, tc.free); got != tc.want {
			t.Errorf("%+v: %d bytes with %d free: got %t, want %t", tc.f, tc.size, tc.free, got, tc.want)
		}
	}
}

// Two agents leave at the same time, and the only receiver gets many orders.
func TestTwoLeavingAgentsShareOneReceiver(t *testing.T) {
	leading(t, func(b *bench) {
		only := b.receiving("only", 0)
		first, one := b.leaving("first", 5)
		second, two := b.leaving("second", 5)
		for answered := 0; answered < 10; time.Sleep(10 * time.Second) {
			waiting := got(only, (*ecsv1.ControlMessage).GetTake)
			if open := len(waiting) - answered; open < 1 || open > 2*ordersPerAgent {
				t.Fatalf("got %d open orders after %d answers, want at most %d", open, answered, 2*ordersPerAgent)
			}
			only.answer(wire.ToAttemptID(waiting[answered].GetToken()), &ecsv1.Taken{})
			answered++
		}
		b.wantOver(first, 5, 0)
		b.wantOver(second, 5, 0)
		for _, attempt := range append(one, two...) {
			if at := b.holder(attempt); at != "only" {
				t.Errorf("the output of %s is at %s", attempt.Task, at)
			}
		}
		if n := ordersTo(only); n != 10 {
			t.Errorf("got %d orders for 10 outputs, want each ordered once", n)
		}
	})
}
