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

// After a restart, both the sweeper and an attempt that is assigned again may remove the same container.
func TestTreeCanBeRemovedTwiceAtOnce(t *testing.T) {
	for range 20 {
		top := filepath.Join(t.TempDir(), "top")
		for _, name := range "abcdefghijklmnop" {
			if err := os.MkdirAll(filepath.Join(top, string(name), "x/y/z"), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		other := make(chan error)
		go func() { other <- removeTree(t.Context(), top) }()
		if err := errors.Join(removeTree(t.Context(), top), <-other); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Lstat(top); err == nil {
			t.Fatalf("%s is left", top)
		}
	}
}
