package state_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

// startBuild starts a build whose id is also the name of its image.
func startBuild(w *world, owner, id, recipe string) *state.Build {
	w.all(state.RequestBuild{Owner: owner, ID: id, Names: []string{id}}, state.StartBuild{Owner: owner, ID: id, Recipe: recipe, Runner: id})
	return w.sn().Images().Build(owner, id)
}

func TestOnlyEqualBuildsOfOneOwnerShareTheirImage(t *testing.T) {
	w := imageWorld(t)
	works := []bool{startBuild(w, "ann", "first", "r").Works(), startBuild(w, "ann", "equal", "r").Works(),
		startBuild(w, "ann", "other", "s").Works(), startBuild(w, "bob", "equal", "r").Works()}
	if !slices.Equal(works, []bool{true, false, true, true}) || w.sn().Images().Name("ann", "first") != nil {
		t.Fatalf("the builds work: %v; want all but the second, and no name yet", works)
	}
	w.all(pushOf(w, "ann", app, "a")...)
	w.must(state.EndBuild{Owner: "ann", ID: "first", Digest: "of-a"})
	startBuild(w, "ann", "later", "r")
	w.must(state.LoseBlob{ID: w.sn().Images().Blob("ann", "a").ID})
	startBuild(w, "ann", "damaged", "r")
	restored := w.copy(state.Limits{}).Snapshot().Images()
	for id, want := range map[string]bool{"first": true, "equal": true, "later": true, "other": false, "damaged": false} {
		if b, n := restored.Build("ann", id), restored.Name("ann", id); (b.Status == state.BuildReady) != want || (n != nil) != want {
			t.Errorf("the build %s is %s, and its name is %v", id, b.Status, n)
		}
	}
}

func TestABuildAndItsSandboxEndWithoutReports(t *testing.T) {
	w := imageWorld(t)
	w.submit("box", owned("ann"), func(t *task.Task) { t.Spec.Timeouts.Total, t.Spec.Timeouts.Run = state.BuildLease, time.Hour })
	startBuild(w, "ann", "first", "r")
	startBuild(w, "ann", "equal", "r")
	report, expire := state.ReportBuild{Owner: "ann", ID: "first", Task: "box", Lines: []state.BuildLine{{Text: "once"}}}, state.ExpireBuilds{Owner: "ann"}
	for range 3 {
		w.now = w.now.Add(state.BuildLease / 2)
		w.all(expire, report)
	}
	if b, due := w.sn().Images().Build("ann", "first"), w.task("box").Deadline(); !b.Works() || len(b.Log) != 1 || due.Sub(w.now) != state.BuildLease {
		t.Fatalf("with reports the build is %+v, and its sandbox ends in %s", b, due.Sub(w.now))
	}
	w.now = w.now.Add(state.BuildLease)
	if !startBuild(w, "ann", "again", "r").Works() {
		t.Error("a new build waits for a lost one")
	}
	late := w.all(expire, report)[1].Err
	if b := w.sn().Images().Build("ann", "equal"); !strings.Contains(b.Failure, "was lost") || !w.task("box").Ending() || !errors.Is(late, state.ErrNoBuild) {
		t.Errorf("the build is %+v, its sandbox is %s, and a late report got %v", b, w.task("box").State, late)
	}
	for range 2 {
		w.now = w.now.Add(3 * time.Hour)
		w.must(expire)
	}
	if left := slices.Collect(w.sn().Images().Builds()); len(left) > 0 {
		t.Errorf("%d old builds are kept", len(left))
	}
}

func TestTheBuildsOfOneOwnerLeaveRoomForOthers(t *testing.T) {
	w := imageWorld(t)
	for i := 0; startBuild(w, "ann", fmt.Sprint(i), fmt.Sprint(i)).Works(); i++ {
		if i > 400 {
			t.Fatal("there is no limit")
		}
	}
	if !startBuild(w, "bob", "b", "r").Works() {
		t.Error("another owner cannot build")
	}
	if w.must(state.ExpireBuilds{Owner: "ann"}); !startBuild(w, "ann", "b", "r").Works() {
		t.Error("builds that have ended still take the room")
	}
}

func TestARepeatedUploadExpiresLater(t *testing.T) {
	w := imageWorld(t)
	for range 2 {
		w.all(pushOf(w, "ann", app, "a")[:2]...)
	}
	if got := w.sn().Images().Blob("ann", "a").ChangedAt; !got.Equal(w.now) {
		t.Errorf("got %v, want %v", got, w.now)
	}
}
