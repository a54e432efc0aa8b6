package dispatch

import (
	"testing"

	"ecs/internal/task"
)

func TestAnAgentCannotNameTheObjectsOfAnotherTask(t *testing.T) {
	r := task.Result{Stdout: task.Stream{Kept: 10, Stored: "../other/stdout-a"}, Stderr: task.Stream{Kept: 10, Stored: "stderr-a"},
		Outputs: &task.Outputs{Bytes: 10, Stored: "other/outputs-a"}}
	checkStored(&r, true)
	if r.Stdout.Stored != "" || r.Outputs.Stored != "" || r.Stderr.Stored != "stderr-a" || r.NotStored == "" {
		t.Errorf("got %+v with %+v, want only the plain name, and a reason for the others", r, r.Outputs)
	}
}

func TestResultsSayNothingOfAStoreThatDoesNotExist(t *testing.T) {
	r := task.Result{Stdout: task.Stream{Kept: 10}}
	if checkStored(&r, false); r.NotStored != "" {
		t.Errorf("got the reason %q, want none", r.NotStored)
	}
}
