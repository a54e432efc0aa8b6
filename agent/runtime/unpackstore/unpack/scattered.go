package unpack

import (
	"slices"
	"sort"
	"strings"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/overlaymount"
	"ecs/internal/tarfile/sparse"
)

// scatteredFiles collects the value of overlaymount.ScatteredMark for a layer. If the mark cannot hold all files, it
// keeps those that would grow the most.
type scatteredFiles struct {
	// files is sorted by growth, the largest first.
	files []scatteredFile
	// bytes is the total length of their entries.
	bytes int
}

type scatteredFile struct {
	// entry is the file's part of the mark.
	entry string
	// growth is how many bytes of holes overlayfs would fill at the first write.
	growth int64
}

// note lists a file if a copy in advance is worth its cost: overlayfs would double the file's data, or add more than a
// chunk to it. at is the file's absolute path, and length is its size in bytes.
func (s *scatteredFiles) note(at string, length int64, data sparse.Map) {
	growth := copiedByOverlayfs(length, data) - data.Bytes()
	if growth <= min(data.Bytes(), overlaymount.CopyUpChunk) {
		return
	}
	entry := strings.TrimPrefix(at, "/") + "\x00"
	place := sort.Search(len(s.files), func(i int) bool { return s.files[i].growth < growth })
	s.files = slices.Insert(s.files, place, scatteredFile{entry, growth})
	s.bytes += len(entry)
	for s.bytes > overlaymount.MaxScatteredMark {
		last := len(s.files) - 1
		s.bytes -= len(s.files[last].entry)
		s.files = s.files[:last]
	}
}

// copiedByOverlayfs returns how many bytes overlayfs writes when it copies a file into the upper directory.
func copiedByOverlayfs(length int64, data sparse.Map) (copied int64) {
	var end int64
	for _, e := range data {
		for end < e.End() {
			start := max(end, e.Offset)
			end = min(start+overlaymount.CopyUpChunk, length)
			copied += end - start
		}
	}
	return copied
}

// mark sets the attribute on the layer's directory.
func (s *scatteredFiles) mark(dir string) {
	var list []byte
	for _, f := range s.files {
		list = append(list, f.entry...)
	}
	if list != nil {
		// A file system with small blocks refuses a long value. The layer is complete without the mark.
		_ = unix.Setxattr(dir, overlaymount.ScatteredMark, list, 0)
	}
}
