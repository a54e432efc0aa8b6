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

// These entries of a container's directory make up its root file system.
const (
	rootDir    = "root"
	upperDir   = "upper"
	workDir    = "work"
	layersFile = "layers.json"
)

// Image is what the root file system of a container is made of.
type Image struct {
	Layers  overlaymount.Layers
	Volumes []string // they become plain directories
}

// mount mounts the root file system of the container in dir and opens it. It must be called in overlaymount.Isolated.
func mount(l overlaymount.Layers, dir string, writable bool) (*os.File, error) {
	root, upper, lower := filepath.Join(dir, rootDir), filepath.Join(dir, upperDir), strings.Join(l.Lower, ":")
	options := []string{"lowerdir=" + upper + ":" + lower}
	if writable {
		// Without volatile, each removal writes the whole file system below to the disk. No container survives
		// its machine (Linux, Documentation/filesystems/overlayfs.rst, "Volatile mount").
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

// Fits reports whether the layers can be mounted for containers with a directory of about that name.
func (t *Reference) Fits(dir string) bool {
	const otherOptions = 200
	return len(strings.Join(t.Image.Layers.Lower, ":"))+2*len(dir)+otherOptions < os.Getpagesize()
}

// makeVolumes makes the directories of volumes that the image does not have.
func (i Image) makeVolumes(root string) error {
	for _, volume := range i.Volumes {
		dir, err := securejoin.SecureJoin(root, volume) // no process can change the links yet
		if err == nil {
			err = os.MkdirAll(dir, 0o755)
		}
		if err != nil {
			return fmt.Errorf("make the image's volume: %w", err)
		}
	}
	return nil
}
