package place_test

import (
	"slices"
	"testing"

	"ecs/control/place"
	"ecs/internal/access"
	"ecs/internal/task"
)

func TestSandboxesNeedRoomTogetherOnNodesThatRunTheirImages(t *testing.T) {
	w := newWorld(t)
	platform := func(name string) func(*task.Node) {
		return func(n *task.Node) {
			n.Attributes = map[string]string{task.AttributeExec: "true", task.AttributeStoredImages(name): "true"}
		}
	}
	idle := func(s *task.Spec) { s.Idle, s.Exec = true, true }
	w.node("old", "a", capacity(8000, 8<<30), platform("linux/amd64"))
	w.node("small", "b", capacity(1000, 3<<30), platform("linux/amd64"))
	w.node("arm", "a", capacity(8000, 8<<30), platform("linux/arm64"))
	w.put("program", "old", size(100, 3<<30))
	w.put("fits", "old", idle, size(100, 2<<30))
	w.put("only-alone", "old", idle, size(100, 3<<29))
	w.put("bound", "old", idle, size(100, 1<<20), zones("a"))
	if got, want := place.WithoutRoom(w.sn(), "old"), []task.ID{"only-alone", "bound"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestASandboxMovesOnlyToGVisorIfItsOwnerNowNeedsThat(t *testing.T) {
	w := newWorld(t)
	takesCommands := func(n *task.Node) { n.Attributes = map[string]string{task.AttributeExec: "true"} }
	w.node("old", "a", takesCommands)
	w.node("plain", "a", takesCommands)
	w.put("box", "old", func(s *task.Spec) { s.Idle, s.Exec = true, true })
	if got := place.WithoutRoom(w.sn(), "old"); got != nil {
		t.Fatalf("without the quota: got %v, want none", got)
	}
	w.limit(w.sn().Task("box").Owner, access.Ceilings{Isolation: string(task.IsolationGVisor)})
	if got := place.WithoutRoom(w.sn(), "old"); len(got) != 1 {
		t.Errorf("got %v, want the sandbox", got)
	}
}
