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

// History is a directory with an index for each saved layer of one container. The container must have no access to it.
//
// An index is named after the digests of its layer and of the container's layers below that. So it is right whatever has
// become of its save, and concurrent saves need no lock. If one is missing or damaged, a save only writes more.
type History string

// index describes the files that some layers have together.
type index struct {
	Listing listing
	Weights []int64 // for each layer, the sum of record.weight when it was written
}

func indexName(layers []string) string {
	const format = "1" // a release that changes the meaning of an index has to change this
	return fmt.Sprintf("%x", sha256.Sum256([]byte(format+strings.Join(layers, " "))))
}

func (h History) names() map[string]bool {
	entries, _ := os.ReadDir(string(h)) // it need not exist
	names := map[string]bool{}
	for _, e := range entries {
		names[e.Name()] = true
	}
	return names
}

// find returns the container's own layers among those of an image, up to the highest that has an index, and whether that is the top one.
func (h History) find(image []string) (own []string, complete bool) {
	names := h.names()
	for end := len(image); end > 0; end-- {
		for first := max(0, end-mostLayers); first < end; first++ {
			if names[indexName(image[first:end])] {
				return image[first:end], end == len(image)
			}
		}
	}
	return nil, len(image) == 0
}

// read returns the index of some layers, or that of no layers if it cannot.
func (h History) read(layers []string) (x index) {
	f, err := os.Open(filepath.Join(string(h), indexName(layers)))
	if err != nil {
		return index{}
	}
	defer f.Close()
	plain, err := gzip.NewReader(f)
	if err == nil { // the checksum is compared first, because a damaged count could make the decoder take all memory
		_, err = io.Copy(io.Discard, plain)
	}
	if err != nil || plain.Reset(io.NewSectionReader(f, 0, math.MaxInt64)) != nil || gob.NewDecoder(plain).Decode(&x) != nil {
		return index{}
	}
	return x
}

func (h History) write(layers []string, x index) error {
	_ = os.Mkdir(string(h), 0o700) // the next call fails unless it exists
	f, err := os.CreateTemp(string(h), "")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	zip, _ := gzip.NewWriterLevel(f, gzip.BestSpeed) // the level is valid
	if err := errors.Join(gob.NewEncoder(zip).Encode(x), zip.Close(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), filepath.Join(string(h), indexName(layers)))
}

// prune removes all indexes but those of some layers.
func (h History) prune(layers []string) {
	names := h.names()
	for i := range layers {
		delete(names, indexName(layers[:i+1]))
	}
	for name := range names {
		_ = os.Remove(filepath.Join(string(h), name)) // the next save tries again
	}
}
