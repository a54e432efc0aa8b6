package files

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"ecs/internal/sandbox"
	"ecs/test/cases"
)

// serving returns a client whose working directory is dir, and whose home is dir/home.
func serving(t *testing.T, dir string) sandbox.Client {
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	return sandbox.Client{Open: func(context.Context) (io.ReadWriteCloser, error) {
		ours, theirs := net.Pipe()
		calls.Go(func() {
			defer theirs.Close()
			Serve(sandbox.NewConn(theirs), dir, filepath.Join(dir, "home"))
		})
		return ours, nil
	}}
}

func kindOf(err error) sandbox.Kind {
	if e, ok := errors.AsType[*sandbox.Error](err); ok {
		return e.Kind
	}
	return ""
}

func TestFilesAreMadeMovedListedAndRemoved(t *testing.T) {
	dir, ctx := t.TempDir(), t.Context()
	c := serving(t, dir)
	_, written := c.WriteFile(ctx, sandbox.Place{Path: "~/a"}, 0, strings.NewReader("text"))
	_, moved := c.Move(ctx, sandbox.Place{Path: "home/a"}, "x/y/b")
	if err := errors.Join(written, moved, os.Symlink("x", filepath.Join(dir, "link"))); err != nil {
		t.Fatal(err)
	}
	var listed []string
	err := c.ReadDir(ctx, sandbox.Place{Path: "."}, 2, func(e sandbox.Entry) error {
		if listed = append(listed, strings.TrimPrefix(e.Path, dir)); e.LinksToDir != (e.Link == "x") {
			t.Errorf("got %+v", e)
		}
		return nil
	})
	if want := []string{"/home", "/link", "/x", "/x/y"}; err != nil || !slices.Equal(listed, want) {
		t.Errorf("got %q, %v; want %q", listed, err, want)
	}
	if _, err := c.MakeDir(ctx, sandbox.Place{Path: "x/y"}); kindOf(err) != sandbox.Exists {
		t.Errorf("a directory that exists: got %v", err)
	}
	if _, _, err := c.ReadFile(ctx, sandbox.Place{Path: "x"}); kindOf(err) != sandbox.Invalid {
		t.Errorf("reading a directory: got %v", err)
	}
	if err := c.Remove(ctx, sandbox.Place{Path: "x"}); err != nil {
		t.Error(err)
	}
	if _, err := c.Stat(ctx, sandbox.Place{Path: "x/y/b"}); kindOf(err) != sandbox.NoPath {
		t.Errorf("after its removal: got %v", err)
	}
}

// copyOut returns a new directory with a copy of what is at a path.
func copyOut(t *testing.T, path string) string {
	t.Helper()
	archive, _, err := serving(t, "/").Pack(t.Context(), sandbox.Place{Path: path}, true)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	return cases.Unpack(t, archive)
}

func TestTreesAreUnpackedAndPacked(t *testing.T) {
	cases.EachTree(t, func(t *testing.T, tree cases.Tree) {
		dir := t.TempDir()
		if err := serving(t, dir).Unpack(t.Context(), sandbox.Place{Path: "."}, tree.Tar(t)); err != nil {
			t.Fatal(err)
		}
		tree.Check(t, dir)
		tree.Check(t, copyOut(t, cases.Unpack(t, tree.Tar(t))+"/tree"))
	})
}

func TestAFileWithAWrongSizeIsPackedWhole(t *testing.T) {
	for _, path := range []string{"/proc/version", "/sys/devices/system/cpu/online"} {
		want, err := os.ReadFile(path)
		if got, _ := os.ReadFile(filepath.Join(copyOut(t, path), filepath.Base(path))); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: got %q, want %q, %v", path, got, want, err)
		}
	}
}

// FuzzUnpackedNames shows that no name leads out of the directory, and that a file replaces a link
// instead of writing through it.
func FuzzUnpackedNames(f *testing.F) {
	for _, name := range []string{"a/b", "../outside", "/outside", "a/../../outside", ".", "link"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		dir := t.TempDir()
		outside, inside := filepath.Join(dir, "outside"), filepath.Join(dir, "in")
		if err := errors.Join(os.WriteFile(outside, []byte("kept"), 0o600), os.Mkdir(inside, 0o700), os.Symlink(outside, filepath.Join(inside, "link"))); err != nil {
			t.Fatal(err)
		}
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		if w.WriteHeader(&tar.Header{Name: name, Mode: 0o600}) != nil || w.Close() != nil {
			return
		}
		_ = serving(t, dir).Unpack(t.Context(), sandbox.Place{Path: "in"}, &b)
		entries, _ := os.ReadDir(dir)
		if text, err := os.ReadFile(outside); err != nil || string(text) != "kept" || len(entries) != 2 {
			t.Errorf("%q has changed something outside: %q, %v, %v", name, text, err, entries)
		}
	})
}
