package container

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDiskUseCountsWhatFilesOccupy(t *testing.T) {
	root := t.TempDir()
	top := filepath.Join(root, "upper")
	write := func(name string, size int) {
		t.Helper()
		path := filepath.Join(top, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("a/b/file", 1_000_000)
	if err := os.Link(filepath.Join(top, "a/b/file"), filepath.Join(top, "again")); err != nil {
		t.Fatal(err)
	}
	write("sparse", 0)
	if err := os.Truncate(filepath.Join(top, "sparse"), 1<<40); err != nil {
		t.Fatal(err)
	}
	write("../outside", 5_000_000)
	for _, link := range []string{"out", "a/out"} {
		if err := os.Symlink(root, filepath.Join(top, link)); err != nil {
			t.Fatal(err)
		}
	}
	if err := unix.Mkfifo(filepath.Join(top, "pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{".", "out/upper", "pipe", "missing"} {
		var use diskUse
		if err := use.tree(t.Context(), top, name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if want := map[string]int64{".": 1_000_000}[name]; use.bytes < want || use.bytes > want+100_000 {
			t.Errorf("%s: got %d bytes, want about %d", name, use.bytes, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := new(diskUse).tree(ctx, top, "."); err == nil {
		t.Error("got no error after the end of the context")
	}
	deleted, err := os.Create(filepath.Join(top, "deleted"))
	if err != nil {
		t.Fatal(err)
	}
	defer deleted.Close()
	if _, err := deleted.WriteString(strings.Repeat("x", 3_000_000)); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(deleted.Name()); err != nil {
		t.Fatal(err)
	}
	var use diskUse
	if use.deletedFiles(t.Context(), []int{os.Getpid()}); use.bytes < 3_000_000 {
		t.Errorf("got %d bytes in deleted files that are open, want 3000000", use.bytes)
	}
}
