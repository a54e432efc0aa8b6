package state_test

import (
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
)

// addHoles stores an image that needs its holes. The sandbox "box" is paused with that image, and the tasks "fork" and
// "committed" wait to run it.
func addHoles(w *world) {
	w.runBox("box")
	for _, cmd := range pushOf(w, "boxer", "ecs.internal/app:1", "h") {
		if finish, ok := cmd.(state.FinishBlob); ok {
			finish.Blob.NeedsHoles = len(finish.Blob.Layers) > 0
			if !finish.Blob.NeedsHoles {
				finish.Blob.Holes = 1 << 40
			}
			cmd = finish
		}
		w.must(cmd)
	}
	w.must(state.NoteSaved{AttemptID: w.attemptOf("box"), Digest: "of-h", Cause: task.PauseRequested, Freeze: 1})
	w.finish(w.attemptOf("box"), task.Paused)
	w.submit("fork", func(t *task.Task) {
		t.Owner = "boxer"
		t.Spec = t.Spec.FromSaved("of-h", "linux/amd64")
	})
	w.submit("committed", stale("ecs.internal/app:1"), func(t *task.Task) { t.Owner = "boxer" })
}

func TestTasksWhoseImageNeedsHolesAreMarked(t *testing.T) {
	w := imageWorld(t)
	addHoles(w)
	for _, id := range []task.ID{"box", "fork", "committed"} {
		if !w.task(id).Spec.Stored.NeedsHoles {
			t.Errorf("the task %s may be placed on a node that fills holes", id)
		}
	}

	node := *w.sn().Node("boxes")
	node.Attributes = map[string]string{task.AttributeExec: "true", task.AttributeHoles: "true",
		task.AttributeStoredImages("linux/amd64"): "true"}
	w.must(state.Register{Node: node})
	w.resumeBox()
	w.startBox("box")
	w.saveBox("b", task.PauseRequested)
	if w.task("box").Spec.Stored.NeedsHoles {
		t.Error("the mark has outlived the files with the holes")
	}
}
