package oci

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/overlaymount"
)

// An image builder's mount can leak into another mount namespace, and stay there (moby/moby#37970).
func TestALayerThatAnotherOverlayUsesPreventsNoStart(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("mounting needs root")
	}
	dir := t.TempDir()
	for _, name := range []string{"base", "layer", "leaked", "leaked-work", rootDir, upperDir, workDir} {
		if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	layers := overlaymount.Layers{Base: dir, Lower: []string{"layer", "base"}}
	err := overlaymount.Isolated(func() error {
		leaked, err := layers.Mount(dir+"/leaked", "lowerdir=base,upperdir=layer,workdir=leaked-work")
		if err != nil {
			return err
		}
		defer leaked.Close()
		root, err := mount(layers, dir)
		if err != nil {
			return err
		}
		return errors.Join(root.Close(), unix.Unmount(filepath.Join(dir, rootDir), unix.MNT_DETACH))
	})
	if err != nil {
		t.Fatal(err)
	}
}
