package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ecs/internal/atomicfile"
)

func TestOpeningADataDirRemovesAnUnfinishedFile(t *testing.T) {
	dir := t.TempDir()
	unfinished, err := atomicfile.Create(filepath.Join(dir, "keys"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer unfinished.Discard()
	d, err := OpenDataDir(dir, "n1")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if _, err := os.Stat(unfinished.Name()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want the temporary file to be gone", err)
	}
}

func TestDataDirBelongsToOneNodeAndOneProcess(t *testing.T) {
	dir := t.TempDir()
	first, err := OpenDataDir(dir, "n1")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := OpenDataDir(dir, "n1"); err == nil || !strings.Contains(err.Error(), "another process uses it") {
		t.Errorf("second opening: got %v, want an error with the reason", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenDataDir(dir, "n2"); err == nil || !strings.Contains(err.Error(), "belongs to node n1") {
		t.Errorf("other node: got %v, want an error with n1", err)
	}
	again, err := OpenDataDir(dir, "n1")
	if err != nil {
		t.Fatalf("same node again: got %v, want it back", err)
	}
	again.Close()
}
