package backups

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/state"
	"ecs/internal/backupfile"
	"ecs/internal/objectstore"
	"ecs/internal/task"
	"ecs/internal/version"
	"ecs/proto/api"
)

// plant records a backup of any size, which cannot be restored, and returns its ID.
func (n *node) plant(size int64) string {
	e := backupfile.Entry{ID: newID(), Cluster: "live", Bytes: size}
	n.apply(state.BeginBackup{ID: e.ID, Kind: state.BackupInStore})
	e.Index = n.Snapshot().Index()
	upload := n.cfg.Store.Begin(n.t.Context(), uploader, task.ID(e.ID), backupfile.Stream)
	defer upload.Close()
	sum := sha256.New()
	_, err := io.MultiWriter(upload, sum).Write(make([]byte, size))
	n.must(err)
	n.must(upload.Finish())
	catalog, _ := n.cfg.catalog()
	n.must(catalog.Add(n.t.Context(), e))
	checksum, err := e.Checksum(sum)
	n.must(err)
	n.must(complete(n.t.Context(), n, e, checksum))
	return e.ID
}

func TestEveryVerificationReadsALargeBackup(t *testing.T) {
	n := newNode(t, version.Log)
	id := n.plant(100 << 20)
	for i := range 3 {
		if got := n.Check(t.Context(), true); !got.Verified {
			t.Fatalf("check %d: got %+v", i, got)
		}
	}
	n.flipByte(id)
	if got := n.Check(t.Context(), true); got.Verified || got.Missing != 1 {
		t.Errorf("got %+v for a backup with a wrong byte", got)
	}
}

func TestOnlyTheChecksumOfItsWriterVerifiesABackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, state.LogVersionBackups)
		id := n.backUp()
		n.dir.Change("live/backups/"+id+".json", func(text []byte) []byte {
			return bytes.Replace(text, []byte(`"name":"`), []byte(`"name":"x`), 1)
		})
		n.runFor(time.Minute)
		if got := n.Check(t.Context(), true); got.Verified || len(got.Stored) != 1 {
			t.Errorf("got %+v before the upgrade is finalized", got)
		}
		n.apply(state.UseLogVersion{LogVersion: version.Log})
		if got := n.Check(t.Context(), true); got.Verified {
			t.Errorf("got %+v for a backup from before the upgrade", got)
		}
		n.runFor(time.Minute)
		if got := n.Check(t.Context(), true); !got.Verified || len(got.Stored) != 2 {
			t.Errorf("got %+v, want one more backup, with a checksum", got)
		}
	})
}

func TestABackupThatWasPutBackIsNotMissing(t *testing.T) {
	for name, ask := range map[string]func(*node){
		"doctor": func(n *node) { n.Check(t.Context(), true) },
		"rm --missing": func(n *node) {
			_, err := n.Remove(t.Context(), api.BackupChoice{Missing: true})
			n.must(err)
		},
	} {
		n := newNode(t, version.Log)
		id := n.backUp()
		n.flipByte(id)
		if got := n.Check(t.Context(), true); got.Missing != 1 {
			t.Fatalf("got %+v for a backup with a wrong byte", got)
		}
		n.flipByte(id)
		ask(n)
		if got := n.Status(); got.Missing != 0 || len(got.Stored) != 1 {
			t.Errorf("got %+v after %s, want the backup", got, name)
		}
	}
}

// Only the leader looks for the records again, so a follower would keep the alert on after they were put back.
func TestAFollowerDoesNotKeepReportingLostRecords(t *testing.T) {
	const batch = "b000000000000000001"
	n := newNode(t, version.Log)
	n.submitBatch(batch)
	n.checker.withoutRecords = []task.ID{batch}
	if got := n.Status(); len(got.BatchesWithoutRecords) != 1 {
		t.Errorf("the leader reports %+v", got)
	}
	n.follows = true
	if got := n.Status(); len(got.BatchesWithoutRecords) != 0 {
		t.Errorf("a follower reports %+v", got)
	}
}

// releaseFor releases the results of each new backup, as happens if results keep expiring in a full store.
func (n *node) releaseFor(d time.Duration) {
	ctx, cancel := context.WithCancel(n.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = n.Run(ctx) }) // it ends with ctx
	defer running.Wait()
	defer cancel()
	for range d / time.Second {
		n.apply(state.ForgetBackups{ReleaseResults: true})
		time.Sleep(time.Second)
	}
}

func TestReplacementsDoNotTakeTheLastSpaceOfADirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, version.Log)
		n.backUp()
		n.dir.space = objectstore.Space{Bytes: 1 << 30, FreeBytes: 50 << 20}
		n.must(n.cfg.Monitor.Check(t.Context()))
		n.releaseFor(10 * time.Minute)
		if got := n.Status(); len(got.Stored) != 1 || !got.Stored[0].LacksResults {
			t.Errorf("got %+v, want one backup that lacks results", got)
		}
		n.dir.space.FreeBytes = 500 << 20
		n.must(n.cfg.Monitor.Check(t.Context()))
		n.runFor(10 * time.Second)
		if got := n.Status(); len(got.Stored) != 2 || got.Stored[0].LacksResults {
			t.Errorf("got %+v, want a second backup with all results", got)
		}
	})
}

func TestReleasedResultsDoNotDelayTheReplacementOfALostBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, version.Log)
		var later sync.WaitGroup
		defer later.Wait()
		later.Go(func() {
			time.Sleep(3*time.Minute + time.Second/2)
			n.flipByte(n.newestID())
			n.Check(t.Context(), true)
		})
		n.releaseFor(3*time.Minute + 10*time.Second)
		if got := n.Status(); got.Missing != 1 || got.Problem != "" || len(got.Stored) > 10 {
			t.Errorf("got %+v, want the replacement and few other backups", got)
		}
	})
}

func TestADirectoryWithAmpleSpaceIsNotFull(t *testing.T) {
	for space, want := range map[objectstore.Space]bool{
		{Bytes: 100 << 40, FreeBytes: 5 << 40}:        false,
		{Bytes: 100 << 40, FreeBytes: 5 << 20}:        true,
		{Inodes: 600_000_000, FreeInodes: 50_000_000}: false,
		{Inodes: 600_000_000, FreeInodes: 500}:        true,
	} {
		n := newNode(t, version.Log)
		n.dir.space = space
		n.must(n.cfg.Monitor.Check(t.Context()))
		if got := n.cfg.Monitor.Full(); got != want {
			t.Errorf("%+v: got %v", space, got)
		}
	}
}
