package storage

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

// verifier decides whether the files of a directory have the whole state that was written to them.
type verifier struct {
	dir       *Dir
	recorded  *length // nil if there is no record
	segments  *segmentFiles
	meta      *metaStore
	log       *checkedLog
	snapshots *checkedSnapshots

	// This is the damage that verify has found but that loses nothing.
	badSnapshots map[string]*Damage
	badEntry     uint64 // the newest one that can't be read, or 0
	badEntryErr  error
}

func (v *verifier) openLog() (err error) {
	err = unpanicked(func() error {
		v.log.wal, err = wal.Open(v.log.dir, wal.WithLogger(v.dir.opts.RaftLog), wal.WithSegmentSize(v.dir.opts.SegmentSize),
			wal.WithMetaStore(v.meta), wal.WithSegmentFiler(v.segments))
		return err
	})
	if err == nil {
		return nil
	}
	v.segments.abandon()
	var damage *Damage
	if !errors.As(err, &damage) && !fromSystem(err) {
		err = asDamage(v.meta.path, err) // raft-wal has refused the list of segments
	}
	return errors.Join(err, v.meta.Close())
}

// verify reads all snapshots and entries, and returns how far they reach.
func (v *verifier) verify() (found length, err error) {
	if found.SnapshotIndex, v.badSnapshots, err = v.snapshots.checkAll(); err != nil {
		return found, err
	}
	first, errFirst := v.log.FirstIndex()
	last, errLast := v.log.LastIndex()
	if err := errors.Join(errFirst, errLast); err != nil {
		return found, err
	}
	if first > last {
		if v.recorded != nil && last < v.recorded.LogIndex {
			return found, v.lostEnd(last) // only entries that had been deleted are left of the file
		}
		return found, asDamage(v.meta.path, errMalformed)
	}
	found.LogIndex = last
	if last > found.SnapshotIndex && first > found.SnapshotIndex+1 {
		return found, v.lostSnapshot(fmt.Sprintf("the log begins with entry %d, and no snapshot has the entries before it", first))
	}
	for index := last; index >= max(first, 1) && v.badEntry == 0; index-- {
		var entry raft.Log
		if err := v.log.read(index, &entry); err == nil {
			found.LogTerm = max(found.LogTerm, entry.Term)
		} else {
			v.badEntry, v.badEntryErr = index, v.log.unreadable(index, err)
			if index > found.SnapshotIndex || fromSystem(err) {
				return found, v.badEntryErr
			}
		}
	}
	if err := v.checkEnd(found); err != nil {
		return found, err
	}
	return found, v.checkTerms(&found)
}

// lostSnapshot returns the damage of a snapshot that is needed. problem is for the case that its
// files are gone.
func (v *verifier) lostSnapshot(problem string) *Damage {
	if ids := slices.Sorted(maps.Keys(v.badSnapshots)); len(ids) > 0 {
		return v.badSnapshots[ids[len(ids)-1]]
	}
	return &Damage{Path: v.snapshots.dir, Problem: problem}
}

// checkEnd compares the end of the state with the record.
func (v *verifier) checkEnd(found length) error {
	end := max(found.LogIndex, found.SnapshotIndex)
	if v.recorded == nil {
		// A damaged snapshot may be the only sign of how far the state went.
		for id, damage := range v.badSnapshots {
			var term, index uint64
			if _, err := fmt.Sscanf(id, "%d-%d-", &term, &index); err == nil && index > end {
				return damage
			}
		}
		return nil
	}
	switch {
	case end < v.recorded.SnapshotIndex:
		return v.lostSnapshot(fmt.Sprintf("the snapshot of entry %d is missing", v.recorded.SnapshotIndex))
	case found.SnapshotIndex >= v.recorded.LogIndex:
		return nil
	case found.LogIndex >= v.recorded.LogIndex && found.LogTerm >= v.recorded.LogTerm:
		return nil // with an older term, it would end with entries that had been replaced
	case v.recorded.LogTerm > 0 && found.LogTerm > v.recorded.LogTerm:
		return nil // a later leader has replaced the end while an earlier release ran
	case len(v.segments.leftovers) > 0:
		return &Damage{Path: v.meta.path, Problem: "it does not list all files of the log"}
	case v.segments.missingTail != "":
		return &Damage{Path: v.segments.missingTail, Problem: "the file was missing"}
	}
	return v.lostEnd(found.LogIndex)
}

// lostEnd returns the damage of a log that ends with the entry last, before its recorded end.
func (v *verifier) lostEnd(last uint64) *Damage {
	return &Damage{Path: v.log.segmentOf(last + 1),
		Problem: fmt.Sprintf("the log ends with entry %d, but it had entries up to %d", last, v.recorded.LogIndex)}
}

// maxTermGain is more than the term can have grown while an earlier release, which keeps no
// record, used the directory. Even a recovery skips only about a million terms.
const maxTermGain = 1 << 32

// checkTerms reads the terms into found. A node that has forgotten one could vote twice in it.
func (v *verifier) checkTerms(found *length) (err error) {
	for key, term := range map[string]*uint64{keyTerm: &found.Term, keyVoteTerm: &found.VoteTerm} {
		if *term, err = v.log.wal.GetUint64([]byte(key)); err != nil {
			return asDamage(v.meta.path, err)
		}
	}
	was := cmp.Or(v.recorded, found)
	if found.Term < was.Term || found.Term-was.Term > maxTermGain || found.VoteTerm < was.VoteTerm || found.VoteTerm > found.Term {
		return &Damage{Path: v.meta.path, Problem: fmt.Sprintf("it has the term %d and a vote in term %d, but had %d and %d",
			found.Term, found.VoteTerm, was.Term, was.VoteTerm)}
	}
	return nil
}

// deleteUnneeded deletes what is damaged but not needed, so that Raft never reads it.
func (v *verifier) deleteUnneeded() error {
	errs := []error{v.segments.accept()}
	for id, damage := range v.badSnapshots {
		v.dir.opts.Log.Warn("deleting a damaged snapshot; the other files have the whole state", "err", damage)
		errs = append(errs, os.RemoveAll(filepath.Join(v.snapshots.dir, id)))
	}
	if v.badEntry > 0 {
		v.dir.opts.Log.Warn("deleting the damaged beginning of the log; a snapshot has its entries", "err", v.badEntryErr)
		errs = append(errs, v.log.DeleteRange(1, v.badEntry))
	}
	return errors.Join(errs...)
}
