package objects_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"ecs/control/state"
	"ecs/internal/objectstore"
	"ecs/internal/task"
	"ecs/internal/version"
)

func TestACopyOnlyReadsTheObjectsOfItsOriginal(t *testing.T) {
	live := newNode(t, version.Log)
	live.run("old")
	drill := live.copy()
	live.run("newer")
	drill.must(drill.read("old")) // even if it can never write to the store
	drill.run("own")
	drill.must(drill.read("old"), drill.read("own"))
	_, err1 := drill.cleaner.Sweep(t.Context())
	folder, _ := drill.objects.Folder("old")
	_, err2 := folder.Delete(t.Context())
	live.must(err1, err2, live.read("old"), live.read("newer"))
	live.wantIn(live.dir+"/live", "newer old")
	live.wantIn(live.dir+"/drill", "own")
}

func TestNoNodeMakesTheDirectoryOnABareMountPoint(t *testing.T) {
	for name, c := range map[string]struct {
		logVersion uint32
		before     func(*node) *node
	}{
		"a restart before the first result": {version.Log, func(n *node) *node { n.must(n.check()); n.start(); return n }},
		"a follower of a new cluster":       {version.Log, func(n *node) *node { n.follows = true; return n }},
		"a copy":                            {version.Log, func(n *node) *node { n.run("t"); return n.copy() }},
		"an older log, without a restart":   {state.LogVersionCopies - 1, func(n *node) *node { n.must(n.check()); return n }},
		"an older log with results":         {state.LogVersionCopies - 1, func(n *node) *node { n.run("t"); n.start(); return n }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := c.before(newNode(t, c.logVersion))
				n.must(os.Rename(n.dir, n.dir+".away"), os.Mkdir(n.dir, 0o700))
				if err := n.check(); !errors.Is(err, objectstore.ErrNoDirectory) {
					t.Errorf("got %v, want the missing directory", err)
				}
				n.follows = false
				n.must(os.Remove(n.dir), os.Rename(n.dir+".away", n.dir), n.check())
			})
		})
	}
}

func TestTheStoreChangesWhileTheNodeRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, version.Log)
		configure := func(url string) {
			n.objects.Configure(url, 1<<30)
			synctest.Wait()
		}
		configure("")
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { _ = n.monitor.Run(ctx) })
		running.Go(func() { _ = n.cleaner.Lead(ctx) })
		synctest.Wait()

		if configure("ftp://x"); n.monitor.Problem() == nil || !strings.Contains(n.monitor.Problem().Error(), "cannot open") {
			t.Errorf("got the problem %v for a store that cannot be opened", n.monitor.Problem())
		}
		if configure(""); n.monitor.Problem() != nil || n.objects.Enabled() || n.objects.MaxResult() != task.MaxOutput {
			t.Error("something is left of a store that was removed")
		}
		n.must(os.MkdirAll(n.dir+"/live/gone", 0o700), os.WriteFile(n.dir+"/live/gone/o", nil, 0o600))
		configure("file://" + n.dir)
		n.wantIn(n.dir+"/live", "")

		other := t.TempDir()
		configure("file://" + other)
		n.wantIn(other, "live")
		if n.monitor.Problem() != nil || n.objects.URL() != "file://"+other || n.objects.MaxResult() != 1<<30 {
			t.Errorf("got the problem %v, the URL %s and the limit %d", n.monitor.Problem(), n.objects.URL(), n.objects.MaxResult())
		}
	})
}

func TestAChangeMustNotLoseResults(t *testing.T) {
	n, dir := newNode(t, version.Log), t.TempDir()
	other := "file://" + dir
	accepts := func(url string) { t.Helper(); n.must(n.objects.CheckChange(t.Context(), url)) }
	refuses := func(url, remedy string) {
		t.Helper()
		if err := n.objects.CheckChange(t.Context(), url); !errors.Is(err, &task.Error{Code: task.CodeBadRequest}) || !strings.Contains(err.Error(), remedy) {
			t.Errorf("%q: got %v, want a refusal with %q", url, err, remedy)
		}
	}
	refuses("ftp://x", "cannot open")
	refuses(other+"/missing", "Mount or create it")
	accepts("")
	accepts(other)
	n.wantIn(dir, "")

	n.run("lost")
	n.must(os.RemoveAll(n.dir + "/live/lost"))
	n.place("kept")
	refuses(other, "nodes drain")
	accepts(n.objects.URL())
	n.finish("kept")
	refuses("", "tasks rm")
	refuses(other, "copy the directory live")

	n.must(os.CopyFS(dir, os.DirFS(n.dir)))
	accepts(other)
	n.must(os.Truncate(dir+"/live/kept/stdout-a.000000", outputBytes+7)) // the last byte of its second checksum
	refuses(other, "that of kept")

	n.must(os.RemoveAll(n.dir + "/live")) // a missing mount does not mean that the results are lost
	refuses("", "tasks rm")
}
