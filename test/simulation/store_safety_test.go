package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/internal/objectstore/connect"
	"ecs/internal/wait"
	"ecs/proto/api"
	"ecs/test/simulation"
)

func (c stored) must(errs ...error) {
	c.T.Helper()
	if err := errors.Join(errs...); err != nil {
		c.T.Fatal(err)
	}
}

// plant creates an object in the folder of a task that the cluster does not know, and returns its name.
func (c stored) plant(id, object string) string {
	name := c.Leader().Snapshot().Cluster() + "/" + id + "/" + object
	c.must(c.store.Create(c.T.Context(), name, nil))
	return name
}

func (c stored) restartControl() {
	c.Controls[0].Crash()
	c.Controls[0].Restart()
	c.Ready(time.Minute, 1)
}

func TestRestoredClusterKeepsUnknownObjectsUntilASweep(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		stays := c.run(leaving(20_000, 1))
		for range 2 { // the permission is for one recovery
			brief := leaving(20_000, 1)
			brief.Retention = api.Duration(time.Minute)
			expires := c.run(brief)
			c.plant("newer", "stdout-a.000000")
			c.Recover(c.Leader())
			c.Ready(time.Minute, 1)
			c.Until(2*time.Minute, "the objects of a known task go with its record", func() bool { return len(c.objectsOf(expires.ID)) == 0 })
			if len(c.objectsOf("newer")) == 0 {
				c.T.Fatal("the objects of a task that is newer than the backup were deleted")
			}
			ctx, client := c.T.Context(), c.Client.As(simulation.Admin)
			status, err1 := client.ObjectStore(ctx)
			found, err2 := client.PreviewSweep(ctx)
			if c.must(err1, err2); !status.AwaitsSweep || *found != (api.Sweep{Folders: 1, Awaited: true}) {
				c.T.Errorf("got %+v and %+v, want one folder that waits", status, found)
			}
			deleted, err := client.Sweep(ctx)
			if c.must(err); *deleted != (api.Sweep{Folders: 1}) || len(c.objectsOf("newer")) > 0 {
				c.T.Errorf("got %+v and the objects %q, want that folder deleted", deleted, c.store.Names())
			}
			c.plant("missed", "stdout-a.000000")
			c.restartControl()
			c.Until(time.Minute, "a leader sweeps by itself again", func() bool { return len(c.objectsOf("missed")) == 0 })
		}
		c.wantStdout(stays, 20_000)
	})
}

func TestSweepGoesOnAfterAnObjectThatCannotBeDeleted(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		locked := c.plant("a", "1")
		c.plant("a", "2")
		for i := range 40 {
			c.plant(fmt.Sprint("b", i), "1")
		}
		c.store.Fail(func(ctx context.Context, operation, name string) error {
			switch {
			case name == locked:
				return fs.ErrPermission
			case operation == "delete":
				return wait.Sleep(ctx, time.Millisecond)
			}
			return nil
		})
		c.restartControl()
		c.Until(time.Minute, "only that object is left", func() bool { return slices.Equal(c.store.Names(), []string{locked}) })
		if _, err := c.Client.As(simulation.Admin).Sweep(c.T.Context()); !errors.Is(err, &api.Problem{Code: api.CodeStoreFails}) {
			c.T.Errorf("an operator's sweep: got %v, want the store's error", err)
		}
		c.store.Fail(nil)
		c.Until(time.Minute, "it is tried again", func() bool { return len(c.store.Names()) == 0 })
	})
}

func TestStoreWithoutItsMountFails(t *testing.T) {
	dir := t.TempDir() + "/results"
	store, err := connect.Open("file://"+dir, "")
	if err := errors.Join(err, os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1, Store: store}, func(cluster *simulation.Cluster) {
		c, t := stored{Cluster: cluster}, cluster.T
		fails := func() bool { return strings.Contains(fmt.Sprint(c.Leader().Warnings()), "object store") }
		unmount := func() {
			c.must(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700))
			c.Until(time.Minute, "the leader warns", fails)
		}
		wantStatus := func(id string, want int) {
			t.Helper()
			if status, body, _ := c.Client.Read(c.Leader(), id, "output", ""); status != want {
				t.Errorf("got %d and %.200q, want %d", status, body, want)
			}
		}
		old := c.run(leaving(20_000, 1))
		unmount()
		c.Kill(c.Agents[0])
		c.Agents[0].Revive()
		c.restartControl()
		c.Until(time.Minute, "a leader that starts without the mount warns", fails)
		wantStatus(old.ID, http.StatusServiceUnavailable)
		recent := c.run(leaving(20_000, 1))
		if !isNotStored(recent) {
			t.Error("a result is called stored")
		}

		c.must(os.Remove(dir), os.Rename(dir+".away", dir)) // Remove fails if a node has written to the mount point
		c.Until(time.Minute, "all is well", func() bool { return !fails() && isStored(c.get(recent.ID)) })
		c.wantStdout(old, 20_000)
		c.wantStdout(recent, 20_000)

		unmount() // for good
		status, err := c.Client.As(simulation.Admin).ObjectStore(t.Context())
		name := c.Leader().Snapshot().Cluster()
		if err != nil || !strings.Contains(status.Problem, "create the directory "+name) {
			t.Fatalf("got %+v and %v, want the remedy", status, err)
		}
		c.must(os.Mkdir(dir+"/"+name, 0o700))
		c.Until(time.Minute, "the remedy works", func() bool { return !fails() })
		wantStatus(old.ID, http.StatusGone)
	})
}
