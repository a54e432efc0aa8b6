package batch

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"io"
	"path"
	"slices"
	"strings"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// cachedFiles is how many answers of SendsFile a node remembers.
	cachedFiles = 1024
	// maxSearched is how many decompressed bytes SendsFile reads of a batch, because an assignment waits meanwhile.
	maxSearched = 2 * api.MaxBatchFiles
)

// fileKey names a path in the containers of a batch.
type fileKey struct {
	batch task.ID
	path  string
}

// SendsFile reports whether the files that all items of a batch get are known to include a clean, absolute path. It does
// not search files in the object store.
func (s *Service) SendsFile(b *state.Batch, name string) bool {
	key := fileKey{b.ID(), name}
	sends, known := s.sentFiles.Get(key)
	if known {
		return sends
	}
	tars, _ := s.TarsOf(b) // OpenFiles ends a batch whose files can't be decrypted
	plain := &io.LimitedReader{N: maxSearched}
	sends = slices.ContainsFunc(tars, func(data []byte) bool {
		plain.R = decompressed(data)
		return hasFile(tar.NewReader(plain), name)
	})
	s.sentFiles.Add(key, sends)
	return sends
}

// decompressed reads a tar that is plain or compressed with gzip.
func decompressed(data []byte) io.Reader {
	if plain, err := gzip.NewReader(bytes.NewReader(data)); err == nil {
		return plain
	}
	return bytes.NewReader(data)
}

// hasFile reports whether a tar has an entry for a path, or a link in place of one of the path's directories.
func hasFile(in *tar.Reader, name string) bool {
	for {
		h, err := in.Next()
		if err != nil {
			return false // the agent refuses a damaged tar
		}
		entry := path.Join("/", h.Name)
		leadsThere := h.Typeflag == tar.TypeSymlink && strings.HasPrefix(name, entry+"/")
		if entry == name || path.Join(entry, h.PAXRecords[api.TarNameRecord]) == name || leadsThere {
			return true
		}
	}
}
