package simulation_test

import (
	"context"
	"crypto/rand"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ecs/internal/backupfile"
	"ecs/internal/objectstore/storetest"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// revokeAKey returns the index of the revocation.
func (c backedUp) revokeAKey() uint64 {
	key, err := c.admin().MakeKey(c.T.Context(), api.KeyRequest{Name: "leaked", Role: "run"})
	c.must(err)
	_, err = c.admin().RevokeKey(c.T.Context(), key.ID)
	c.must(err)
	return c.Leader().Snapshot().Index()
}

// changeASecret returns the index of the change.
func (c backedUp) changeASecret(owner string) uint64 {
	_, err := c.Client.As(owner).SetSecret(c.T.Context(), "TOKEN", api.SecretRequest{Value: rand.Text()})
	c.must(err)
	return c.Leader().Snapshot().Index()
}

// awaitSaved waits until the store lists a backup that contains an entry of the log.
func (c backedUp) awaitSaved(within time.Duration, index uint64) {
	c.T.Helper()
	began := time.Now()
	c.Until(within, "a backup with the change", func() bool {
		return slices.ContainsFunc(c.listed(), func(e backupfile.Entry) bool { return e.Index >= index })
	})
	c.T.Logf("the change has reached the store after %s", time.Since(began))
}

// holdNextWrite stops the next write of an object with text in its name for some time, and reports whether it has begun.
func (c backedUp) holdNextWrite(text string, d time.Duration) (begun func() bool) {
	var reached atomic.Bool
	c.failFor(text, func(ctx context.Context, operation, name string) error {
		if operation != "create" || reached.Swap(true) {
			return nil
		}
		held, cancel := context.WithTimeout(ctx, d)
		defer cancel()
		<-held.Done()
		return ctx.Err()
	})
	return reached.Load
}

func TestARevocationDuringABackupGetsTheNextOne(t *testing.T) {
	t.Parallel()
	withHourlyBackups(t, simulation.Options{Agents: 1}, func(c backedUp) {
		begun := c.holdNextWrite(".json", 8*time.Second)
		c.changeASecret("ann")
		c.Until(20*time.Second, "a backup for the secret", begun)
		c.awaitSaved(25*time.Second, c.revokeAKey())
		time.Sleep(2 * time.Minute)
		if got := c.listed(); len(got) != 3 {
			c.T.Errorf("got %+v, want the first backup and one for each change", got)
		}
	})
}

func TestARevocationReachesTheStoreAlthoughTheLeaderDies(t *testing.T) {
	t.Parallel()
	withHourlyBackups(t, simulation.Options{Agents: 1}, func(c backedUp) {
		begun := c.holdNextWrite("/backup.", time.Hour)
		began := time.Now()
		index := c.revokeAKey()
		c.Until(20*time.Second, "the leader writes a backup", begun)
		c.Leader().Crash()
		c.awaitSaved(time.Minute-time.Since(began), index)
	})
}

func TestARevocationReachesTheStoreAlthoughTheLeaderLacksTheAuthority(t *testing.T) {
	unable := ""
	o := simulation.Options{Agents: 1, HasAuthority: func(node string) bool { return node != unable }}
	t.Parallel()
	withHourlyBackups(t, o, func(c backedUp) {
		unable = c.Leader().Name()
		for restarts := 0; restarts == 0 || c.Leader().Name() != unable; restarts++ {
			leader := c.Leader()
			leader.Crash()
			leader.Restart()
			c.Ready(time.Minute, 3)
		}
		c.awaitSaved(time.Minute, c.revokeAKey())
		c.awaitSaved(time.Minute, c.changeASecret("ann"))
	})
}

func TestARevocationReachesTheStoreAlthoughTheLeaderCannot(t *testing.T) {
	var unable atomic.Value
	o := simulation.Options{Agents: 1, ReachesStore: func(node string) bool { return node != unable.Load() }}
	t.Parallel()
	withHourlyBackups(t, o, func(c backedUp) {
		unable.Store(c.Leader().Name())
		for range 3 {
			c.awaitSaved(time.Minute, c.revokeAKey())
		}
		if c.Leader().Name() != unable.Load() {
			c.T.Error("the leader has changed")
		}
	})
}

func TestARevocationReachesAStoreSoonAfterItHasFailed(t *testing.T) {
	t.Parallel()
	withHourlyBackups(t, simulation.Options{Controls: 1, Agents: 1}, func(c backedUp) {
		full := func(ctx context.Context, operation, name string) error {
			if operation != "create" {
				return nil
			}
			return storetest.Down(ctx, operation, name)
		}
		for _, outage := range []struct {
			fault storetest.Fault
			lasts time.Duration
		}{{storetest.Down, time.Minute}, {storetest.Hanging, time.Minute}, {full, 10 * time.Minute}} {
			c.store.Fail(outage.fault)
			index := c.revokeAKey()
			time.Sleep(outage.lasts)
			c.store.Fail(nil)
			c.awaitSaved(30*time.Second, index)
		}
	})
}

func TestNoNodeMakesBackupsWithoutEndForAnOwner(t *testing.T) {
	t.Parallel()
	withHourlyBackups(t, simulation.Options{Agents: 1}, func(c backedUp) {
		flood := func(d time.Duration) {
			for range d / (5 * time.Second) {
				c.changeASecret("ann")
				time.Sleep(5 * time.Second)
			}
		}
		flood(11 * time.Minute) // the budget is used up, and has just allowed one more backup
		last := c.listed()[0]
		c.Leader().Kill()
		c.Until(time.Minute, "another leader", func() bool { return c.Leader() != nil })
		flood(2 * time.Minute)
		if got := c.listed()[0]; got.ID != last.ID {
			c.T.Errorf("%s has followed %s", got.ID, last.ID)
		}
		c.awaitSaved(10*time.Second, c.changeASecret("bob"))
	})
}
