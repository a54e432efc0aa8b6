package storage

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// segmentFiles are the files of the log. They differ from raft-wal's own in two ways. An error
// names the file. And the files that raft-wal takes for leftovers when it opens the log are deleted
// only after the log is verified, because a damaged list of segments makes the real ones look so.
type segmentFiles struct {
	types.SegmentFiler
	dir string

	// These fields change only while the log is being opened.
	verified    bool
	leftovers   []types.SegmentInfo
	missingTail string // the path of the newest segment, if raft-wal had to create it again
	opened      []types.SegmentReader
}

func newSegmentFiles(dir string) *segmentFiles {
	return &segmentFiles{SegmentFiler: segment.NewFiler(dir, walfs.New()), dir: dir}
}

func (s *segmentFiles) path(info types.SegmentInfo) string {
	return filepath.Join(s.dir, segment.FileName(info))
}

// Open implements types.SegmentFiler.
func (s *segmentFiles) Open(info types.SegmentInfo) (r types.SegmentReader, err error) {
	err = unpanicked(func() error { r, err = s.SegmentFiler.Open(info); return err })
	if err == nil && !s.verified {
		s.opened = append(s.opened, r)
	}
	return r, asDamage(s.path(info), err)
}

// RecoverTail implements types.SegmentFiler.
func (s *segmentFiles) RecoverTail(info types.SegmentInfo) (w types.SegmentWriter, err error) {
	err = unpanicked(func() error { w, err = s.SegmentFiler.RecoverTail(info); return err })
	if errors.Is(err, fs.ErrNotExist) {
		s.missingTail = s.path(info) // this also happens after a crash, so the log's length decides
		return nil, err
	}
	return w, asDamage(s.path(info), err)
}

// completeRotation adds a new segment to the list if the last one is full, and reports whether it did.
// raft-wal does that in the background after the write that fills a segment. If the process ends in
// between, it opens the full segment as the newest one, and then refuses every write.
func (s *segmentFiles) completeRotation(state *types.PersistentState) (bool, error) {
	if len(state.Segments) == 0 || !state.Segments[len(state.Segments)-1].SealTime.IsZero() {
		return false, nil
	}
	tail := &state.Segments[len(state.Segments)-1]
	w, err := s.RecoverTail(*tail)
	if err != nil {
		return false, nil // raft-wal is about to meet the same error
	}
	defer w.Close()                   // it was only read
	full, indexStart, _ := w.Sealed() // it never returns an error
	if !full {
		return false, nil
	}
	entries := max(w.LastIndex()+1, tail.BaseIndex) - tail.BaseIndex
	if torn, err := dropTornIndex(s.path(*tail), int64(indexStart), entries); torn || err != nil {
		return false, asDamage(s.path(*tail), err)
	}
	tail.SealTime, tail.MaxIndex, tail.IndexStart = time.Now(), w.LastIndex(), indexStart
	state.Segments = append(state.Segments, types.SegmentInfo{ID: state.NextSegmentID, BaseIndex: tail.MaxIndex + 1, MinIndex: tail.MaxIndex + 1,
		SizeLimit: tail.SizeLimit, Codec: tail.Codec, CreateTime: tail.SealTime})
	state.NextSegmentID++
	return true, nil
}

// dropTornIndex removes the index at the end of a full segment if the write that filled the segment
// was incomplete, and reports whether it did. raft-wal drops the entries of such a write, but still
// takes the segment for full. The index has 4 bytes for each entry, and follows a header of 8 bytes
// that ends with its length.
func dropTornIndex(path string, indexStart int64, entries uint64) (torn bool, err error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	header := make([]byte, 8)
	if _, err := f.ReadAt(header, indexStart-8); err != nil || uint64(binary.LittleEndian.Uint32(header[4:])) == 4*entries {
		return false, err
	}
	clear(header)
	_, err = f.WriteAt(header, indexStart-8)
	return true, errors.Join(err, f.Sync())
}

// Delete implements types.SegmentFiler.
func (s *segmentFiles) Delete(baseIndex, id uint64) error {
	if !s.verified {
		s.leftovers = append(s.leftovers, types.SegmentInfo{BaseIndex: baseIndex, ID: id})
		return nil
	}
	return s.SegmentFiler.Delete(baseIndex, id)
}

// accept deletes the leftovers. The log must not be in use yet.
func (s *segmentFiles) accept() error {
	s.verified, s.opened = true, nil
	var errs []error
	for _, info := range s.leftovers {
		errs = append(errs, s.Delete(info.BaseIndex, info.ID))
	}
	return errors.Join(errs...)
}

// abandon closes the files that raft-wal leaves open when it can't open the log.
func (s *segmentFiles) abandon() {
	for _, r := range s.opened {
		_ = r.Close() // it was only read
	}
}
