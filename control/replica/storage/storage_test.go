package storage

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"ecs/test/chaos/damage"
	"ecs/test/harness/scale"
)

var damages = flag.Int("damages", scale.Of(150, 300), "how many seeded damages TestDamageIsNoticedOrLosesNothing tries")

// opened opens the directory at path, and closes it again after f.
func opened(t testing.TB, path string, f func(*Stores) error) error {
	t.Helper()
	d, _ := locked(t, path)
	defer d.Unlock()
	s, err := d.Open()
	if err != nil {
		return err
	}
	must(t, errors.Join(f(s), s.Close()))
	return nil
}

func whole(s *Stores) error { return wholeHistory(s, lastEntry) }

func wantDamage(t *testing.T, err error, path, problem string) {
	t.Helper()
	if got, ok := errors.AsType[*Damage](err); !ok || got.Path != path || !strings.Contains(got.Problem, problem) {
		t.Errorf("got %v, want that %s is damaged: %s", err, path, problem)
	}
}

func TestDamageNamesTheFileAndDeletesNothing(t *testing.T) {
	original := fixture(t)
	last := func(paths []string) string { return paths[len(paths)-1] }
	cut := func(path string, size int64) string { must(t, os.Truncate(path, size)); return path }
	remove := func(path string) string { must(t, os.RemoveAll(path)); return path }
	for name, c := range map[string]struct {
		damage  func(dir string) (file string)
		problem string
	}{
		"a changed command":        {func(dir string) string { return replaceText(t, dir, "wal/*.wal", "PAY-1060", "PAY-9060") }, "entry 60 can't be read"},
		"a changed last command":   {func(dir string) string { return replaceText(t, dir, "wal/*.wal", "PAY-1100", "PAY-9100") }, "it had entries up to 100"},
		"a cut newest segment":     {func(dir string) string { return cut(last(files(t, dir, "wal/*.wal")), 40) }, "it had entries up to 100"},
		"a cut older segment":      {func(dir string) string { return cut(files(t, dir, "wal/*.wal")[3], 100) }, "can't be read"},
		"a deleted newest segment": {func(dir string) string { return remove(last(files(t, dir, "wal/*.wal"))) }, "missing"},
		"a deleted older segment":  {func(dir string) string { return remove(files(t, dir, "wal/*.wal")[3]) }, "missing"},
		"a deleted database":       {func(dir string) string { return remove(filepath.Join(dir, "wal/wal-meta.db")) }, "missing"},
		"a cut database":           {func(dir string) string { return cut(filepath.Join(dir, "wal/wal-meta.db"), 5000) }, ""},
		"a forgotten term":         {func(dir string) string { return replaceText(t, dir, "wal/*.db", "CurrentTerm\x07", "CurrentTerm\x06") }, "the term 6"},
		"a lost first index":       {func(dir string) string { return replaceText(t, dir, "wal/*.db", "MinIndex", "MinIndax") }, "malformed"},
		"a lost last index":        {func(dir string) string { return replaceText(t, dir, "wal/*.db", "MaxIndex", "MaxIndax") }, "malformed"},
		"another cluster":          {func(dir string) string { return replaceText(t, dir, "wal/*.db", "\x03one", "\x03two") }, "checksum"},
		"a changed state":          {func(dir string) string { return replaceText(t, dir, "snapshots/*/state.bin", "at 50", "at 51") }, "CRC"},
		"a changed member":         {func(dir string) string { return replaceText(t, dir, "snapshots/7-50-*/meta.json", `"c2"`, `"c3"`) }, "checksum"},
		"a deleted snapshot":       {func(dir string) string { return filepath.Dir(remove(files(t, dir, "snapshots/7-50-*")[0])) }, "no snapshot has"},
		"a cut length":             {func(dir string) string { return cut(filepath.Join(dir, lengthFile), 10) }, "checksum"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := copyOf(t, original)
			file := c.damage(dir)
			before := append(files(t, dir, "wal/*"), files(t, dir, "snapshots/*/*")...)
			wantDamage(t, opened(t, dir, whole), file, c.problem)
			if _, ok := errors.AsType[*Damage](opened(t, dir, whole)); !ok {
				t.Error("the second start did not notice the damage")
			}
			for _, path := range before {
				if _, err := os.Stat(path); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// After a snapshot the log begins in the middle of a file, so a cut can leave only deleted entries.
func TestACutBeforeTheFirstEntryNamesTheCutFile(t *testing.T) {
	original := t.TempDir()
	must(t, opened(t, original, func(s *Stores) error {
		for index := range uint64(8) {
			must(t, s.Log.StoreLog(entry(index+1)))
		}
		snapshot(t, s.Snapshots, 6)
		return s.Log.DeleteRange(1, 5)
	}))
	for size := int64(0); size < 500; size += 70 {
		dir := copyOf(t, original)
		file := files(t, dir, "wal/*.wal")[0]
		must(t, os.Truncate(file, size))
		wantDamage(t, opened(t, dir, whole), file, "it had entries up to 8")
	}
	database := replaceText(t, original, "wal/*.db", `"MinIndex":6`, `"MinIndex":9`)
	wantDamage(t, opened(t, original, whole), database, "malformed")
}

func TestDamageThatLosesNothingIsDeleted(t *testing.T) {
	dir := fixture(t)
	replaceText(t, dir, "wal/*.wal", "PAY-1040", "PAY-9040")
	older := replaceText(t, dir, "snapshots/*/state.bin", "at 20", "at 21")
	must(t, opened(t, dir, func(s *Stores) error {
		if first, _ := s.Log.FirstIndex(); first != 41 {
			t.Errorf("the log begins with entry %d, want 41", first)
		}
		return whole(s)
	}))
	if _, err := os.Stat(older); err == nil {
		t.Errorf("%s is still there", older)
	}
}

func TestADeletedEntryIsMissingAndNotDamaged(t *testing.T) {
	dir := fixture(t)
	must(t, opened(t, dir, func(s *Stores) error {
		snapshot(t, s.Snapshots, lastEntry+1)
		return errors.Join(s.Log.StoreLog(entry(lastEntry+1)), s.Log.StoreLog(entry(lastEntry+2)))
	}))
	replaceText(t, dir, "wal/*.wal", "PAY-1101", "PAY-9101")
	must(t, opened(t, dir, func(s *Stores) error {
		if err := s.Log.GetLog(lastEntry+1, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("got %v for an entry that was deleted at the start", err)
		}
		return nil
	}))
}

func TestDamageIsNoticedOrLosesNothing(t *testing.T) {
	original, noticed := fixture(t), 0
	ways := []damage.Way{damage.Change, damage.Change, damage.Change, changeAnyByte, changeAnyByte, damage.Cut, damage.Delete}
	for seed := range uint64(*damages) {
		dir, rng := copyOf(t, original), rand.New(rand.NewPCG(seed, 0))
		name, done, err := damage.One(rng, ways[rng.IntN(len(ways))], dir, "wal/*.wal", "wal/*.wal", "wal/*.db", "wal/*.db", "snapshots/*/*", lengthFile)
		must(t, err)
		err = opened(t, dir, func(s *Stores) error {
			// The stores must also work on.
			err := errors.Join(whole(s), s.Log.StoreLog(entry(lastEntry+1)), s.Log.DeleteRange(1, newerAt), wholeHistory(s, lastEntry+1))
			if err != nil {
				err = fmt.Errorf("seed %d, %s %s: %w", seed, name, done, err)
			}
			return err
		})
		if _, ok := errors.AsType[*Damage](err); ok {
			noticed++
		} else if err != nil {
			t.Fatalf("seed %d, %s %s: got %v, want damage", seed, name, done, err)
		}
		must(t, os.RemoveAll(dir))
	}
	if t.Logf("%d of %d damages were noticed, and the others lost nothing", noticed, *damages); noticed < *damages/4 {
		t.Error("most damages missed, so the test proves little")
	}
}

// raft-wal would take the log for a new one, and fail to create its first segment again.
func TestALostListOfSegmentsIsDamage(t *testing.T) {
	dir := t.TempDir()
	must(t, opened(t, dir, func(s *Stores) error { return s.Log.StoreLog(entry(1)) }))
	file := replaceText(t, dir, "wal/*.db", `m{"NextSegmentID"`, `x{"NextSegmentID"`)
	wantDamage(t, opened(t, dir, whole), file, "malformed")
}

// changeAnyByte also hits the zeros next to a byte in use, such as the high bytes of a length.
func changeAnyByte(rng *rand.Rand, f *os.File, at int64, _ byte) (string, error) {
	at += rng.Int64N(8)
	old := make([]byte, 1)
	_, _ = f.ReadAt(old, at) // beyond the end the byte counts as 0
	return damage.Change(rng, f, at, old[0])
}

func TestEarlierReleasesCanTakeTurnsWithThisOne(t *testing.T) {
	dir := t.TempDir()
	asEarlierRelease(t, dir, func(log *wal.WAL, snapshots raft.SnapshotStore) { writeHistory(t, log, log, snapshots) })
	must(t, opened(t, dir, func(s *Stores) error {
		snapshot(t, s.Snapshots, newerAt)
		return errors.Join(whole(s), s.Log.StoreLog(entry(lastEntry+1)), s.Stable.Set([]byte(IdentityKey), []byte(identity)))
	}))
	asEarlierRelease(t, dir, func(log *wal.WAL, snapshots raft.SnapshotStore) {
		var got raft.Log
		if err := log.GetLog(lastEntry+1, &got); err != nil || string(got.Data) != string(entry(lastEntry+1).Data) {
			t.Errorf("got %+v and %v", got, err)
		}
		if list, err := snapshots.List(); len(list) != 2 || err != nil {
			t.Errorf("got the snapshots %v and %v", list, err)
		}
		must(t, errors.Join(log.StoreLog(entry(lastEntry+2)), log.SetUint64([]byte(keyTerm), term+1)))
	})
	must(t, opened(t, dir, func(s *Stores) error { return wholeHistory(s, lastEntry+2) }))
}

func TestReplacedEntriesAreNoLoss(t *testing.T) {
	dir := fixture(t)
	must(t, opened(t, dir, func(s *Stores) error { return s.Log.DeleteRange(91, lastEntry) }))
	must(t, opened(t, dir, func(s *Stores) error { return wholeHistory(s, 90) }))
	// A snapshot from the leader replaces the whole log.
	must(t, opened(t, dir, func(s *Stores) error {
		snapshot(t, s.Snapshots, 500)
		return s.Log.DeleteRange(firstEntry, 90)
	}))
	must(t, opened(t, dir, func(*Stores) error { return nil }))
	must(t, os.RemoveAll(files(t, dir, "snapshots/7-500-*")[0]))
	wantDamage(t, opened(t, dir, whole), filepath.Join(dir, snapshotsDir), "the snapshot of entry 500 is missing")
}

// The copy is what a killed process leaves: nothing was closed, and the length was not synced.
func TestTheLengthSurvivesAKill(t *testing.T) {
	dir := fixture(t)
	must(t, opened(t, dir, func(s *Stores) error {
		must(t, s.Log.StoreLog(entry(lastEntry+1)))
		killed := copyOf(t, dir)
		file := replaceText(t, killed, "wal/*.wal", "PAY-1101", "PAY-9101")
		wantDamage(t, opened(t, killed, whole), file, "101")
		return nil
	}))
}

func TestDamageWhileTheStoresAreOpenStopsTheNode(t *testing.T) {
	original := fixture(t)
	for name, use := range map[string]func(dir string, s *Stores) (file string){
		"an entry": func(dir string, s *Stores) string {
			file := replaceText(t, dir, "wal/*.wal", "PAY-1060", "PAY-9060")
			if err := s.Log.GetLog(60, new(raft.Log)); err == nil {
				t.Error("the changed entry was returned")
			}
			return file
		},
		"a snapshot": func(dir string, s *Stores) string {
			file := replaceText(t, dir, "snapshots/*/state.bin", "at 50", "at 51")
			if _, _, err := s.Snapshots.Open(filepath.Base(filepath.Dir(file))); err == nil {
				t.Error("the changed snapshot was returned")
			}
			return file
		},
		"a deleted snapshot": func(dir string, s *Stores) string {
			newest := files(t, dir, "snapshots/7-50-*")[0]
			must(t, os.RemoveAll(newest))
			_, _ = s.Snapshots.List()
			return filepath.Join(newest, metaFile)
		},
		"the database": func(dir string, s *Stores) string {
			file := filepath.Join(dir, "wal/wal-meta.db")
			must(t, os.Truncate(file, 0))
			if err := s.Stable.SetUint64([]byte(keyTerm), term+1); err == nil {
				t.Error("the term was stored")
			}
			return file
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := copyOf(t, original)
			d, failed := locked(t, dir)
			s, err := d.Open()
			must(t, err)
			if name != "the database" { // bbolt keeps its locks after a panic
				defer s.Close()
			}
			if err := s.Log.GetLog(lastEntry+1, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) || len(failed) > 0 {
				t.Fatalf("got %v for an entry after the end", err)
			}
			file := use(dir, s)
			if len(failed) == 0 {
				t.Fatal("the node was not stopped")
			}
			wantDamage(t, <-failed, file, "")
		})
	}
}

func TestReplaceKeepsTheFilesAndNeverLooksLikeANewNode(t *testing.T) {
	dir := fixture(t)
	d, _ := locked(t, dir)
	must(t, d.Condemn(&Damage{Path: dir, Problem: "the state differs"}))
	for range 2 { // the second time is a restart before any state has arrived
		_, err := d.Open()
		wantDamage(t, err, dir, "the state differs")
		found, _ := errors.AsType[*Damage](err)
		s, err := d.Replace(found)
		must(t, err)
		if last, _ := s.Log.LastIndex(); last != 0 {
			t.Errorf("the new log ends with entry %d", last)
		}
		must(t, s.Close())
	}
	_, err := d.Open()
	found, _ := errors.AsType[*Damage](err)
	s, err := d.Replace(found)
	must(t, err)
	must(t, errors.Join(s.Log.StoreLog(entry(1)), s.Close(), d.Unlock()))
	must(t, opened(t, dir, func(*Stores) error { return nil }))

	aside, ok := FindSetAside(dir)
	if !ok || aside.Reason != dir+" is damaged: the state differs" {
		t.Fatalf("got %+v", aside)
	}
	must(t, os.Remove(filepath.Join(aside.Dir, reasonFile)))
	must(t, opened(t, aside.Dir, whole))
}

// The copy has the segment that the last write has filled, but the list of segments and the length
// from before. After a power failure, the end of that write is missing too.
func TestACrashBeforeTheNextSegmentIsNoDamage(t *testing.T) {
	for next, missing := range map[uint64]int{lastEntry + 2: 0, lastEntry + 1: 16} {
		dir := fixture(t)
		crashed := copyOf(t, dir)
		tail := files(t, dir, "wal/*.wal")
		filling := entry(lastEntry + 1)
		filling.Data = make([]byte, segmentSize)
		must(t, opened(t, dir, func(s *Stores) error { return s.Log.StoreLog(filling) }))
		full, err := os.ReadFile(tail[len(tail)-1])
		must(t, err)
		clear(full[len(full)-missing:])
		must(t, os.WriteFile(filepath.Join(crashed, logDir, filepath.Base(tail[len(tail)-1])), full, 0o600))
		for index := next; index < next+2; index++ {
			must(t, opened(t, crashed, func(s *Stores) error {
				return errors.Join(s.Log.GetLog(index-1, new(raft.Log)), s.Log.StoreLog(entry(index)))
			}))
		}
	}
}

func TestALogThatCanNotStartItsNextSegmentStopsTheNode(t *testing.T) {
	dir := t.TempDir()
	d, failed := locked(t, dir)
	s, err := d.Open()
	must(t, err)
	obstacle := filepath.Join(dir, logDir, "00000000000000000002-0000000000000001.wal")
	must(t, errors.Join(os.Mkdir(obstacle, 0o700), s.Log.StoreLog(&raft.Log{Index: 1, Data: make([]byte, segmentSize)})))
	if err := s.Log.StoreLog(entry(2)); err == nil || len(failed) == 0 {
		t.Errorf("got %v, want the node stopped", err)
	}
	must(t, errors.Join(s.Close(), d.Unlock(), os.Remove(obstacle)))
	must(t, opened(t, dir, func(s *Stores) error { return s.Log.StoreLog(entry(2)) }))
}

func TestAnEarlierReleaseMayShortenTheLog(t *testing.T) {
	dir := fixture(t)
	asEarlierRelease(t, dir, func(log *wal.WAL, _ raft.SnapshotStore) {
		must(t, errors.Join(log.SetUint64([]byte(keyTerm), term+1), log.DeleteRange(91, lastEntry), log.StoreLog(&raft.Log{Index: 91, Term: term + 1})))
	})
	must(t, opened(t, dir, func(*Stores) error { return nil }))
}

func TestADamagedEntryFromTheLeaderIsRefused(t *testing.T) {
	must(t, opened(t, fixture(t), func(s *Stores) error {
		sent := entry(lastEntry + 1)
		sent.Extensions = checksum(entryHead(sent), sent.Data)
		sent.Data[0]++
		if err := s.Log.StoreLog(sent); !errors.Is(err, errChecksum) {
			t.Errorf("got %v, want the entry refused", err)
		}
		sent.Data[0]--
		return s.Log.StoreLog(sent)
	}))
}

func TestABadSectorIsDamageButAFailedWriteIsNot(t *testing.T) {
	wantDamage(t, asDamage("file", &os.PathError{Op: "read", Path: "file", Err: syscall.EIO}), "file", "input/output error")
	if !fromSystem(&os.PathError{Op: "write", Path: "file", Err: syscall.EIO}) {
		t.Error("a failed write counts as damage")
	}
}

func TestAnErrorOfTheSystemIsNoDamage(t *testing.T) {
	dir := fixture(t)
	state := files(t, dir, "snapshots/7-20-*/state.bin")[0]
	must(t, errors.Join(os.Remove(state), os.Symlink(state, state)))
	err := opened(t, dir, whole)
	if _, damaged := errors.AsType[*Damage](err); err == nil || damaged {
		t.Errorf("got %v, want the system's error", err)
	}
}
