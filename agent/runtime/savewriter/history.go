package savewriter

import (
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/gzip"
)

// History is the path of a directory that describes the earlier saves of one container. Each save writes the
// container's changed files as an image layer, and adds an index file to the directory. The index lists the container's
// files at the time of the save. The container must have no access to the directory.
//
// An index file is named after the content that it describes: the name is a hash of the digests of the new layer and of
// the saved layers underneath. So two saves use the same name only if their layers are identical. That is why
// concurrent saves need no lock, and why an index from a failed save cannot mislead a later save. A missing or damaged
// index only makes the next save larger.
type History string

// index describes a container's files at the time of one save. These are the files that result from applying all of the
// layers saved up to then, lowest layer first.
type index struct {
	Listing listing
	// Weights holds the estimated size of each saved layer in bytes, the lowest layer first.
	Weights []int64
}

func indexName(layers []string) string {
	// Change this constant whenever the meaning of an index changes. The indexes of older releases are then ignored.
	const format = "1"
	return fmt.Sprintf("%x", sha256.Sum256([]byte(format+strings.Join(layers, " "))))
}

func (h History) names() map[string]bool {
	entries, _ := os.ReadDir(string(h)) // A missing directory counts as empty.
	names := map[string]bool{}
	for _, e := range entries {
		names[e.Name()] = true
	}
	return names
}

// find returns those layers of an image that earlier saves of this container have written. Its argument and its first
// result are lists of layer digests, the lowest first.
//
// The returned layers are a consecutive range for which h has an index file. If there are several such ranges, find
// picks the one that ends nearest to the top of the image. The second result is true if the range ends with the image's
// top layer, or if the image has no layers.
func (h History) find(image []string) (saved []string, complete bool) {
	names := h.names()
	for end := len(image); end > 0; end-- {
		for first := max(0, end-maxLayers); first < end; first++ {
			if names[indexName(image[first:end])] {
				return image[first:end], end == len(image)
			}
		}
	}
	return nil, len(image) == 0
}

// read loads the index file that lists the files in the given saved layers. It returns an empty index if that file is
// missing or damaged.
func (h History) read(layers []string) (x index) {
	f, err := os.Open(filepath.Join(string(h), indexName(layers)))
	if err != nil {
		return index{}
	}
	defer f.Close()
	plain, err := gzip.NewReader(f)
	if err != nil {
		return index{}
	}
	// Verify gzip's checksum before decoding, by reading to the end. Otherwise a damaged length field could make the
	// decoder allocate all memory.
	if _, err := io.Copy(io.Discard, plain); err != nil {
		return index{}
	}
	if err := plain.Reset(io.NewSectionReader(f, 0, math.MaxInt64)); err != nil {
		return index{}
	}
	if err := gob.NewDecoder(plain).Decode(&x); err != nil {
		return index{}
	}
	return x
}

func (h History) write(layers []string, x index) error {
	_ = os.Mkdir(string(h), 0o700) // If the directory is still missing, CreateTemp reports the error.
	f, err := os.CreateTemp(string(h), "")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	zip, _ := gzip.NewWriterLevel(f, gzip.BestSpeed) // The call fails only for an invalid level.
	if err := errors.Join(gob.NewEncoder(zip).Encode(x), zip.Close(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), filepath.Join(string(h), indexName(layers)))
}

// prune deletes the index files that are no longer needed. For the layers [a, b], it keeps the indexes of [a] and of
// [a, b].
func (h History) prune(layers []string) {
	names := h.names()
	delete(names, linksName)
	for i := range layers {
		delete(names, indexName(layers[:i+1]))
	}
	for name := range names {
		_ = os.Remove(filepath.Join(string(h), name)) // If the removal fails, the next save retries it.
	}
}
