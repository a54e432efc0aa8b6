// Package cgrouptest makes cgroups with real processes for tests that kill.
package cgrouptest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/internal/cgroup"
)

// Pids is the limit of processes in a cgroup of Make.
const Pids = 200

// parent contains the cgroups of v2, because the fence does not kill cgroups at the top
// level.
const parent = "ecs-test"

// Group is one cgroup.
type Group struct {
	Dir  string   // the directory that package cgroup uses
	dirs []string // its directories in all hierarchies
}

// Make makes an empty cgroup like an engine, under v1 or v2 depending on the machine. At
// the end of the test it is removed with its processes. Without root the test is skipped.
func Make(t testing.TB) *Group {
	t.Helper()
	if _, err := os.Stat(filepath.Join(cgroup.Root, "cgroup.controllers")); err == nil {
		return makeIn(t, filepath.Join(cgroup.Root, parent))
	}
	return makeIn(t, filepath.Join(cgroup.Root, "pids"), filepath.Join(cgroup.Root, "freezer"), filepath.Join(cgroup.Root, "cpu"))
}

// MakeUnified makes a cgroup of v2, also on a machine that has v1 too. Without v2 the
// test is skipped.
func MakeUnified(t testing.TB) *Group {
	t.Helper()
	for _, top := range []string{cgroup.Root, filepath.Join(cgroup.Root, "unified")} {
		if _, err := os.Stat(filepath.Join(top, "cgroup.controllers")); err != nil {
			continue
		}
		tops := []string{filepath.Join(top, parent)}
		// If there is v1 too, only v1 can limit the number of processes. Without a limit,
		// a fork bomb would block the machine.
		if v1 := filepath.Join(cgroup.Root, "pids"); exists(v1) {
			tops = append(tops, v1)
		}
		return makeIn(t, tops...)
	}
	t.Skip("this machine has no cgroup v2")
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// enablePidsLimit lets the cgroups below a directory of v2 limit their processes.
func enablePidsLimit(dir string) {
	for _, above := range []string{filepath.Dir(dir), dir} {
		_ = os.WriteFile(filepath.Join(above, "cgroup.subtree_control"), []byte("+pids"), 0) // if this fails, v1 has the limit
	}
}

// made counts the cgroups of this process.
var made atomic.Int64

func makeIn(t testing.TB, tops ...string) *Group {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("cgroups need root")
	}
	g := new(Group)
	name := fmt.Sprintf("ecs-test-%d-%d", os.Getpid(), made.Add(1))
	t.Cleanup(func() { g.remove(t) })
	for _, top := range tops {
		dir := filepath.Join(top, name)
		err := os.MkdirAll(dir, 0o755)
		if errors.Is(err, fs.ErrNotExist) { // another test has just removed the common parent
			err = os.MkdirAll(dir, 0o755)
		}
		if err != nil {
			t.Fatal(err)
		}
		if filepath.Base(top) == parent {
			enablePidsLimit(top)
		}
		g.dirs = append(g.dirs, dir)
	}
	g.Dir = g.dirs[0]
	if err := g.Set("pids.max", fmt.Sprint(Pids)); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		t.Fatal(err)
	}
	return g
}

// Set writes a file of the cgroup, in the hierarchy that has it.
func (g *Group) Set(name, value string) error {
	err := fs.ErrNotExist
	for _, dir := range g.dirs {
		if _, stat := os.Stat(filepath.Join(dir, name)); stat == nil {
			err = os.WriteFile(filepath.Join(dir, name), []byte(value), 0)
		}
	}
	return err
}

// Run runs a shell script in the cgroup.
func (g *Group) Run(t testing.TB, script string) *exec.Cmd {
	t.Helper()
	enter := "for d; do echo 0 >$d/cgroup.procs || exit 99; done; " + script
	cmd := exec.Command("sh", append([]string{"-c", enter, "sh"}, g.dirs...)...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = cmd.Wait() // it is killed by the test
	}()
	t.Cleanup(func() {
		if err := cgroup.Kill(context.Background(), g.Dir); err != nil {
			t.Error(err)
		}
		<-ended
	})
	return cmd
}

// Await waits until the cgroup has at least n processes.
func (g *Group) Await(t testing.TB, n int) {
	t.Helper()
	g.Until(t, 10*time.Second, fmt.Sprintf("%d processes", n), func(pids []int) bool { return len(pids) >= n })
}

// Until waits until cond holds for the cgroup's processes, and returns the time it took.
func (g *Group) Until(t testing.TB, within time.Duration, want string, cond func(pids []int) bool) time.Duration {
	t.Helper()
	for began := time.Now(); ; time.Sleep(2 * time.Millisecond) {
		pids, err := cgroup.Pids(g.Dir)
		if err != nil {
			t.Fatal(err)
		}
		if cond(pids) {
			return time.Since(began)
		}
		if time.Since(began) > within {
			t.Fatalf("got %d processes after %s, want %s", len(pids), within, want)
		}
	}
}

// Gone removes the cgroup itself, as an engine does after a container.
func (g *Group) Gone(t testing.TB) { g.remove(t) }

func (g *Group) remove(t testing.TB) {
	for _, dir := range g.dirs {
		if !strings.HasPrefix(filepath.Base(dir), "ecs-test-") {
			t.Fatalf("%s does not belong to a test", dir)
		}
		var all []string
		_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				all = append(all, path)
			}
			return nil
		})
		slices.Reverse(all)
		for _, one := range all {
			removeOne(t, one)
		}
		if top := filepath.Dir(dir); filepath.Base(top) == parent {
			_ = os.Remove(top) // succeeds for the last test
		}
	}
}

func removeOne(t testing.TB, dir string) {
	for began := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		err := os.Remove(dir)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			return
		}
		if time.Since(began) > 5*time.Second {
			t.Error(err)
			return
		}
	}
}
