package state_test

import (
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

// addIdentities adds a rotation of the signing key, and tasks that meet a ceiling on audiences.
func addIdentities(w *world) {
	key := aKey("attested", access.Run)
	key.Ceilings.Audiences = []string{"vault", "aws"}
	w.must(state.PutKey{Key: key})
	asking := func(id task.ID, identity task.Identity) state.Command {
		t := aTask(id)
		t.Owner, t.Spec.Identities = "attested", []task.Identity{identity}
		return state.Submit{Task: t}
	}
	w.must(asking("attested1", task.Identity{Name: "a", Audience: "vault"}))
	w.must(asking("attested2", task.Identity{Name: "aws", Audience: "sts", HasDefault: true}))
	if out := w.do(asking("attested3", task.Identity{Name: "aws", Audience: "other"})); out.Err == nil {
		w.t.Error("a task with a forbidden audience was accepted")
	}
	// A proposer repeats a command whose outcome it does not know.
	for _, step := range []state.RotateSigningKey{{Begin: "second"}, {Finish: time.Hour}, {Begin: "third"}} {
		w.all(step, step)
	}
	if keys := w.sn().SigningKeys(); keys.Current != "second" || keys.Next != "third" || len(keys.Retired) != 1 {
		w.t.Errorf("got %+v, want each step taken once", keys)
	}
}

func TestIdentitiesInTheLog(t *testing.T) { addIdentities(newWorld(t)) }
