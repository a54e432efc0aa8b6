package dispatch

import (
	"slices"
	"testing"

	"ecs/internal/task"
)

func TestATasksOwnVariablesWin(t *testing.T) {
	got := withVariables([]string{"A=own", "CC=own"}, &task.Secrets{Env: []string{"B=own"}}, []string{"A=1", "B=2", "C=3"})
	if want := []string{"A=own", "CC=own", "C=3"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
