package failedstart

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
)

func limitText(limit time.Duration) string {
	switch {
	case limit == QueueTimeout:
		return "its queue timeout"
	case limit == PullTimeout:
		return "its pull timeout"
	case limit < time.Minute:
		return fmt.Sprintf("%g s", limit.Seconds())
	}
	return fmt.Sprintf("%g min", limit.Minutes())
}

func TestTheManualHasTheSameTable(t *testing.T) {
	page, err := os.ReadFile("../../../docs/tasks/placement.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(page), "| Cause | Signs | Attempts | A task waits | A batch item waits |\n")
	table, _, _ := strings.Cut(rest, "\n\n")
	rows := strings.Split(table, "\n")[1:]
	if len(rows) != len(Table) {
		t.Fatalf("the manual has %d causes, want %d", len(rows), len(Table))
	}
	names := [...]string{
		Mistake: "The task's mistake", NodeFault: "This node's fault", Outage: "An outage that all nodes share",
	}
	for cause, r := range Table {
		start := "| " + names[cause] + " | "
		end := fmt.Sprintf(" | %d | %s | %s |", r.Attempts, limitText(r.TaskWaits), limitText(r.ItemWaits))
		if !strings.HasPrefix(rows[cause], start) || !strings.HasSuffix(rows[cause], end) {
			t.Errorf("the manual has\n%s\nwant\n%s...%s", rows[cause], start, end)
		}
	}
	for _, o := range task.Outcomes() {
		listed := strings.Contains(rows[Mistake], "`"+string(o)+"`")
		if isMistake := CauseOf(task.Attempt{Outcome: o}) == Mistake; listed != isMistake {
			t.Errorf("%s: a mistake in the manual: %t, in the code: %t", o, listed, isMistake)
		}
	}
}
