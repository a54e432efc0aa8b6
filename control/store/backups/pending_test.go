package backups

import (
	"crypto/rand"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/objectstore"
	"ecs/internal/version"
)

// whileRunning calls f while a node that has made its first backup makes further ones.
func whileRunning(t *testing.T, f func(n *node)) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, version.Log)
		n.apply(state.ChangeSettings{Set: map[string]string{"backup_key": n.cfg.Policy().Key}})
		n.backUp()
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { _ = n.Run(t.Context()) })
		// Goroutines that wake at the same instant run in any order, so the test acts between the node's checks.
		time.Sleep(time.Second / 2)
		f(n)
	})
}

func newSecret(owner string) state.Command {
	return state.SetSecret{Secret: state.Secret{Owner: owner, Name: "token", Sealed: []byte(rand.Text())}}
}

func newRevocation() state.Command {
	return state.RevokeCertificate{Certificate: access.Revoked{Serial: rand.Text()}}
}

// savedWithin applies a command, and reports whether a complete backup contains it in time.
func (n *node) savedWithin(limit time.Duration, cmd state.Command) bool {
	n.apply(cmd)
	index := n.Snapshot().Index()
	for range limit / time.Second {
		time.Sleep(time.Second)
		if last, _ := lastComplete(n.Snapshot().Backups()); last.To >= index {
			return true
		}
	}
	return false
}

// flood applies a command every second, and returns how many backups were begun meanwhile.
func (n *node) flood(d time.Duration, next func() state.Command) int {
	before := len(n.Snapshot().Backups().All)
	for range d / time.Second {
		n.apply(next())
		time.Sleep(time.Second)
	}
	return len(n.Snapshot().Backups().All) - before
}

func TestAnOwnersFloodDelaysOnlyItsOwnSecrets(t *testing.T) {
	whileRunning(t, func(n *node) {
		n.apply(state.PutKey{Key: access.Key{ID: "ann", Role: access.Run, Hash: "1"}})
		for i := range 20 {
			if !n.savedWithin(leastGap+lookEvery, newSecret("ann")) {
				n.t.Fatalf("secret %d has no backup", i)
			}
		}
		anns := func() state.Command { return newSecret("ann") }
		n.flood(5*time.Minute, anns)
		if got := n.flood(time.Hour, anns); got != 6 {
			n.t.Errorf("an hour of changes has started %d backups, want 6", got)
		}
		rotation := state.RotateKey{ID: "ann", Hash: "2", By: "ann", Proof: access.ProofOf("1")}
		for _, cmd := range []state.Command{newSecret("bob"), rotation, newRevocation()} {
			if !n.savedWithin(leastGap+lookEvery, cmd) {
				n.t.Errorf("%T has no backup", cmd)
			}
		}
		if !n.savedWithin(extraEvery, anns()) {
			n.t.Error("the last change of the flood has no backup")
		}
		time.Sleep(10 * time.Hour)
		n.pending.mu.Lock()
		defer n.pending.mu.Unlock()
		if len(n.pending.budgets) > 0 || len(n.pending.granted) > 0 {
			n.t.Errorf("%v and %v are left", n.pending.budgets, n.pending.granted)
		}
	})
}

func TestExtraBackupsKeepAGapAndLeaveTheOlderOnes(t *testing.T) {
	whileRunning(t, func(n *node) {
		time.Sleep(5*time.Hour + 30*time.Minute)
		hourly := n.Snapshot().Backups().All
		if got, want := n.flood(15*time.Minute, newRevocation), int(15*time.Minute/leastGap); got < want-1 || got > want {
			n.t.Errorf("the changes have started %d backups, want %d", got, want)
		}
		old := n.cfg.expired(n.Snapshot().Backups())
		if len(hourly) != 6 || len(old) == 0 || !old[0].At.After(hourly[5].At) {
			n.t.Errorf("%+v are removed, want only extra backups and none of %+v", old, hourly)
		}
	})
}

func TestOnlyAdminsTakeTheLastSpaceOfADirectory(t *testing.T) {
	whileRunning(t, func(n *node) {
		n.dir.space = objectstore.Space{Bytes: 1 << 30, FreeBytes: 50 << 20}
		n.must(n.cfg.Monitor.Check(n.t.Context()))
		if n.savedWithin(10*time.Minute, newSecret("ann")) {
			n.t.Error("a secret has started a backup")
		}
		if !n.savedWithin(time.Minute, newRevocation()) {
			n.t.Error("a revocation has no backup")
		}
	})
}

func TestAPendingChangeEndsThePaceOfABackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, version.Log)
		n.apply(state.ChangeSettings{Set: map[string]string{"backup_key": n.cfg.Policy().Key}})
		for i := range 5 {
			large := state.Secret{Owner: fmt.Sprint(i), Name: "large", Sealed: make([]byte, 2<<20)}
			n.apply(state.SetSecret{Secret: large})
		}
		timeBackup := func() time.Duration {
			began := time.Now()
			n.backUp()
			return time.Since(began)
		}
		usual := timeBackup()
		var admin sync.WaitGroup
		admin.Go(func() {
			time.Sleep(usual / 4)
			n.apply(newRevocation())
		})
		running := timeBackup()
		admin.Wait()
		next := timeBackup()
		if last := timeBackup(); usual == 0 || running > usual/2 || next > 0 || last < usual {
			t.Errorf("backups took %s without a change, %s during one, then %s and %s", usual, running, next, last)
		}
	})
}

func TestARestoredClusterOfAnOlderLogVersionMakesItsOwnBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, state.LogVersionKeyLifetimes-1)
		n.backUp()
		restored := n.Recovered(1000, "recovery").Index()
		n.runFor(10 * time.Minute)
		own := where(n.Snapshot().Backups().All, func(b state.Backup) bool { return b.To >= restored })
		if len(own) != 1 {
			t.Errorf("got the backups %+v, want one", own)
		}
	})
}
