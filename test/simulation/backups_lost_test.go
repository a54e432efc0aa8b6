package simulation_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ecs/internal/backupfile"
	"ecs/internal/objectstore/storetest"
	"ecs/proto/api"
	"ecs/test/fake/layers"
	"ecs/test/simulation"
)

// withHourlyBackups is withBackups with the default interval, so that no backup in a short test is simply due.
func withHourlyBackups(t *testing.T, o simulation.Options, f func(backedUp)) {
	withBackups(t, o, func(c backedUp) {
		_, err := c.admin().ChangeSettings(c.T.Context(), map[string]*string{"backup_interval": new("1h")})
		c.must(err)
		f(c)
	})
}

func (c backedUp) admin() *api.Client { return c.Client.As(simulation.Admin) }

// backUp makes a backup, and returns its entry.
func (c backedUp) backUp() backupfile.Entry {
	c.T.Helper()
	_, err := c.admin().BackUp(c.T.Context())
	c.must(err)
	return c.listed()[0]
}

func (c backedUp) checked() *api.Backups {
	c.T.Helper()
	got, err := c.admin().CheckBackups(c.T.Context(), true)
	c.must(err)
	return got
}

func streamOf(e backupfile.Entry) string { return e.Cluster + "/" + e.ID + "/backup.000000" }
func entryOf(e backupfile.Entry) string  { return e.Cluster + "/backups/" + e.ID + ".json" }

func flipByte(data []byte) []byte {
	data[len(data)/2] ^= 1
	return data
}

func stores(b *api.Backups, id string) bool {
	return slices.ContainsFunc(b.Stored, func(stored api.Backup) bool { return stored.ID == id })
}

// damages returns the ways to lose a backup. older has the same size as e.
func (c backedUp) damages() map[string]func(e, older backupfile.Entry) {
	change := func(object func(backupfile.Entry) string, edit func([]byte) []byte) func(e, _ backupfile.Entry) {
		return func(e, _ backupfile.Entry) { c.store.Change(object(e), edit) }
	}
	return map[string]func(e, older backupfile.Entry){
		"no entry":  func(e, _ backupfile.Entry) { c.must(c.store.Delete(c.T.Context(), entryOf(e))) },
		"no folder": func(e, _ backupfile.Entry) { c.must(c.store.Delete(c.T.Context(), streamOf(e))) },
		"cut":       change(streamOf, func(data []byte) []byte { return data[:1000] }),
		"longer":    change(streamOf, func(data []byte) []byte { return append(data, 0) }),
		"flipped":   change(streamOf, flipByte),
		"renamed": change(entryOf, func(text []byte) []byte {
			return bytes.Replace(text, []byte(`"name":"`), []byte(`"name":"x`), 1)
		}),
		"replaced": func(e, older backupfile.Entry) {
			content, err := c.store.Read(c.T.Context(), streamOf(older), 0, 1<<20)
			c.must(err)
			data, err := io.ReadAll(content)
			c.must(err)
			c.store.Change(streamOf(e), func([]byte) []byte { return data })
		},
	}
}

func TestALostBackupIsNoticedAndReplaced(t *testing.T) {
	withHourlyBackups(t, simulation.Options{Agents: 1}, func(c backedUp) {
		lost := 0
		for name, damage := range c.damages() {
			for _, asks := range []bool{true, false} {
				older, e := c.backUp(), c.backUp()
				for older.Bytes != e.Bytes {
					older, e = e, c.backUp()
				}
				damage(e, older)
				lost++
				time.Sleep(time.Millisecond) // so that awaitBackup tells the replacement from e
				if asks {
					if got := c.checked(); stores(got, e.ID) || got.Missing != lost {
						c.T.Errorf("%s: the check finds %+v", name, got)
					}
				}
				c.awaitBackup(25 * time.Second)
				if got := c.status(); stores(got, e.ID) || got.Missing != lost || got.Problem != "" {
					c.T.Errorf("%s: got %+v after the replacement, want %d missing", name, got, lost)
				}
			}
		}

		// The next leader knows the checksum, and keeps the alert.
		e, leader := c.backUp(), c.Leader()
		c.store.Change(streamOf(e), flipByte)
		leader.Crash()
		c.Until(time.Minute, "another leader", func() bool { return c.Leader() != nil })
		c.awaitBackup(time.Minute)
		removed, err := c.admin().RemoveBackups(c.T.Context(), api.BackupChoice{Missing: true})
		c.must(err)
		if got := c.checked(); removed.Missing != lost+1 || got.Missing != 0 || !got.Verified {
			c.T.Errorf("got %+v after the removal of %+v", got, removed)
		}
	})
}

func TestALeaderThatDiesDuringAReplacementDelaysItLittle(t *testing.T) {
	withHourlyBackups(t, simulation.Options{Agents: 1}, func(c backedUp) {
		e, leader := c.backUp(), c.Leader()
		var reached atomic.Bool
		c.failFor("/backup.", func(ctx context.Context, operation, name string) error {
			if operation == "create" && !reached.Swap(true) {
				return storetest.Hanging(ctx, operation, name)
			}
			return nil
		})
		c.store.Change(streamOf(e), flipByte)
		c.Until(time.Minute, "the leader writes a replacement", reached.Load)
		leader.Crash()
		c.Until(time.Minute, "another leader", func() bool { return c.Leader() != nil })
		c.awaitBackup(30 * time.Second)
	})
}

func TestAnUnreadableBackupIsReplaced(t *testing.T) {
	withHourlyBackups(t, simulation.Options{Controls: 1, Agents: 1}, func(c backedUp) {
		e := c.backUp()
		c.failFor(streamOf(e), func(context.Context, string, string) error { return syscall.EIO })
		c.Until(90*time.Second, "a replacement", func() bool {
			got := c.status()
			return got.Missing == 1 && got.Problem == ""
		})
	})
}

func TestAStoreThatIsDownHasLostNoBackup(t *testing.T) {
	withHourlyBackups(t, simulation.Options{Controls: 1, Agents: 1}, func(c backedUp) {
		result := c.run(leaving(20_000, 1))
		e := c.backUp()
		_, err := c.admin().Remove(c.T.Context(), result.ID)
		c.must(err)
		for _, fault := range []storetest.Fault{storetest.Down, storetest.Hanging} {
			c.store.Fail(fault)
			if got := c.checked(); got.Unchecked == "" || got.Verified || got.Missing > 0 {
				c.T.Errorf("got %+v, want it unchecked", got)
			}
			if _, err := c.admin().BackUp(c.T.Context()); err == nil {
				c.T.Error("a backup has succeeded")
			}
			c.Until(time.Minute, "the status has no proof", func() bool { return c.status().Unchecked != "" })
		}
		c.store.Fail(nil)
		time.Sleep(time.Minute)
		got := c.checked()
		if !got.Verified || got.Missing > 0 || got.Stored[0].ID != e.ID || len(c.objectsOf(result.ID)) == 0 {
			c.T.Errorf("got %+v, want the same backup with its results", got)
		}
	})
}

func TestAStoreThatLosesEveryBackupIsNotFlooded(t *testing.T) {
	withHourlyBackups(t, simulation.Options{Controls: 1, Agents: 1}, func(c backedUp) {
		var written atomic.Int64
		c.store.Fail(func(_ context.Context, operation, name string) error {
			if operation == "create" && strings.HasSuffix(name, ".json") {
				written.Add(1)
				folder := strings.TrimSuffix(strings.Replace(name, "/backups/", "/", 1), ".json")
				c.store.Change(folder+"/backup.000000", flipByte)
			}
			return nil
		})
		good := c.listed()[0]
		for range 30 { // more than the cluster keeps
			c.backUp()
		}
		written.Store(0)
		time.Sleep(10 * time.Minute)
		got := c.status()
		if written.Load() > 23 || !strings.Contains(got.Problem, "damaged") || !stores(got, good.ID) {
			c.T.Errorf("got %+v after %d more backups", got, written.Load())
		}
	})
}

func TestDamagedBackupsDoNotDisplaceGoodOnes(t *testing.T) {
	withHourlyBackups(t, simulation.Options{Controls: 1, Agents: 1}, func(c backedUp) {
		good := []backupfile.Entry{c.backUp(), c.backUp()}
		for range 30 {
			e := c.backUp()
			c.store.Change(streamOf(e), flipByte)
		}
		good = append(good, c.backUp())
		time.Sleep(time.Minute)
		for _, e := range good {
			c.wantWhole(e)
		}
	})
}

func TestDeletingResultsFreesABucketThatRefusesWrites(t *testing.T) {
	// A bucket near its quota still accepts the small test objects.
	for _, refused := range []string{"/", "/blob."} {
		withHourlyBackups(t, simulation.Options{Agents: 1}, func(c backedUp) {
			brief := leaving(20_000, 1)
			brief.Retention = api.Duration(time.Minute)
			deleted, expires, stays := c.run(leaving(20_000, 1)), c.run(brief), c.run(leaving(20_000, 1))
			e := c.backUp()
			full := func(_ context.Context, operation, name string) error {
				if operation == "create" && strings.Contains(name, refused) {
					return syscall.EDQUOT
				}
				return nil
			}
			c.store.Fail(full)
			_, _, err := layers.Push(c.T.Context(), c.admin(), "app", layers.File("code", "1"))
			if err == nil || !strings.Contains(err.Error(), "store is full") {
				c.T.Fatalf("got %v for a push to the full store", err)
			}
			_, err = c.admin().Remove(c.T.Context(), deleted.ID)
			c.must(err)
			c.Until(25*time.Second, "the deleted result goes", func() bool { return len(c.objectsOf(deleted.ID)) == 0 })
			c.Until(2*time.Minute, "the expired result goes", func() bool { return len(c.objectsOf(expires.ID)) == 0 })
			if got := c.checked(); !got.Stored[0].LacksResults && got.Stored[0].ID == e.ID {
				c.T.Errorf("got %+v for a backup whose results were released", got)
			}
			saved := c.wantWhole(e)
			c.store.Fail(nil)
			c.Until(20*time.Second, "a new backup", func() bool { return c.status().Stored[0].ID != e.ID })

			c.comeBack(saved)
			c.wantStdout(stays, 20_000)
			_, err = c.admin().Output(c.T.Context(), deleted.ID, api.Stdout, api.OutputOptions{Offset: 10_000})
			if !errors.Is(err, &api.Problem{Code: api.CodeOutputLost}) {
				c.T.Errorf("got %v for a result that was deleted after the restored backup", err)
			}

			unknown := c.plant("unknown", "1")
			c.store.Fail(full)
			_, err = c.admin().Sweep(c.T.Context())
			if err != nil || slices.Contains(c.store.Names(), unknown) {
				c.T.Errorf("the sweep of the full store has left an unknown object: %v", err)
			}
		})
	}
}
