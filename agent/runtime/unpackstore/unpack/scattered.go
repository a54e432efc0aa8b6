package unpack

import (
	"strings"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/overlaymount"
	"ecs/internal/tarfile/sparse"
)

// scatteredFiles collects the value of overlaymount.ScatteredMark for a layer.
type scatteredFiles struct{ list []byte }

// note lists a file if overlayfs would fill more of its holes than one chunk. at is the file's absolute path, and
// length is its size in bytes.
func (s *scatteredFiles) note(at string, length int64, data sparse.Map) {
	var copied, end int64
	for _, e := range data {
		for end < e.End() {
			start := max(end, e.Offset)
			end = min(start+overlaymount.CopyUpChunk, length)
			copied += end - start
		}
	}
	if copied-data.Bytes() > overlaymount.CopyUpChunk && len(s.list)+len(at) <= overlaymount.MaxScatteredMark {
		s.list = append(s.list, strings.TrimPrefix(at, "/")+"\x00"...)
	}
}

// mark sets the attribute on the layer's directory.
func (s *scatteredFiles) mark(dir string) error {
	if len(s.list) == 0 {
		return nil
	}
	return pathError("mark", dir, unix.Setxattr(dir, overlaymount.ScatteredMark, s.list, 0))
}
