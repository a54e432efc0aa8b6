package cgroup_test

import (
	"context"
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"ecs/internal/cgroup"
	"ecs/internal/cgroup/cgrouptest"
)

func TestFreezeAndThawWhileProcessesFork(t *testing.T) {
	for name, newGroup := range map[string]func(testing.TB) *cgrouptest.Group{"the machine's": cgrouptest.Make, "v2": cgrouptest.MakeUnified} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			g := newGroup(t)
			g.Run(t, "for n in 1 2 3; do (while :; do /bin/true; done) & done; wait")
			g.Await(t, 4)
			for range 20 {
				if err := cgroup.Thaw(g.Dir); err != nil || cgroup.Frozen(g.Dir) {
					t.Fatalf("it was not thawed: %v", err)
				}
				if err := cgroup.Freeze(ctx, g.Dir); err != nil || !cgroup.Frozen(g.Dir) {
					t.Fatalf("it was not frozen: %v", err)
				}
			}
			if err := cgroup.Kill(ctx, g.Dir); err != nil {
				t.Fatal(err)
			}
			g.Gone(t)
			if err := cgroup.Thaw(g.Dir); err != nil {
				t.Errorf("thaw a cgroup that was removed: %v", err)
			}
		})
	}
}

// Each command of a sandbox begins with an exec in a process that has threads.
func TestFreezeWhileAProcessWithThreadsExecs(t *testing.T) {
	if os.Getenv("ECS_TEST_EXEC_AGAIN") != "" {
		t.Fatal(syscall.Exec(os.Args[0], os.Args, os.Environ()))
	}
	g := cgrouptest.Make(t)
	g.Run(t, "for n in 1 2 3 4; do ECS_TEST_EXEC_AGAIN=1 "+os.Args[0]+" -test.run "+t.Name()+" & done; wait")
	g.Await(t, 5)
	defer killSoon(t, g.Dir)
	for round, began := 0, time.Now(); time.Since(began) < 2*time.Second; round++ {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		err := cgroup.Freeze(ctx, g.Dir)
		cancel()
		if err := errors.Join(err, cgroup.Thaw(g.Dir)); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		time.Sleep(time.Millisecond) // so that the next freeze meets the processes elsewhere
	}
}
