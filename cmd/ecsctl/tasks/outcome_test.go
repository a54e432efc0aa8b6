package tasks

import (
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
)

func TestFailedTasksHaveTheirReason(t *testing.T) {
	zero, three := 0, 3
	fine := api.Task{Outcome: api.OutcomeExited, ExitCode: &zero}
	bad := api.Task{ID: "01a", Outcome: api.OutcomeExited, ExitCode: &three, Spec: api.Spec{Labels: map[string]string{api.NameLabel: "import"}}}
	killed := api.Task{ID: "01b", Outcome: api.OutcomeOOMKilled, Reason: "it needed more memory"}
	if !succeeded(fine) || succeeded(bad) || succeeded(killed) {
		t.Error("only exit code 0 is a success")
	}
	i := invoke(nil)
	if err := failureTable([]api.Task{bad, killed}, time.Now()).Print(i.Stdout); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"import", "ecsctl logs 01a", "it needed more memory"} {
		if !strings.Contains(i.Out.String(), want) {
			t.Errorf("got %s, want %q", i.Out, want)
		}
	}
	if head := taskTable([]api.Task{fine}, time.Now()).Header; strings.Contains(strings.Join(head, " "), "NAME") {
		t.Errorf("got the columns %v for tasks without names", head)
	}
	if head := taskTable([]api.Task{fine, bad}, time.Now()).Header; head[1] != "NAME" {
		t.Errorf("got the columns %v, want the names", head)
	}
}
