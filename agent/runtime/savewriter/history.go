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

// History is a directory with an index for each saved layer of one container. The container must have no access to the
// directory.
//
// An index is named after the digests of its layer and of the container's saved layers below that layer. An index is
// therefore correct whether or not its save succeeded, and concurrent saves need no lock. If an index is missing or
// damaged, the only consequence is that a save writes more.
type History string

// index describes the files that result from a stack of saved layers.
type index struct {
	Listing listing
	// Weights holds, for each layer, the sum of record.weight over the entries that were written to the layer.
	Weights []int64
}

func indexName(layers []string) string {
	// A release that changes the meaning of an index has to change format, so that old indexes are not found.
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

// find returns the layers of an image that were saved from this container, up to the highest layer that has an index.
// complete is true if that layer is the image's top layer, or if the image has no layers.
func (h History) find(image []string) (own []string, complete bool) {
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

// read returns the index of a stack of layers. It returns an empty index if the file is missing or damaged.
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
	// Reading to the end verifies gzip's checksum. This comes before decoding, because a damaged count could make the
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

// prune keeps the index of each given layer and removes all other indexes.
func (h History) prune(layers []string) {
	names := h.names()
	for i := range layers {
		delete(names, indexName(layers[:i+1]))
	}
	for name := range names {
		_ = os.Remove(filepath.Join(string(h), name)) // If the removal fails, the next save retries it.
	}
}
