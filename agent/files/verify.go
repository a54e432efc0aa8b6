package files

import (
	"context"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"strings"
)

// verifyStep is how many bytes Verify reads before it looks at its context again.
const verifyStep = 1 << 20

func newChecksum() hash.Hash32 { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

// suffixOf returns the end of the name of a tar with that checksum.
func suffixOf(sum hash.Hash32) string { return fmt.Sprintf("-%08x", sum.Sum32()) }

// Verify returns an error unless the file at a path from Receive still has what was received. It
// gives up when ctx ends, because the file can have gigabytes.
func Verify(ctx context.Context, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	sum := newChecksum()
	for err == nil {
		if err = context.Cause(ctx); err == nil {
			_, err = io.CopyN(sum, f, verifyStep)
		}
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	if !strings.HasSuffix(path, suffixOf(sum)) {
		return errors.New("its checksum does not match")
	}
	return nil
}
