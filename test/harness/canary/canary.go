// Package canary looks for secrets of a test in places where they must not be.
package canary

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ecs/internal/tarfile/packed"
)

// New returns a random text that occurs nowhere else.
func New() string { return "canary-" + rand.Text() }

// Set has texts from New, each by a name for messages.
type Set map[string]string

// Found returns the sorted names of the texts that are in b, as they are or in base64.
func (all Set) Found(b []byte) (names []string) {
	for name, text := range all {
		forms := [][]byte{[]byte(text)}
		for shift := range 3 {
			// The characters at both ends depend on what is around the text.
			coded := base64.StdEncoding.AppendEncode(nil, []byte(strings.Repeat("x", shift)+text))
			forms = append(forms, coded[4:len(coded)-4])
		}
		if slices.ContainsFunc(forms, func(form []byte) bool { return bytes.Contains(b, form) }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// InFiles looks into every file below a directory, and unpacks those that are compressed with gzip or zstd.
// It returns a text "PATH contains NAMES" for each file in which it has found something.
func (all Set) InFiles(t *testing.T, dir string) (places []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return nil // daemons remove files meanwhile
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return nil
		}
		if plain, _, err := packed.NewReader(bufio.NewReader(bytes.NewReader(b))); err == nil {
			unpacked, _ := io.ReadAll(plain) // a file that is being written has no end yet
			b = append(unpacked, b...)
		}
		if names := all.Found(b); len(names) > 0 {
			places = append(places, path+" contains "+strings.Join(names, ", "))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return places
}
