package node

import (
	"strings"
	"testing"
)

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
