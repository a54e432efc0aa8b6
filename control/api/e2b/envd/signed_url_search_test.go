package envd

import (
	"fmt"
	"iter"
	"slices"
	"testing"

	"ecs/internal/task"
)

func TestLoginsCountAgainstTheBudgetOfTheirTeam(t *testing.T) {
	expiries := func(string) iter.Seq[int64] { return slices.Values([]int64{0, 1, 2, 3, 4}) }
	for count, want := range map[int]int{10: 50, maxTeamPairs / 4: maxTeamPairs, maxTeamPairs: maxTeamPairs} {
		var sandboxes []*task.Task
		for i := range count {
			sandboxes = append(sandboxes, &task.Task{ID: task.ID(fmt.Sprint(i)), Seq: uint64(i), SubmittedBy: "login"})
		}
		got := slices.Collect(teamSigners([]string{"mate"}, sandboxes, expiries))
		if len(got) != want || got[0].sandbox != fmt.Sprint(count-1) {
			t.Errorf("%d sandboxes: got %d candidates from %v, want %d from the newest", count, len(got), got[0], want)
		}
	}
}
