package extract

import (
	"archive/tar"
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/test/cases"
)

func TestNamesThatMeanSomethingElseOnWindows(t *testing.T) {
	type example struct {
		Path     string
		Possible bool
	}
	for _, c := range cases.Read[example](t, "windows_names.json") {
		if got := possibleOnWindows(c.Path); got != c.Possible {
			t.Errorf("%q: got %v, want %v", c.Path, got, c.Possible)
		}
	}
}

// copyNames copies files whose content is their name from /out into dest.
func copyNames(t *testing.T, dest string, names ...string) error {
	t.Helper()
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	for _, name := range names {
		if err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: "out/" + name, Mode: 0o644, Size: int64(len(name)), ModTime: time.Unix(1e9, 0)}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write([]byte(name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return CopyFrom(t, data.Bytes(), &Target{From: "/out", To: dest}, true)
}

func ignoreCase(t *testing.T, may bool) {
	before := mayIgnoreCase
	mayIgnoreCase = may
	t.Cleanup(func() { mayIgnoreCase = before })
}

func TestHardLinksThatDifferInCaseAreReplacedOnLinux(t *testing.T) {
	dest := t.TempDir()
	if err := errors.Join(copyNames(t, dest, "a"), os.Link(filepath.Join(dest, "a"), filepath.Join(dest, "A")), copyNames(t, dest, "a", "A")); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dest, "A")); string(got) != "A" {
		t.Errorf("got %q, %v, want the content of A", got, err)
	}
}

// A hard link gives one file two names, as a file system that ignores case does.
func TestAFileDoesNotReplaceOneWhoseNameDiffersOnlyInCase(t *testing.T) {
	ignoreCase(t, true)
	for first, second := range map[string]string{"Makefile": "makefile", "\u00e9": "e\u0301"} {
		dest := t.TempDir()
		if err := errors.Join(copyNames(t, dest, first), os.Link(filepath.Join(dest, first), filepath.Join(dest, second))); err != nil {
			t.Fatal(err)
		}
		err := copyNames(t, dest, first, second)
		if got, _ := os.ReadFile(filepath.Join(dest, second)); err == nil || !strings.Contains(err.Error(), "same file") || string(got) != first {
			t.Errorf("got %q and %v, want the content of %q and an error", got, err, first)
		}
	}
}

func TestNamesThatDifferInCaseAreCopiedWhereTheyAreTwoFiles(t *testing.T) {
	ignoreCase(t, true)
	dest := t.TempDir()
	for range 2 { // the second copy finds both files there
		if err := copyNames(t, dest, "Makefile", "makefile"); err != nil {
			t.Fatal(err)
		}
	}
	if files, err := os.ReadDir(dest); err != nil || len(files) != 2 {
		t.Errorf("got %v, %v, want two files", files, err)
	}
}
