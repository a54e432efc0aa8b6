package state_test

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

func headerOf(t *testing.T, sn *state.Snapshot) *ecsv1.SnapshotHeader {
	t.Helper()
	var first ecsv1.SnapshotRecord
	if err := protodelim.UnmarshalFrom(bytes.NewReader(written(t, sn)), &first); err != nil {
		t.Fatal(err)
	}
	return first.GetHeader()
}

// Release 1.0.0 reads only format 1 and ignores unknown data. So that format is used
// only while the state contains nothing newer.
func TestTheSnapshotFormatDependsOnTheLogVersion(t *testing.T) {
	w := busy(t)
	if h := headerOf(t, w.sn()); h.GetFormat() != 1 || h.GetRules() != 0 || w.sn().LogVersion() != version.FirstReleasedLog {
		t.Errorf("before the switch: got format %d, log version %d in it and %d in use, want 1, 0 and %d",
			h.GetFormat(), h.GetRules(), w.sn().LogVersion(), version.FirstReleasedLog)
	}
	w.must(state.UseLogVersion{LogVersion: version.Log, Version: "v3"})
	if h := headerOf(t, w.sn()); h.GetFormat() != 2 || h.GetRules() != version.Log {
		t.Errorf("after the switch: got format %d and log version %d, want 2 and %d", h.GetFormat(), h.GetRules(), version.Log)
	}
	other := state.NewStore(state.Limits{})
	if err := other.Restore(bytes.NewReader(written(t, w.sn()))); err != nil {
		t.Fatal(err)
	}
	same(t, other.Snapshot(), w.sn())
	if got := other.Snapshot(); got.LogVersion() != version.Log || got.LogVersionRelease() != "v3" {
		t.Errorf("restored: got log version %d of %q, want %d of v3", got.LogVersion(), got.LogVersionRelease(), version.Log)
	}
	if out := w.must(state.UseLogVersion{LogVersion: version.FirstReleasedLog}); !out.Existed || w.sn().LogVersion() != version.Log {
		t.Errorf("after a switch to an older log version: got log version %d, want %d", w.sn().LogVersion(), version.Log)
	}
}

func TestASnapshotOfALaterLogVersionIsRefusedWithAnInstruction(t *testing.T) {
	w := newWorld(t)
	b := snapshotOf(t, &ecsv1.SnapshotHeader{Format: 2, Index: 7, Rules: version.Log + 1, RulesVersion: "v9"}, nil, nil)
	err := w.store.Restore(bytes.NewReader(b))
	if err == nil || !strings.Contains(err.Error(), "install v9 or a later version") {
		t.Errorf("got %v, want it refused, with version v9 in the message", err)
	}
}

// TestStampKeepsToTheLogVersionInUse: a follower of release 1.0.0 must be able to read all
// commands except the switch itself.
func TestStampKeepsToTheLogVersionInUse(t *testing.T) {
	for name, c := range map[string]struct {
		cmd  state.Command
		want uint32
	}{
		"a command":  {state.Found{Cluster: "one"}, 2},
		"the switch": {state.UseLogVersion{LogVersion: 3}, 3},
	} {
		m := state.ToWire(c.cmd, time.Now())
		state.Stamp(m, 2)
		if m.GetRules() != c.want {
			t.Errorf("%s: got log version %d, want %d", name, m.GetRules(), c.want)
		}
	}
}

// TestOlderLogVersionsGetSmallerResults: a result holds only what the log version in use has.
func TestOlderLogVersionsGetSmallerResults(t *testing.T) {
	outputs := task.Outputs{Truncated: true, Missing: []int{0}}
	more := outputs
	more.LeftOut, more.LeftOutCount = []task.LeftOut{{Path: "/core", Bytes: 9}}, 3
	for logVersion, want := range map[uint32]task.Outputs{4: outputs, 5: more} {
		given := more
		m := state.ToWire(state.Finish{Result: task.Result{Outputs: &given}}, time.Now())
		state.Stamp(m, logVersion)
		if got := *wire.ToResult(m.GetFinish().GetResult()).Outputs; !reflect.DeepEqual(got, want) {
			t.Errorf("by log version %d: got %+v, want %+v", logVersion, got, want)
		}
	}
}

func TestAStoppedTaskKeepsTheGivenReason(t *testing.T) {
	for logVersion, want := range map[uint32]string{2: "stopped on request", 3: "cancelled by an operator"} {
		w := newWorld(t)
		w.register("n1")
		tok := w.live("t1", "n1")
		w.byLogVersion(logVersion, state.Stop{Task: "t1", Outcome: task.Cancelled, Reason: "cancelled by an operator"})
		w.byLogVersion(logVersion, state.Finish{AttemptID: tok, Result: task.Result{Outcome: task.Cancelled, Reason: "stopped on request"}})
		if got := w.task("t1").Result; got.Outcome != task.Cancelled || got.Reason != want {
			t.Errorf("by log version %d: got %s, %q, want cancelled, %q", logVersion, got.Outcome, got.Reason, want)
		}
	}
}

// TestAStopCanOnlyShortenTheGracePeriod: a later request shortens the time that a program still has.
func TestAStopCanOnlyShortenTheGracePeriod(t *testing.T) {
	for logVersion, want := range map[uint32][]time.Duration{
		4: {0, 0, 0, 0},
		5: {time.Minute, time.Minute, 5 * time.Second, task.NoGrace},
	} {
		w := newWorld(t)
		w.register("n1")
		w.live("t1", "n1")
		for i, grace := range []time.Duration{time.Minute, 0, 5 * time.Second, task.NoGrace} {
			w.byLogVersion(logVersion, state.Stop{Task: "t1", Outcome: task.Cancelled, Grace: grace})
			if got := w.task("t1").StopGrace; got != want[i] {
				t.Errorf("by log version %d, request %d: got %s, want %s", logVersion, i+1, got, want[i])
			}
		}
	}
}

// TestATokenForSeveralNodes: the token admits the given number of nodes, each as often as
// it repeats its request, and none once it is withdrawn. In older log versions it is valid for
// one node.
func TestATokenForSeveralNodes(t *testing.T) {
	spend := func(node byte) state.SpendToken {
		return state.SpendToken{Hash: [32]byte{1}, Role: "agent", Node: string('a' + rune(node)), Request: [32]byte{node}}
	}
	token := access.Token{Hash: [32]byte{1}, Role: "agent", ExpiresAt: busyEnd, Uses: 2}
	w := newWorld(t)
	w.must(state.PutToken{Token: token, TTL: time.Hour})
	if got, want := w.sn().Token([32]byte{1}).ExpiresAt, w.now.Add(time.Hour); !got.Equal(want) {
		t.Errorf("got %s as its expiry, want %s, an hour by the leader's clock", got, want)
	}
	w.must(spend(1))
	w.must(spend(1)) // a retry, because the answer was lost
	w.must(spend(2))
	w.must(spend(1))
	wantCode(t, w.do(spend(3)).Err, task.CodeToken)
	other := state.NewStore(state.Limits{})
	if err := other.Restore(bytes.NewReader(written(t, w.sn()))); err != nil {
		t.Fatal(err)
	}
	same(t, other.Snapshot(), w.sn())

	w = newWorld(t)
	w.must(state.PutToken{Token: token})
	w.must(spend(1))
	w.must(state.WithdrawToken(w.sn().Token([32]byte{1}), "k1"))
	wantCode(t, w.do(spend(2)).Err, task.CodeToken)
	wantCode(t, w.do(spend(1)).Err, task.CodeToken)
	if !w.sn().Token([32]byte{1}).Withdrawn() {
		t.Error("it is not withdrawn")
	}

	w = newWorld(t)
	w.byLogVersion(2, state.PutToken{Token: token})
	w.must(spend(1))
	wantCode(t, w.do(spend(2)).Err, task.CodeToken)
}
