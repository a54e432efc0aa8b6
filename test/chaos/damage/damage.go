// Package damage damages files as a bad disk or a careless operator would.
//
// It hits only bytes that are not zero, because files may be preallocated with zeros, and damage
// to those would prove nothing.
package damage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
)

// ErrNoFile means that no file with content matches.
var ErrNoFile = errors.New("there is no file to damage")

// Way is one way to damage a file, of which the byte at an offset is in use and has the value old.
// It returns what it has done, after it has seen the effect.
type Way func(rng *rand.Rand, f *os.File, at int64, old byte) (string, error)

// Change changes one byte.
func Change(rng *rand.Rand, f *os.File, at int64, old byte) (string, error) {
	changed, got := old^byte(1+rng.IntN(255)), []byte{old}
	if _, err := f.WriteAt([]byte{changed}, at); err != nil {
		return "", err
	}
	if _, err := f.ReadAt(got, at); err != nil || got[0] != changed {
		return "", errors.Join(errOvertaken, err)
	}
	return fmt.Sprintf("byte %d changed from %#02x to %#02x", at, old, changed), nil
}

// Cut removes the end of the file, with at least one byte that is in use.
func Cut(_ *rand.Rand, f *os.File, at int64, _ byte) (string, error) {
	return fmt.Sprintf("cut to %d bytes", at), f.Truncate(at)
}

// Delete removes the file.
func Delete(_ *rand.Rand, f *os.File, _ int64, _ byte) (string, error) {
	return "deleted", os.Remove(f.Name())
}

// InTail returns a Way that hits only the last bytes of what was written to a file, at most size
// of them. It is for logs, whose beginning may be obsolete.
func InTail(size int, way Way) Way {
	return func(rng *rand.Rand, f *os.File, _ int64, _ byte) (string, error) {
		content, err := io.ReadAll(io.NewSectionReader(f, 0, math.MaxInt64))
		if err != nil {
			return "", err
		}
		content = bytes.TrimRight(content, "\x00")
		from := max(0, len(content)-size)
		at, found := usedByte(rng, content[from:])
		if !found {
			return "", errOvertaken
		}
		return way(rng, f, int64(from+at), content[from+at])
	}
}

// errOvertaken means that the file's owner has left nothing to damage.
var errOvertaken = errors.New("the file is empty or was rewritten")

// One damages one file below dir, and returns its path relative to dir and what was done. It draws
// one of the patterns, and then one of the files that match it. If there is none it tries the other
// patterns. The owner of the files may be running.
func One(rng *rand.Rand, way Way, dir string, patterns ...string) (name, done string, err error) {
	for _, p := range rng.Perm(len(patterns)) {
		names, err := fs.Glob(os.DirFS(dir), patterns[p])
		if err != nil {
			return "", "", err
		}
		for _, i := range rng.Perm(len(names)) {
			done, err := file(rng, way, filepath.Join(dir, names[i]))
			if !errors.Is(err, errOvertaken) && !errors.Is(err, fs.ErrNotExist) {
				return names[i], done, err
			}
		}
	}
	return "", "", fmt.Errorf("%w: %v in %s", ErrNoFile, patterns, dir)
}

func file(rng *rand.Rand, way Way, path string) (string, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	content, err := io.ReadAll(f)
	if err != nil {
		return "", err
	}
	at, found := usedByte(rng, content)
	if !found {
		return "", errOvertaken
	}
	return way(rng, f, int64(at), content[at])
}

// usedByte draws the offset of one of the bytes that are not zero.
func usedByte(rng *rand.Rand, content []byte) (at int, found bool) {
	used := len(content) - bytes.Count(content, []byte{0})
	if used == 0 {
		return 0, false
	}
	for skip := rng.IntN(used); ; at++ {
		if content[at] == 0 {
			continue
		}
		if skip == 0 {
			return at, true
		}
		skip--
	}
}

// Possible reports whether a file below dir matches one of the patterns.
func Possible(dir string, patterns ...string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		names, _ := fs.Glob(os.DirFS(dir), pattern) // One reports an invalid pattern
		return len(names) > 0
	})
}
