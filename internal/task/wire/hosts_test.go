package wire

import (
	"fmt"
	"slices"
	"testing"

	"ecs/internal/task"
)

func TestOnlyTheLastWellFormedRefusedHostsAreKept(t *testing.T) {
	var reported []task.RefusedHost
	for i := range 100 {
		reported = append(reported, task.RefusedHost{Host: fmt.Sprintf("h%d.example:22", i), Reason: "a_newer_reason"})
	}
	bad := []task.RefusedHost{{Host: "*", Reason: task.HostNotListed}, {Host: "a'b.example", Reason: task.HostNotListed}, {Host: "a.example", Reason: "\x1b[2J"}}
	want := slices.Clone(reported[100-task.MaxRefusedHosts+len(bad):])
	reported = append(reported, bad...)
	if got := ToReportedHosts(FromRefusedHosts(reported)); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
