package dataset

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/internal/task"
)

// tree is a directory with numbered entries. Its methods set its time, because the kernel ignores synctest's clock.
type tree struct {
	t    *testing.T
	path string
}

func newTree(t *testing.T, size int, add func(tree, int)) tree {
	d := tree{t, t.TempDir()}
	for i := range size {
		add(d, i)
	}
	return d
}

func (d tree) at(i int) string { return filepath.Join(d.path, fmt.Sprint(i)) }

func (d tree) changed(err error) {
	if err := errors.Join(err, os.Chtimes(d.path, time.Now(), time.Now())); err != nil {
		d.t.Error(err)
	}
}

func (d tree) addFile(i int) { d.changed(os.WriteFile(d.at(i), nil, 0o644)) }
func (d tree) addDir(i int)  { d.changed(os.Mkdir(d.at(i), 0o755)) }
func (d tree) remove(i int)  { d.changed(os.Remove(d.at(i))) }

// repeat calls step at an interval, until that has been done often enough or the test ends.
func repeat(t *testing.T, times int, interval time.Duration, step func(int)) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for i := 0; i < times && t.Context().Err() == nil; i++ {
			step(i)
			time.Sleep(interval)
		}
	})
}

func TestIsDeleted(t *testing.T) {
	const often, seldom = 101 * time.Millisecond, 1001 * time.Millisecond
	rotate := func(d tree, i int) { d.remove(i); d.addDir(-1 - i) }
	replace := func(d tree, _ int) { d.addFile(-1); d.changed(os.Rename(d.at(-1), d.at(0))) }
	refill := func(d tree, i int) {
		if d.remove(i); i == 19 {
			d.addDir(0)
		}
	}
	for name, c := range map[string]struct {
		size, steps int
		add, step   func(tree, int)
		interval    time.Duration
		want        bool
		within      time.Duration
	}{
		"a deletion":              {20, 20, tree.addDir, tree.remove, often, true, 2 * time.Second},
		"a long deletion":         {99, 99, tree.addDir, tree.remove, seldom, true, longestWatch + seldom},
		"a deletion and a refill": {20, 20, tree.addDir, refill, often, true, 2 * stillFor},
		"one removal":             {20, 1, tree.addDir, tree.remove, often, false, stillFor},
		"steady removal of files": {99, 99, tree.addFile, tree.remove, often, false, stillFor},
		"rotation":                {99, 99, tree.addDir, rotate, often, false, 2 * often},
		"replacement by rename":   {1, 99, tree.addFile, replace, often, false, 2 * often},
		"additions":               {1, 99, tree.addDir, func(d tree, i int) { d.addDir(i + 1) }, often, false, 2 * often},
		"rotation of many files":  {maxEntries + 99, 99, tree.addFile, rotate, often, false, stillFor},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newTree(t, c.size, c.add)
				open := func() (*os.File, error) { return os.Open(d.path) }
				time.Sleep(stillFor)
				began := time.Now()
				if IsDeleted(t.Context(), open) || time.Since(began) > 0 {
					t.Fatal("want that a still directory passes at once")
				}
				repeat(t, c.steps, c.interval, func(i int) { c.step(d, i) })
				synctest.Wait()
				if got := IsDeleted(t.Context(), open); got != c.want || time.Since(began) > c.within {
					t.Errorf("got %t after %s, want %t within %s", got, time.Since(began), c.want, c.within)
				}
			})
		})
	}
}

func TestNoContainerGetsAHalfDeletedDirectory(t *testing.T) {
	old, next := newTree(t, 10, tree.addDir), newTree(t, 1, tree.addDir)
	link := filepath.Join(t.TempDir(), "ref")
	if err := errors.Join(os.Symlink(old.path, link), os.Symlink(next.path, link+".new"),
		os.Chtimes(old.path, time.Time{}, time.Unix(1, 0))); err != nil {
		t.Fatal(err)
	}
	m := NewMonitor([]Setting{{"ref", link, []string{task.AllTeams}}}, slog.New(slog.DiscardHandler))
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { m.Run(t.Context(), func() {}) })
	warm, err := m.Prepare(t.Context(), mount("ref"))
	if err != nil {
		t.Fatal(err)
	}
	// The clock is real here. Setting the directory's time in a second step would look like a change that is no deletion.
	check := func(err error) {
		if err != nil {
			t.Error(err)
		}
	}
	check(os.Remove(old.at(9)))
	repeat(t, 9, 50*time.Millisecond, func(i int) {
		if i == 8 {
			check(os.Rename(link+".new", link))
		}
		check(os.Remove(old.at(i)))
	})
	var checking sync.WaitGroup
	defer checking.Wait()
	checking.Go(func() { wantUnavailable(t, warm.Check(t.Context())) })
	if got, err := m.Prepare(t.Context(), mount("ref")); err != nil || got.Binds[0].Source != next.path {
		t.Errorf("got %+v and %v, want the new directory", got.Binds, err)
	}
}
