package replica

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"ecs/control/state"
)

// Replay computes the state from the files of a control node that does not run: the
// newest snapshot that is not after the index upTo, and the log after it up to that
// index, or the whole log if upTo is 0. It also returns the last index of the log.
// Entries at the end of the log may not be committed, so this is only for checks.
func Replay(dir string, upTo uint64) (sn *state.Snapshot, last uint64, err error) {
	if _, err := os.Stat(filepath.Join(dir, "wal")); err != nil {
		return nil, 0, fmt.Errorf("open the log in %s: %w", dir, err)
	}
	s, closeStores, err := openDir(dir, slog.New(slog.DiscardHandler))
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
