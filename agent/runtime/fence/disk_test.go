package fence

import (
	"os"
	"testing"
	"time"

	"ecs/internal/cgroup/cgrouptest"
)

func TestAFenceIsUnhealthyOnlyWhileItCannotWrite(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startInProcess(t, dir)
	c, _ := connect(t, dir)
	await(t, "the fence", func() bool { return c.Healthy() == nil })
	g, state := cgrouptest.Make(t), config(dir).StateDir
	if err := os.Rename(state, state+".away"); err != nil {
		t.Fatal(err)
	}
	if c.Add(soon(t), Entry{ID: "lost", Cgroup: g.Dir, Deadline: Boottime() + time.Hour}) == nil {
		t.Fatal("the fence has confirmed an entry that it could not write")
	}
	await(t, "trouble", func() bool { return c.Healthy() != nil })
	if err := os.Rename(state+".away", state); err != nil {
		t.Fatal(err)
	}
	mustAdd(t, c, "kept", g, time.Hour)
	await(t, "health", func() bool { return c.Healthy() == nil })
}
