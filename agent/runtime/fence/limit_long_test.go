//go:build full && long

package fence

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ecs/internal/cgroup/cgrouptest"
)

func TestEntriesAreBounded(t *testing.T) {
	dir := t.TempDir()
	startInProcess(t, dir)
	c, _ := connect(t, dir)
	g, short := cgrouptest.Make(t), cgrouptest.Make(t)
	mustAdd(t, c, "short", short, time.Hour)
	for i := range MaxEntries - 1 {
		mustAdd(t, c, fmt.Sprint(i), g, time.Hour)
	}
	one := Entry{ID: "one too many", Cgroup: g.Dir, Deadline: Boottime() + time.Hour}
	if err := c.Add(soon(t), one); err == nil || !strings.Contains(err.Error(), "which is its limit") {
		t.Errorf("got %v, want a refusal", err)
	}
	short.Gone(t)
	if err := c.Add(soon(t), one); err != nil {
		t.Errorf("got %v, want it to replace the entry whose cgroup was removed", err)
	}
	if held, err := c.List(soon(t)); err != nil || len(held) != MaxEntries {
		t.Errorf("got %d entries, %v, want %d", len(held), err, MaxEntries)
	}
}
