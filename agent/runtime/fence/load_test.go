//go:build full

package fence

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"time"

	"ecs/internal/cgroup"
	"ecs/internal/cgroup/cgrouptest"
)

func TestDeadlineKillsOnASaturatedMachine(t *testing.T) {
	for name, script := range map[string]string{
		"program that computes": strings.Repeat("while :; do :; done & ", 4*runtime.NumCPU()) + "wait",
		"fork bomb":             `f() { f & f & while :; do :; done; }; f 2>/dev/null`,
		"stopped program":       "sleep 60 & sleep 60 & kill -STOP $! $$",
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			startSubprocess(t, dir)
			c, _ := connect(t, dir)
			g := cgrouptest.Make(t)
			e := mustAdd(t, c, "x", g, 3*time.Second)
			saturate(t, 2*runtime.NumCPU())
			g.Run(t, script)
			g.Await(t, 2)
			wantKilled(t, g, e)
		})
	}
}

// saturate runs the given number of busy processes until the test ends.
func saturate(t *testing.T, number int) {
	t.Helper()
	g := cgrouptest.Make(t)
	g.Run(t, strings.Repeat("while :; do :; done & ", number)+"wait")
	g.Await(t, number)
	t.Cleanup(func() {
		if err := cgroup.Kill(context.Background(), g.Dir); err != nil {
			t.Error(err)
		}
	})
}
