package state_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// Two leaders, or one that has not seen a new ceiling, may decide on too many tasks.
func TestCeilingsHoldWhateverWasDecided(t *testing.T) {
	w := newWorld(t)
	w.register("n1")
	key := aKey("ann", access.Run)
	key.Ceilings = access.Ceilings{Running: 1}
	w.must(state.PutKey{Key: key})
	epoch := w.node("n1").Epoch
	w.must(state.Submit{Task: aTask("t1", owned("ann"))})
	w.must(state.Submit{Task: aTask("t2", owned("ann"))})
	out := w.must(state.Place{Decisions: []state.Decision{{Task: "t1", Attempt: 1, Node: "n1", Epoch: epoch}, {Task: "t2", Attempt: 1, Node: "n1", Epoch: epoch}}})
	if len(out.Placed) != 1 {
		t.Errorf("placed %v", out.Placed)
	}
	if got := w.must(state.Submit{Task: aTask("t3", owned("ann")), Node: "n1", Epoch: epoch}); got.Task.State != task.Pending {
		t.Errorf("a submitted task is %s beyond the ceiling", got.Task.State)
	}
	if got := w.must(state.Submit{Task: aTask("t4", owned("bob")), Node: "n1", Epoch: epoch}); got.Task.State != task.Assigned {
		t.Errorf("the task of another owner is %s", got.Task.State)
	}
	w.must(state.UpdateKey{Key: access.Key{ID: "ann"}, Fields: []string{access.FieldRunning}})
	if out := w.must(state.Place{Decisions: []state.Decision{{Task: "t2", Attempt: 1, Node: "n1", Epoch: epoch}}}); len(out.Placed) != 1 {
		t.Error("a task waits for a ceiling that was lifted")
	}
}

// The proposer of a task may not have seen the newest ceilings. Entries of log version 6 must keep their
// result.
func TestTheLogRefusesAForbiddenTaskSinceLogVersion7(t *testing.T) {
	for logVersion, refused := range map[uint32]bool{6: false, 7: true} {
		w := newWorld(t)
		key := aKey("ann", access.Run)
		key.Ceilings = access.Ceilings{Registries: []string{"a.example"}}
		w.must(state.PutKey{Key: key})
		for i, repository := range []string{"a.example/app", "b.example/app"} {
			asked := aTask(task.ID(repository), owned("ann"))
			asked.Repository = repository
			m := state.ToWire(state.Submit{Task: asked}, w.now)
			state.Stamp(m, logVersion)
			if sent := m.GetSubmit().GetTask().GetRepository(); (sent != "") != refused {
				t.Errorf("log version %d: the log has the repository %q", logVersion, sent)
			}
			entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{m}})
			if err != nil {
				t.Fatal(err)
			}
			out, err := w.store.Apply(w.index+uint64(i)+1, entry)
			if err != nil {
				t.Fatal(err)
			}
			got := w.sn().Task(asked.ID)
			switch forbidden := errors.Is(out[0].Err, &task.Error{Code: task.CodeForbidden}); {
			case forbidden != (refused && i == 1), forbidden != (got == nil):
				t.Errorf("log version %d, %s: got %v and the task %v", logVersion, repository, out[0].Err, got)
			case got != nil && got.Repository != "":
				t.Errorf("log version %d: the accepted task keeps the repository %q", logVersion, got.Repository)
			}
		}
	}
}

func TestATeamSharesItsCeilings(t *testing.T) {
	w := newWorld(t)
	mate := func(id string, c access.Ceilings) access.Key {
		k := aKey(id, access.Run)
		k.Team, k.Ceilings = "crawlers", c
		return k
	}
	w.must(state.PutKey{Key: mate("ann", access.Ceilings{Running: 3})})
	w.must(state.PutKey{Key: mate("ben", access.Ceilings{})})
	if out := w.do(state.PutKey{Key: mate("eve", access.Ceilings{Running: 9})}); out.Err == nil {
		t.Error("a new key has other ceilings than its team")
	}
	w.must(state.UpdateKey{Key: access.Key{ID: "ben", Limits: access.Limits{Rate: 5}, Ceilings: access.Ceilings{Weight: 2}}, Fields: []string{access.FieldRate, access.FieldWeight}})
	for id, rate := range map[string]int{"ann": 7, "ben": 5} {
		if k := w.sn().Key(id); k.Ceilings.Running != 3 || k.Ceilings.Weight != 2 || k.Limits.Rate != rate {
			t.Errorf("%s: got %+v", id, k)
		}
	}
	if c := w.sn().CeilingsOf("team:crawlers"); c == nil || c.Running != 3 || w.sn().CeilingsOf("ann") != nil {
		t.Errorf("got %+v for the team", c)
	}
	var saved bytes.Buffer
	restored := state.NewStore(state.Limits{})
	if err := errors.Join(w.sn().Write(&saved), restored.Restore(&saved)); err != nil {
		t.Fatal(err)
	}
	if c := restored.Snapshot().CeilingsOf("team:crawlers"); c == nil || c.Running != 3 {
		t.Errorf("got %+v after a restart", c)
	}
	if out := w.do(state.UpdateKey{Key: access.Key{ID: "ann"}, Fields: []string{"role"}}); out.Err == nil {
		t.Error("a role was changed")
	}
}

func TestATaskThatExpiresAtACeilingSaysSo(t *testing.T) {
	w := newWorld(t)
	w.register("n1")
	key := aKey("ann", access.Run)
	key.Ceilings = access.Ceilings{Running: 1}
	w.must(state.PutKey{Key: key})
	w.live("t1", "n1")
	w.submit("t2")
	w.must(state.Expire{Tasks: []task.ID{"t2"}})
	if got := w.sn().Task("t2").Result.Reason; !strings.HasPrefix(got, "this key was at its ceiling (max_running)") {
		t.Errorf("got %q", got)
	}
}
