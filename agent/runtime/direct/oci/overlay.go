package oci

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	securejoin "github.com/cyphar/filepath-securejoin"

	"ecs/agent/runtime/overlaymount"
)

// Each container has a directory on the host. These files and subdirectories in it are used to mount the container's
// root file system.
const (
	rootDir    = "root"
	upperDir   = "upper"
	workDir    = "work"
	layersFile = "layers.json"
)

// Image describes what the root file system of a container is made of.
type Image struct {
	Layers  overlaymount.Layers
	Volumes []string // Volumes lists the image's VOLUME paths. They are created as directories, not mounted.
}

// mount mounts and opens the root file system of the container whose directory is dir. It must be called in
// overlaymount.Isolated, which gives the thread its own mount namespace.
func mount(l overlaymount.Layers, dir string, writable bool) (*os.File, error) {
	root, upper, lower := filepath.Join(dir, rootDir), filepath.Join(dir, upperDir), strings.Join(l.Lower, ":")
	options := []string{"lowerdir=" + upper + ":" + lower}
	if writable {
		// Without the mount option "volatile", each removal of a container would sync the whole underlying file system.
		// With it, a crash of the machine can lose the container's writes. That is harmless, because no container
		// survives such a crash. See "Volatile mount" in Linux's Documentation/filesystems/overlayfs.rst.
		options = []string{"lowerdir=" + lower, "upperdir=" + upper, "workdir=" + filepath.Join(dir, workDir), "volatile"}
	}
	return l.Mount(root, options...)
}

// Layers returns the layers of the container's image.
func (c *Container) Layers() (l overlaymount.Layers, err error) {
	text, err := os.ReadFile(c.path(layersFile))
	if err == nil {
		err = json.Unmarshal(text, &l)
	}
	return l, err
}

// Fits reports whether the image has few enough layers to be mounted. The mount options contain the paths of all layers
// and of the container's directory, and the kernel limits the options to one memory page. dir is an example of a
// container's directory. Only its length matters.
func (t *Reference) Fits(dir string) bool {
	const otherOptions = 200
	return len(strings.Join(t.Image.Layers.Lower, ":"))+2*len(dir)+otherOptions < os.Getpagesize()
}

// makeVolumes creates the directory of each volume below root, unless the image already has it.
func (i Image) makeVolumes(root string) error {
	for _, volume := range i.Volumes {
		// The resolved path stays valid, because the container has no process yet that could change a symbolic link.
		dir, err := securejoin.SecureJoin(root, volume)
		if err == nil {
			err = os.MkdirAll(dir, 0o755)
		}
		if err != nil {
			return fmt.Errorf("make the image's volume: %w", err)
		}
	}
	return nil
}

// UpperDir returns the directory with the files that the container has changed.
func (c *Container) UpperDir() string { return c.path(upperDir) }
