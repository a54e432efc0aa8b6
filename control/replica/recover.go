package replica

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"github.com/oklog/ulid/v2"

	"ecs/control/replica/storage"
	"ecs/control/state"
)

const (
	// A recovered cluster continues at an index and a term that the old cluster can't have
	// reached, so that no epoch is used twice. It skips indexesAhead and termsAhead beyond
	// what the survivor knows, and then a random number of up to indexesAhead and
	// termsChance more. The random part makes two recoveries of the same state differ, so
	// that Raft can't mistake an entry of one for an entry of the other.
	indexesAhead = 1 << 24
	termsAhead   = 1 << 10
	termsChance  = 1 << 20
)

// Recovery describes the result of Recover or Restore.
type Recovery struct {
	Cluster     string
	Incarnation uint64
	ID          string // of this recovery, a ULID
	Tasks       int
	Live        int // of the tasks: those with an attempt that may be running
	Nodes       int // agents
	Index       uint64
	Others      []string // control nodes that were members before
}

// Recover makes a cluster of the data of one control node in dir, which no process may
// use. The cluster is a new incarnation, and this node is its only control node. All
// entries of its log are applied, committed or not; entries that only other nodes had are
// lost. It keeps the revocations of the given states; see state.Store.KeepRevocations.
//
// It can be repeated after an interruption.
func Recover(dir, id string, log *slog.Logger, revocations ...*state.Snapshot) (*Recovery, error) {
	return withOldLog(dir, log, func(s *Stores) (*Recovery, error) { return s.Recover(id, revocations...) })
}

// Read returns the state from which Recover would start.
func Read(dir string, log *slog.Logger) (store *state.Store, _ error) {
	_, err := withOldLog(dir, log, func(s *Stores) (*Recovery, error) {
		old, err := s.read()
		if err != nil {
			return nil, fmt.Errorf("recover: %w", err)
		}
		store = old.store
		return nil, nil
	})
	return store, err
}

// withOldLog is whileStopped for a directory that must have a log.
func withOldLog(dir string, log *slog.Logger, f func(*Stores) (*Recovery, error)) (*Recovery, error) {
	if _, err := os.Stat(filepath.Join(dir, "wal")); err != nil {
		return nil, fmt.Errorf("recover: no control node's log in %s: %w", dir, err)
	}
	return whileStopped(dir, log, f)
}

// Restore writes a state, as written by state.Snapshot.Write, into dir, which must have
// none. The node id at addr becomes the only control node of the cluster. term is the old
// cluster's last known term. It can be repeated after an interruption.
func Restore(dir, id, addr string, record io.Reader, term uint64, log *slog.Logger) (*Recovery, error) {
	return whileStopped(dir, log, func(s *Stores) (*Recovery, error) { return s.Restore(id, addr, record, term) })
}

var errHasState = errors.New("this control node has data already: remove the directory raft in its data directory first")

// HasState reports whether dir, which no process may use, has a state that keeps Restore from writing into it.
func HasState(dir string) (bool, error) {
	_, err := whileStopped(dir, slog.New(slog.DiscardHandler), func(s *Stores) (*Recovery, error) { return nil, s.checkEmpty() })
	if errors.Is(err, errHasState) {
		return true, nil
	}
	return false, err
}

// whileStopped calls f with the stores of a control node that does not run.
func whileStopped(dir string, log *slog.Logger, f func(*Stores) (*Recovery, error)) (*Recovery, error) {
	s, closeStores, err := openStopped(dir, log)
	if errors.Is(err, storage.ErrLocked) {
		err = fmt.Errorf("is the control node stopped? %w", err)
	}
	if IsDamage(err) {
		err = fmt.Errorf("%w; keep the directory %s until you have chosen which data to use %s", err, dir, runbook)
	}
	if err != nil {
		return nil, err
	}
	r, err := f(s)
	return r, errors.Join(err, closeStores())
}

// Recover does what the function Recover does, on stores that are open already.
func (s *Stores) Recover(id string, revocations ...*state.Snapshot) (*Recovery, error) {
	old, err := s.read()
	if err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	addr := ""
	var others []string
	for _, server := range old.configuration.Servers {
		if string(server.ID) == id {
			addr = string(server.Address)
		} else {
			others = append(others, string(server.ID))
		}
	}
	if addr == "" {
		return nil, fmt.Errorf("recover: %s is not a member of the cluster in its own log: use the data of another control node", id)
	}
	for _, other := range revocations {
		old.store.KeepRevocations(other, time.Now())
	}
	r, err := s.startIncarnation(old, id, addr)
	if err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	r.Others = others
	return r, nil
}

// Restore does what the function Restore does, on stores that are open already.
func (s *Stores) Restore(id, addr string, record io.Reader, term uint64) (*Recovery, error) {
	err := s.checkEmpty()
	old := &oldState{store: state.NewStore(state.Limits{}), term: term}
	if err == nil {
		err = old.store.Restore(record)
	}
	if err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	old.index = old.store.Snapshot().Index()
	r, err := s.startIncarnation(old, id, addr)
	if err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	return r, nil
}

// checkEmpty returns an error if the control node has state. A term alone does not count,
// because startIncarnation writes it first.
func (s *Stores) checkEmpty() error {
	last, errLog := s.Log.LastIndex()
	list, errList := s.Snapshots.List()
	if err := errors.Join(errLog, errList); err != nil {
		return fmt.Errorf("check for existing state: %w", err)
	}
	if last > 0 || len(list) > 0 {
		return errHasState
	}
	return nil
}

// oldState is the state that a control node had.
type oldState struct {
	store         *state.Store
	configuration raft.Configuration
	index, term   uint64
}

// read restores the newest snapshot and applies the log after it.
func (s *Stores) read() (*oldState, error) {
	old := &oldState{store: state.NewStore(state.Limits{})}
	list, err := s.Snapshots.List()
	if err != nil {
		return nil, fmt.Errorf("list the snapshots: %w", err)
	}
	if len(list) > 0 {
		meta, err := s.restoreSnapshot(list[0].ID, old.store)
		if err != nil {
			return nil, fmt.Errorf("snapshot %s: %w", list[0].ID, err)
		}
		old.index, old.term, old.configuration = meta.Index, meta.Term, meta.Configuration
	}
	last, err := s.Log.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("read the log: %w", err)
	}
	for index := old.index + 1; index <= last; index++ {
		if err := old.apply(s.Log, index); err != nil {
			return nil, err
		}
	}
	if old.index == 0 {
		return nil, errors.New("the log is empty")
	}
	return old, nil
}

func (old *oldState) apply(log raft.LogStore, index uint64) error {
	var entry raft.Log
	if err := log.GetLog(index, &entry); err != nil {
		return fmt.Errorf("read entry %d: %w", index, err)
	}
	switch entry.Type {
	case raft.LogCommand:
		if _, err := old.store.Apply(entry.Index, entry.Data); err != nil {
			return err
		}
	case raft.LogConfiguration:
		old.configuration = raft.DecodeConfiguration(entry.Data)
	}
	old.index, old.term = entry.Index, entry.Term
	return nil
}

// startIncarnation writes the first snapshot of the next incarnation, and then deletes
// the log.
func (s *Stores) startIncarnation(old *oldState, id, addr string) (*Recovery, error) {
	index := old.index + indexesAhead + rand.Uint64N(indexesAhead)
	term, err := s.nextTerm(old.term)
	if err != nil {
		return nil, err
	}
	if err := s.Stable.SetUint64(provisionalKey, index); err != nil {
		return nil, fmt.Errorf("mark the recovery as provisional: %w", err)
	}
	counts := old.store.Snapshot().Counts()
	sn := old.store.Recovered(index, ulid.Make().String())
	only := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(id), Address: raft.ServerAddress(addr)}}}
	_, nowhere := raft.NewInmemTransport("")
	sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, index, term, only, index, nowhere)
	if err != nil {
		return nil, fmt.Errorf("write the snapshot: %w", err)
	}
	if err := sn.Write(sink); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return nil, fmt.Errorf("write the snapshot: %w", err)
	}
	if err := s.dropLog(); err != nil {
		return nil, err
	}
	r := &Recovery{Cluster: sn.Cluster(), Incarnation: sn.Incarnation(), ID: sn.Recovery(),
		Tasks: counts.Pending + counts.BackingOff + counts.Live + counts.Paused + counts.Finished, Live: counts.Live, Index: index}
	for range sn.Nodes() {
		r.Nodes++
	}
	return r, nil
}

// currentTerm is the key under which Raft stores the term.
var currentTerm = []byte("CurrentTerm")

// nextTerm sets a term that no node of the old incarnation can have reached, so that
// agents do not accept such a node as leader.
func (s *Stores) nextTerm(seen uint64) (uint64, error) {
	known, err := s.Stable.GetUint64(currentTerm)
	if err != nil && err.Error() != "not found" {
		return 0, fmt.Errorf("read the term: %w", err)
	}
	// Agents refuse a leader whose term is lower than one that they have seen, and a backup does not know the
	// terms of clusters that were restored after it. The clock puts this term above those.
	byClock := uint64(max(0, time.Now().Unix())) * termsChance
	term := max(known, seen, byClock) + termsAhead + rand.Uint64N(termsChance)
	if err := s.Stable.SetUint64(currentTerm, term); err != nil {
		return 0, fmt.Errorf("write the term: %w", err)
	}
	return term, nil
}

func (s *Stores) dropLog() error {
	first, err := s.Log.FirstIndex()
	last, errLast := s.Log.LastIndex()
	if err := errors.Join(err, errLast); err != nil {
		return fmt.Errorf("read the old log's range: %w", err)
	}
	if last == 0 {
		return nil
	}
	if err := s.Log.DeleteRange(first, last); err != nil {
		return fmt.Errorf("delete the old log: %w", err)
	}
	return nil
}

// Replay computes the state from the files of a control node that does not run: the
// newest snapshot that is not after the index upTo, and the log after it up to that
// index, or the whole log if upTo is 0. It also returns the last index of the log.
// Entries at the end of the log may not be committed, so this is only for checks.
func Replay(dir string, upTo uint64) (sn *state.Snapshot, last uint64, err error) {
	if _, err := os.Stat(filepath.Join(dir, "wal")); err != nil {
		return nil, 0, fmt.Errorf("open the log in %s: %w", dir, err)
	}
	s, closeStores, err := openStopped(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, closeStores()) }()
	if last, err = s.Log.LastIndex(); err != nil {
		return nil, 0, fmt.Errorf("read the last index of the log: %w", err)
	}
	upTo = cmp.Or(upTo, last)
	list, err := s.Snapshots.List() // the newest first
	if err != nil {
		return nil, last, fmt.Errorf("list the snapshots in %s: %w", dir, err)
	}
	old := &oldState{store: state.NewStore(state.Limits{})}
	if i := slices.IndexFunc(list, func(meta *raft.SnapshotMeta) bool { return meta.Index <= upTo }); i >= 0 {
		if _, err := s.restoreSnapshot(list[i].ID, old.store); err != nil {
			return nil, last, fmt.Errorf("snapshot %s: %w", list[i].ID, err)
		}
	}
	for index := old.store.Snapshot().Index() + 1; index <= upTo; index++ {
		if err := old.apply(s.Log, index); err != nil {
			return nil, last, err
		}
	}
	return old.store.Snapshot(), last, nil
}
