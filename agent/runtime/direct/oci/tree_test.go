package oci

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestTreeDeeperThanTheLimitOfOpenFilesIsRemoved(t *testing.T) {
	top, outside := t.TempDir(), t.TempDir()
	deep, kept := top+strings.Repeat("/d", 500), filepath.Join(outside, "kept")
	var limit syscall.Rlimit
	err := errors.Join(os.MkdirAll(deep, 0o700), os.MkdirAll(top+"/d/e/f", 0o700), os.WriteFile(kept, nil, 0o600),
		os.Symlink(outside, deep+"/link"), syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	if err = errors.Join(err, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 100, Max: limit.Max})); err != nil {
		t.Fatal(err)
	}
	err = errors.Join(removeTree(t.Context(), top), syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
	_, gone := os.Stat(top)
	if _, lost := os.Stat(kept); err != nil || gone == nil || lost != nil {
		t.Errorf("got %v; the tree: %v; the file behind a link: %v", err, gone, lost)
	}
}
