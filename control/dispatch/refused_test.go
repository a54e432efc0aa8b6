package dispatch

import (
	"fmt"
	"slices"
	"testing"

	"ecs/internal/task"
)

func TestOnlyTheLastWellFormedRefusedHostsAreKept(t *testing.T) {
	var r task.Result
	for i := range 100 {
		r.RefusedHosts = append(r.RefusedHosts, task.RefusedHost{Host: fmt.Sprintf("h%d.example:22", i), Reason: "a_newer_reason"})
	}
	bad := []task.RefusedHost{{Host: "*", Reason: task.HostNotListed}, {Host: "a'b.example", Reason: task.HostNotListed}, {Host: "a.example", Reason: "\x1b[2J"}}
	want := slices.Clone(r.RefusedHosts[100-task.MaxRefusedHosts+len(bad):])
	r.RefusedHosts = append(r.RefusedHosts, bad...)
	if checkRefusedHosts(&r); !slices.Equal(r.RefusedHosts, want) {
		t.Errorf("got %v, want %v", r.RefusedHosts, want)
	}
}
