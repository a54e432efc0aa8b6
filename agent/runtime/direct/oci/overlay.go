package oci

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	securejoin "github.com/cyphar/filepath-securejoin"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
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
	// Resumed is true if the image holds the saved files of a sandbox. The sandbox may have deleted or replaced any
	// file, even /etc/passwd or a volume's directory.
	Resumed bool
}

// busyTimeout is how long mount retries while Linux reports that a directory is in use.
const busyTimeout = 2 * time.Second

// mount mounts and opens the root file system of the container whose directory is dir. It must be called in
// overlaymount.Isolated, which gives the thread its own mount namespace.
func mount(l overlaymount.Layers, dir string) (*os.File, error) {
	// The overlayfs option index=on keeps the image's hard links intact when a linked file is changed. That matters
	// most for a resumed sandbox, because all of its files are then part of its image.
	//
	// With index=on, the mount fails with EBUSY if a layer is also the upper directory of another overlay. Docker
	// writes layers through overlays, and one of those can linger in another mount namespace. It usually ends within a
	// moment, so the loop retries.
	for began := time.Now(); time.Since(began) < busyTimeout; time.Sleep(busyTimeout / 100) {
		root, err := mountOnce(l, dir, "index=on")
		if !errors.Is(err, unix.EBUSY) {
			return root, err
		}
	}
	if _, err := os.Lstat(filepath.Join(dir, workDir, "index")); err == nil {
		// This container was mounted with index=on before, so overlayfs may keep changes to hard-linked files in its
		// index directory. Falling back to index=off would hide those changes.
		return mountOnce(l, dir, "index=on")
	}
	return mountOnce(l, dir, "index=off")
}

// mountOnce tries once to mount the root file system. Linux's Documentation/filesystems/overlayfs.rst explains the
// options.
func mountOnce(l overlaymount.Layers, dir, index string) (*os.File, error) {
	// A mount with the option "volatile" leaves a marker, even if it fails. Linux refuses to mount the same directories
	// again until the marker is removed.
	if err := os.RemoveAll(filepath.Join(dir, workDir, "work/incompat/volatile")); err != nil {
		return nil, err
	}
	return l.Mount(filepath.Join(dir, rootDir),
		"lowerdir="+strings.Join(l.Lower, ":"),
		"upperdir="+filepath.Join(dir, upperDir),
		"workdir="+filepath.Join(dir, workDir),
		// Without "volatile", each removal of a container would sync the whole underlying file system. With it, a crash
		// of the machine can lose the container's writes. That is harmless, because no container survives a crash.
		"volatile",
		index,
	)
}

// reopenRoot opens the root file system of a container that an earlier agent process has started. It must be called
// with c.mu held.
//
// If the container has ended, reopenRoot mounts its overlay again. That mount must be writable, although the agent only
// reads from it. A read-only overlay ignores overlayfs's index, which holds the changes to hard-linked files.
func (c *Container) reopenRoot() (root *os.File, err error) {
	if c.init != nil {
		root, err = c.init.openRoot()
		if !errors.Is(err, unix.ESRCH) {
			return root, err
		}
	}
	// The container's processes have ended, and its mount has disappeared with them. Mount the overlay again.
	l, err := c.Layers()
	if err != nil {
		return nil, err
	}
	err = overlaymount.Isolated(func() (err error) {
		root, err = mount(l, c.dir)
		return err
	})
	return root, err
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

// makeVolumes creates a directory for each of the image's volumes, unless that directory already exists. root is the
// host path of the container's root file system.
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

// moveAccountFilesAside renames the container's /etc/passwd and /etc/group if they could prevent its start. For
// example, a named pipe at one of these paths would block the start forever. ecs-init moves the files back later. root
// is the path of the container's root directory.
//
// The renames cannot reach the host's files, because the container's /etc is never a symbolic link. Docker and the
// agent both put a layer on top of every image, and /etc is a real directory in that layer.
func moveAccountFilesAside(root string) error {
	for _, name := range initwire.AccountFiles {
		info, err := os.Lstat(root + name)
		if err != nil || initwire.IsPlainAccountFile(info.Mode(), info.Size()) {
			continue
		}
		// Remove whatever is at the file's new path, because the sandbox may have created a file or directory there.
		if err := os.RemoveAll(root + initwire.Aside(name)); err != nil {
			return err
		}
		if err := os.Rename(root+name, root+initwire.Aside(name)); err != nil {
			return err
		}
	}
	return nil
}

// UpperDir returns the directory with the files that the container has changed.
func (c *Container) UpperDir() string { return c.path(upperDir) }

// WorkDir returns the work directory of the container's overlay.
func (c *Container) WorkDir() string { return c.path(workDir) }
