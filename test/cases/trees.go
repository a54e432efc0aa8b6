package cases

import (
	"archive/tar"
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"
)

// changed is the time of every entry. It has a fraction of a second, because make compares those.
var changed = time.Unix(1e9, 25e7).UTC()

// Tree is a directory with the name "tree" that is copied into or out of a container.
type Tree struct {
	Name    string
	Entries []struct {
		Path, Link    string // the path of a directory ends with a slash
		Mode, Arrives string // in octal; Arrives is set if the copy has another mode
		Size          int
	}
}

// EachTree runs a subtest for each tree.
func EachTree(t *testing.T, test func(*testing.T, Tree)) {
	for _, tree := range Read[Tree](t, "trees.json") {
		t.Run(tree.Name, func(t *testing.T) { test(t, tree) })
	}
}

func content(size int) []byte { return bytes.Repeat([]byte("abcdefg"), size/7+1)[:size] }

// Tar returns the tree with all bits of its modes.
func (tree Tree) Tar(t *testing.T) *bytes.Buffer {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range tree.Entries {
		mode, err := strconv.ParseInt(e.Mode, 8, 64)
		h := &tar.Header{Format: tar.FormatPAX, Name: e.Path, Linkname: e.Link, Mode: mode, Size: int64(e.Size), ModTime: changed}
		if e.Link != "" {
			h.Typeflag = tar.TypeSymlink
		}
		if err = cmp.Or(err, w.WriteHeader(h)); err == nil {
			_, err = w.Write(content(e.Size))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return &b
}

// Unpack returns a new directory with the files of a tar. It uses the system's tar, which keeps all bits of the modes.
func Unpack(t *testing.T, archive io.Reader) (dir string) {
	t.Helper()
	cmd := exec.Command("tar", "xpf", "-")
	cmd.Dir, cmd.Stdin = t.TempDir(), archive
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("tar: %v: %s", err, out)
	}
	return cmd.Dir
}

// Script returns a shell script that describes a copy of the tree in the working directory, and its correct output.
func (tree Tree) Script() (script, want string) {
	for _, e := range tree.Entries {
		script += fmt.Sprintf("TZ=UTC stat -c '%%n %%a %%y' '%s'\n", e.Path)
		want += fmt.Sprintln(e.Path, cmp.Or(e.Arrives, e.Mode), changed.Format("2006-01-02 15:04:05.000000000 -0700"))
		if e.Link != "" {
			script += fmt.Sprintf("readlink '%s'\n", e.Path)
			want += e.Link + "\n"
		} else if !strings.HasSuffix(e.Path, "/") {
			script += fmt.Sprintf("sha256sum <'%s'\n", e.Path)
			want += fmt.Sprintf("%x  -\n", sha256.Sum256(content(e.Size)))
		}
	}
	return script, want
}

// Check fails the test unless dir has a correct copy of the tree.
func (tree Tree) Check(t *testing.T, dir string) {
	t.Helper()
	script, want := tree.Script()
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir = dir
	if got, err := cmd.CombinedOutput(); string(got) != want {
		t.Errorf("got %v and\n%swant\n%s", err, got, want)
	}
}
