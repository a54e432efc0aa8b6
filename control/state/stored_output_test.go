package state_test

import (
	"slices"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

// finishOnAgent finishes a task whose stderr is in the object store, and whose stdout and files are not.
func finishOnAgent(w *world, id task.ID) {
	w.must(state.Finish{AttemptID: w.live(id, "store"), Result: task.Result{Outcome: task.Exited, HasExit: true, Node: "store", OutputAddr: "store:7450",
		NotStored: "not yet", Stdout: task.Stream{Bytes: 9000, Kept: 9000}, Stderr: task.Stream{Bytes: 9000, Kept: 9000, Stored: "stderr-a"},
		Outputs: &task.Outputs{Bytes: 1024}}})
}

// addStoredResults stores one result whole and one in part, and the files of a task.
func addStoredResults(w *world) {
	w.register("store")
	finishOnAgent(w, "whole")
	finishOnAgent(w, "part")
	w.must(state.NoteStoredOutput{Task: "whole", Names: map[string]string{"stdout": "stdout-b", "stderr": "stderr-b", "outputs": "outputs-b"}})
	w.must(state.NoteStoredOutput{Task: "part", Names: map[string]string{"outputs": "outputs-c"}})
	w.live("sent", "store", awaiting)
	w.must(noteFiles("sent", "files-a"))
}

func TestCopiedResultsNoLongerNeedTheirAgent(t *testing.T) {
	w := newWorld(t)
	addStoredResults(w)
	if r := w.task("whole").Result; r.Stdout.Stored != "stdout-b" || r.Stderr.Stored != "stderr-a" || r.Outputs.Stored != "outputs-b" || r.NotStored != "" {
		t.Errorf("got %+v, want the new names only for what was on the agent", r)
	}
	if r := w.task("part").Result; r.Stdout.Stored != "" || r.Outputs.Stored != "outputs-c" || r.NotStored == "" {
		t.Errorf("got %+v, want the files stored and the output lost", r)
	}
	if spooled := slices.Collect(w.sn().Spooled()); len(spooled) > 0 {
		t.Errorf("got %s on agents, want none", taskIDs(spooled))
	}
	for _, id := range []task.ID{"whole", "part", "sent", "unknown"} {
		if !w.must(state.NoteStoredOutput{Task: id, Names: map[string]string{"stdout": "stdout-late"}}).Existed {
			t.Errorf("a late copy has changed the task %s", id)
		}
	}
}

func TestOnlyTasksThatMayHaveObjectsCountAsForgotten(t *testing.T) {
	w := newWorld(t)
	addStoredResults(w)
	w.finish(w.live("plain", "store"), task.Exited)
	w.must(state.Forget{Tasks: []task.ID{"plain", "whole"}})
	if got := w.sn().Forgotten(); !slices.Equal(got, []task.ID{"whole"}) {
		t.Errorf("got %q, want only the task with stored output", got)
	}
}
