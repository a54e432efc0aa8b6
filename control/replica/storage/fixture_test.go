package storage

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

// The history of the fixtures: entries in several segments, two snapshots, and a log whose
// beginning is deleted, so that the older snapshot is of no use.
const (
	firstEntry, lastEntry = 31, 100
	olderAt, newerAt      = 20, 50
	term                  = 7
	segmentSize           = 2048
	identity              = "\x03one\x00"
)

var members = raft.Configuration{Servers: []raft.Server{{ID: "c1", Address: "10.0.0.1:7449"}, {ID: "c2", Address: "10.0.0.2:7449"}}}

func entry(index uint64) *raft.Log {
	return &raft.Log{Index: index, Term: term, Data: fmt.Appendf(nil, "echo PAY-%d %s", 1000+index, strings.Repeat("x", int(index)))}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func snapshot(t testing.TB, store raft.SnapshotStore, index uint64) {
	t.Helper()
	_, nowhere := raft.NewInmemTransport("")
	sink, err := store.Create(raft.SnapshotVersionMax, index, term, members, 1, nowhere)
	must(t, err)
	_, err = fmt.Fprintf(sink, "the state at %d", index)
	must(t, errors.Join(err, sink.Close(), sink.Close()))
}

func writeHistory(t testing.TB, log raft.LogStore, stable raft.StableStore, snapshots raft.SnapshotStore) {
	t.Helper()
	must(t, stable.Set([]byte(IdentityKey), []byte(identity)))
	for index := uint64(1); index < lastEntry; index += 2 {
		must(t, log.StoreLogs([]*raft.Log{entry(index), entry(index + 1)}))
	}
	snapshot(t, snapshots, olderAt)
	snapshot(t, snapshots, newerAt)
	must(t, log.DeleteRange(1, firstEntry-1))
	must(t, errors.Join(stable.SetUint64([]byte(keyTerm), term), stable.SetUint64([]byte(keyVoteTerm), term)))
}

// locked returns the directory at path. failed receives what the stores pass to Options.Fail.
func locked(t testing.TB, path string) (d *Dir, failed chan error) {
	t.Helper()
	failed = make(chan error, 100)
	d, err := Lock(path, Options{Log: slog.New(slog.DiscardHandler), RaftLog: hclog.NewNullLogger(), SegmentSize: segmentSize,
		Fail: func(err error) { failed <- err }})
	must(t, err)
	t.Cleanup(func() { _ = d.Unlock() })
	return d, failed
}

// fixture returns a directory with the history.
func fixture(t testing.TB) string {
	t.Helper()
	path := t.TempDir()
	d, _ := locked(t, path)
	s, err := d.Open()
	must(t, err)
	writeHistory(t, s.Log, s.Stable, s.Snapshots)
	must(t, errors.Join(s.Close(), d.Unlock()))
	return path
}

// asEarlierRelease calls f with the stores that raft-wal and Raft alone make of a directory.
func asEarlierRelease(t testing.TB, path string, f func(*wal.WAL, raft.SnapshotStore)) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Join(path, logDir), 0o700))
	log, err := wal.Open(filepath.Join(path, logDir), wal.WithSegmentSize(segmentSize), wal.WithLogger(hclog.NewNullLogger()))
	must(t, err)
	snapshots, err := raft.NewFileSnapshotStore(path, retainSnapshots, io.Discard)
	must(t, err)
	f(log, snapshots)
	must(t, log.Close())
}

func copyOf(t testing.TB, path string) string {
	t.Helper()
	to := t.TempDir()
	must(t, os.CopyFS(to, os.DirFS(path)))
	return to
}

// files returns the paths that match a pattern, of which there must be one at least.
func files(t testing.TB, path, pattern string) []string {
	t.Helper()
	found, _ := filepath.Glob(filepath.Join(path, pattern))
	if len(found) == 0 {
		t.Fatalf("no %s in %s", pattern, path)
	}
	return found
}

// replaceText replaces text in the file that has it, and returns that file.
func replaceText(t testing.TB, path, pattern, old, changed string) string {
	t.Helper()
	for _, file := range files(t, path, pattern) {
		content, err := os.ReadFile(file)
		must(t, err)
		if strings.Contains(string(content), old) {
			must(t, os.WriteFile(file, []byte(strings.ReplaceAll(string(content), old, changed)), 0o600))
			return file
		}
	}
	t.Fatalf("no %s has %q", pattern, old)
	return ""
}

// wholeHistory returns an error unless the stores have the fixture's state, up to the entry last.
func wholeHistory(s *Stores, last uint64) error {
	list, err := s.Snapshots.List()
	if err != nil || len(list) == 0 {
		return fmt.Errorf("got the snapshots %v and %v", list, err)
	}
	meta, content, err := s.Snapshots.Open(list[0].ID)
	if err != nil {
		return err
	}
	defer content.Close()
	state, err := io.ReadAll(content)
	if got, want := fmt.Sprint(meta.Index, meta.Term, meta.Configuration, string(state), err), fmt.Sprint(newerAt, term, members, "the state at 50", nil); got != want {
		return fmt.Errorf("got the snapshot %s, want %s", got, want)
	}
	first, _ := s.Log.FirstIndex()
	if end, _ := s.Log.LastIndex(); first > newerAt+1 || end != last {
		return fmt.Errorf("got the entries %d to %d", first, end)
	}
	for index := first; index <= last; index++ {
		var got raft.Log
		if err := s.Log.GetLog(index, &got); err != nil || got.Term != term || got.Type != raft.LogCommand ||
			string(got.Data) != string(entry(index).Data) || got.Extensions != nil {
			return fmt.Errorf("got %+v and %v for entry %d", got, err, index)
		}
	}
	current, _ := s.Stable.GetUint64([]byte(keyTerm))
	voted, _ := s.Stable.GetUint64([]byte(keyVoteTerm))
	// Without an identity the node takes that of its state.
	if id, _ := s.Stable.Get([]byte(IdentityKey)); current < term || voted < term || len(id) > 0 && !strings.HasPrefix(string(id), identity) {
		return fmt.Errorf("got the term %d, a vote in term %d and the identity %q", current, voted, id)
	}
	return nil
}
