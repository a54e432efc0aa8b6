package simulation_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/control/store/objects"
	"ecs/internal/backupfile"
	"ecs/internal/objectstore"
	"ecs/internal/objectstore/storetest"
	"ecs/proto/api"
	"ecs/test/fake/layers"
	"ecs/test/simulation"
)

// backedUp is a cluster that backs itself up every minute.
type backedUp struct {
	stored
	private string
}

func withBackups(t *testing.T, o simulation.Options, f func(backedUp)) {
	if o.HasAuthority == nil {
		o.HasAuthority = func(string) bool { return true }
	}
	withStore(t, o, func(c stored) {
		b := enableBackups(c)
		b.awaitBackup(time.Minute)
		f(b)
	})
}

func enableBackups(c stored) backedUp {
	public, private, err := backupfile.NewKey()
	c.must(err)
	_, err = c.Client.As(simulation.Admin).ChangeSettings(c.T.Context(), map[string]*string{"backup_key": &public, "backup_interval": new("1m")})
	c.must(err)
	return backedUp{c, private}
}

func (c backedUp) status() *api.Backups {
	c.T.Helper()
	info, err := c.Client.As(simulation.Admin).Cluster(c.T.Context())
	c.must(err)
	return info.Backups
}

// awaitBackup waits for a backup that the cluster begins by itself after this call.
func (c backedUp) awaitBackup(within time.Duration) {
	c.T.Helper()
	began := time.Now()
	c.Until(within, "a new backup", func() bool {
		all := c.status().Stored
		return len(all) > 0 && !all[0].Time.Before(began)
	})
}

func (c backedUp) listed() []backupfile.Entry {
	c.T.Helper()
	all, err := backupfile.Find(c.T.Context(), c.store)
	c.must(err)
	return all
}

// wantWhole reads a backup and all its layers.
func (c backedUp) wantWhole(e backupfile.Entry) simulation.Backup {
	c.T.Helper()
	b, err := c.ReadBackup(e, c.private)
	c.must(err)
	c.wantLayersOf(b)
	return b
}

func (c stored) wantLayersOf(b simulation.Backup) {
	c.T.Helper()
	for blob := range b.State().Images().Blobs() {
		r := objectstore.Folder{Store: c.store, Path: b.State().Cluster() + "/" + blob.ID}.Reader(c.T.Context(), objects.BlobStream, blob.Bytes, 0, blob.Bytes)
		if _, err := io.Copy(io.Discard, r); errors.Join(err, r.Close()) != nil {
			c.T.Fatalf("the backup at index %d has lost the blob %+v: %v", b.State().Index(), blob, err)
		}
	}
}

func (c stored) countObjects(part string) int {
	return len(slices.DeleteFunc(c.store.Names(), func(name string) bool { return !strings.Contains(name, part) }))
}

// comeBack replaces all control nodes with one that is restored from a backup.
func (c stored) comeBack(b simulation.Backup) {
	c.T.Helper()
	for _, n := range c.Controls {
		if n.Up() {
			n.Crash()
		}
	}
	restored := c.Restore(b)
	c.Replace(restored)
	restored.Start()
	for _, a := range c.Agents {
		c.Until(2*time.Minute, "the agent follows", func() bool { return restored.Snapshot().RegisteredSinceRecovery(a.ID()) })
	}
}

func TestABackupToAFileKeepsItsLayers(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		c.push("app", 1, layers.File("code", "1"))
		var file bytes.Buffer
		c.must(c.Client.As(simulation.Admin).Save(c.T.Context(), &file))
		for i := range 5 {
			c.push("app", 1, layers.File("code", fmt.Sprint(2+i)))
		}
		c.plant("unknown", "1")
		c.restartControl()
		c.awaitObjects(4, time.Minute, "only the saved and the present image stay, also after a sweep")
		backup, err := simulation.ReadSnapshot(file.Bytes())
		c.must(err)
		c.comeBack(backup)
		c.push("app", 0, layers.File("code", "1"))
	})
}

func TestTheLastBackupHasItsResults(t *testing.T) {
	withBackups(t, simulation.Options{Controls: 1, Agents: 1}, func(c backedUp) {
		result := c.run(leaving(20_000, 1))
		c.awaitBackup(2 * time.Minute)
		remove := func() {
			_, err := c.Client.As(simulation.Admin).Remove(c.T.Context(), result.ID)
			c.must(err)
		}
		remove()
		time.Sleep(20 * time.Second)
		c.comeBack(c.wantWhole(c.listed()[0]))
		c.wantStdout(result, 20_000)
		remove()
		c.awaitBackup(2 * time.Minute)
		if time.Sleep(10 * time.Second); len(c.objectsOf(result.ID)) == 0 {
			c.T.Fatal("the result is gone, although a newer backup of the lost cluster may need it")
		}
		_, err := c.Client.As(simulation.Admin).Sweep(c.T.Context())
		c.must(err)
		c.Until(time.Minute, "the result goes after a sweep", func() bool { return len(c.objectsOf(result.ID)) == 0 })
	})
}

func TestAFailingStoreCostsNoBackup(t *testing.T) {
	withBackups(t, simulation.Options{Controls: 1, Agents: 1}, func(c backedUp) {
		c.push("app", 1, layers.File("code", "1"))
		c.awaitBackup(2 * time.Minute)
		c.push("app", 1, layers.File("code", "2"))
		before := c.listed()
		for _, fail := range []func(){func() { c.store.Fail(storetest.Hanging) }, func() { c.failFor(".json", storetest.Down) }, func() { c.store.Fail(storetest.Down) }} {
			fail()
			time.Sleep(6 * time.Minute)
		}
		if got := c.status(); !strings.Contains(got.Problem, "could not write the backup") || len(got.Stored) != len(before) {
			c.T.Errorf("got %+v, want the problem and %d backups", got, len(before))
		}
		c.store.Fail(nil)
		c.awaitBackup(10 * time.Minute)
		for _, e := range before {
			c.wantWhole(e)
		}
		c.Until(70*time.Minute, "the failed backups leave nothing", func() bool {
			return c.status().Problem == "" && c.countObjects("/backup.") == len(c.listed())
		})
	})
}

func TestALeaderThatDiesDuringABackupCostsNoBackup(t *testing.T) {
	withBackups(t, simulation.Options{Agents: 1}, func(c backedUp) {
		for i, object := range []string{"/backup.", ".json"} {
			c.push("app", 1, layers.File("code", fmt.Sprint(i)))
			var reached atomic.Bool
			c.failFor(object, func(ctx context.Context, operation, name string) error {
				if operation == "create" && !reached.Swap(true) {
					return storetest.Hanging(ctx, operation, name)
				}
				return nil
			})
			c.Until(2*time.Minute, "the leader writes "+object, reached.Load)
			before, leader := c.listed(), c.Leader()
			leader.Crash()
			c.awaitBackup(5 * time.Minute)
			leader.Restart()
			for _, e := range append(before, c.listed()...) {
				c.wantWhole(e)
			}
		}
	})
}

func TestAFollowerMakesTheBackupThatTheLeaderCannot(t *testing.T) {
	able := ""
	withStore(t, simulation.Options{Agents: 1, HasAuthority: func(node string) bool { return node == able }}, func(s stored) {
		c := enableBackups(s)
		c.Until(time.Minute, "the cause is shown", func() bool { return strings.Contains(c.status().Problem, "ca_key") })
		follower := others(c.Cluster, c.Leader())[0]
		able = follower.Name()
		follower.Crash()
		follower.Restart()
		c.awaitBackup(11 * time.Minute)
	})
}

func TestBackupsThatAreMissingForAWhileStayWhole(t *testing.T) {
	withBackups(t, simulation.Options{Controls: 1, Agents: 1}, func(c backedUp) {
		c.push("app", 1, layers.File("code", "1"))
		c.awaitBackup(2 * time.Minute)
		c.push("app", 1, layers.File("code", "2"))
		before := c.listed()
		c.failFor(".json", func(context.Context, string, string) error { return objectstore.ErrNotFound })
		c.restartControl()
		c.Until(time.Minute, "the status shows them as missing", func() bool { got := c.status(); return got.Missing == len(before) && len(got.Stored) == 0 })
		c.store.Fail(nil)
		c.Until(11*time.Minute, "they are found again", func() bool { return c.status().Missing == 0 })
		for _, e := range before {
			c.wantWhole(e)
		}
	})
}
