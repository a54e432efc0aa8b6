package state_test

import (
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/version"
)

func TestAnExpiredTaskNamesItsDataset(t *testing.T) {
	for _, c := range []struct {
		logVersion    uint32
		dataset, want string
		hasSecondNode bool
	}{
		{version.Log, "slow", "the data set slow was not available on any node", false},
		{version.Log, "removed", "the data set removed was not available on any node", false},
		{version.Log, "slow", "the data set slow was withdrawn on 1 of its 2 nodes", true},
		{version.Log, "ref", "no node had room", false},
		{10, "slow", "no node had room", false},
	} {
		w := newWorld(t)
		w.must(state.UseLogVersion{LogVersion: version.Log})
		w.must(state.Register{Node: equippedNode()})
		if c.hasSecondNode {
			second := aNode("n2")
			second.Attributes = map[string]string{}
			task.Dataset{Name: "slow", Teams: []string{task.AllTeams}}.AddTo(second.Attributes)
			w.must(state.Register{Node: second})
		}
		w.submit("t", owned("team:red"), mounting(c.dataset))
		w.byLogVersion(c.logVersion, state.Expire{Tasks: []task.ID{"t"}})
		if got := w.task("t").Result; got.Outcome != task.QueueExpired || !strings.HasPrefix(got.Reason, c.want) {
			t.Errorf("%+v: got %s: %s", c, got.Outcome, got.Reason)
		}
	}
}
