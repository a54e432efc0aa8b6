package files

import (
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"strings"
)

func newChecksum() hash.Hash32 { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

// suffixOf returns the end of the name of a tar with that checksum.
func suffixOf(sum hash.Hash32) string { return fmt.Sprintf("-%08x", sum.Sum32()) }

// Verify returns an error unless the file at a path from Receive still has what was received.
func Verify(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	sum := newChecksum()
	if _, err := io.Copy(sum, f); err != nil {
		return err
	}
	if !strings.HasSuffix(path, suffixOf(sum)) {
		return errors.New("its checksum does not match")
	}
	return nil
}
