// Package overlaymount finds the layers of an image in the container engine's store, and mounts them. Mounting requires
// root privileges.
package overlaymount

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/mountinfo"
)

// Layers describes where the layers of an image are and how to mount them. It is stored as JSON, so that the agent can
// read it after a restart.
type Layers struct {
	Base string `json:"base"`
	// Lower lists the directories of the layers, top layer first. The paths are relative to Base to keep them short,
	// because Linux limits the options of a mount to one memory page.
	Lower []string `json:"lower"`
	// Options holds the mount options other than the directories.
	Options []string `json:"options"`
}

// LayersOf returns the read-only layers of a container's root mount m. It returns no layers if m is not an overlay.
//
// Docker keeps all layers two levels below one base directory, such as /var/lib/docker/overlay2. That holds for both
// its classic image store and its containerd store. LayersOf normally finds the base directory by going up two levels
// from the writable layer. But if an image has many layers, the mount's options contain only relative paths. LayersOf
// then uses driverDir, the directory of Docker's storage driver, as the base directory.
func LayersOf(m mountinfo.Mount, driverDir string) Layers {
	l := Layers{Base: driverDir}
	if upper := m.Option("upperdir"); filepath.IsAbs(upper) {
		l.Base = filepath.Dir(filepath.Dir(upper))
	}
	for option := range strings.SplitSeq(m.Options, ",") {
		name, value, _ := strings.Cut(option, "=")
		switch name {
		case "lowerdir", "lowerdir+":
			for dir := range strings.SplitSeq(mountinfo.Unescape(value), ":") {
				l.Lower = append(l.Lower, strings.TrimPrefix(dir, l.Base+"/"))
			}
		case "metacopy", "userxattr", "xino":
			l.Options = append(l.Options, option)
		}
	}
	// Add the option redirect_dir, which lets a program rename a directory that comes from the image. Programs expect
	// such a rename to work inside a volume, because Docker mounts volumes outside the overlay. A container that is
	// started without Docker has its volumes inside the overlay, so it needs the option.
	//
	// The kernel refuses to combine redirect_dir with userxattr, which is set if Docker runs in a user namespace.
	if !l.UserXattr() {
		l.Options = append(l.Options, "redirect_dir=on")
	}
	return l
}

// ImageDirs returns the full paths of the image's own layers, top layer first. It leaves out the first element of
// Lower, which is an extra layer that only provides the container's mount points.
func (l Layers) ImageDirs() (dirs []string) {
	for _, dir := range l.Lower[min(1, len(l.Lower)):] {
		if !filepath.IsAbs(dir) {
			dir = filepath.Join(l.Base, dir)
		}
		dirs = append(dirs, dir)
	}
	return dirs
}

// Isolated calls the function do on a thread that has its own mount namespace. The namespace ends with the call.
func Isolated(do func() error) error {
	done := make(chan error, 1)
	go func() {
		// The goroutine stays locked to its thread, so Go ends the thread when the goroutine ends. No other goroutine
		// can then run in the new mount namespace.
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() {
			// This is the main thread, which must not enter the new namespace. The main thread never ends, and
			// /proc/self shows its mounts as those of the whole process. So call Isolated again. That call gets another
			// thread, because this goroutine keeps the main thread locked.
			defer runtime.UnlockOSThread()
			done <- Isolated(do)
			return
		}
		err := unix.Unshare(unix.CLONE_NEWNS)
		if err == nil {
			err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, "")
		}
		if err != nil {
			done <- fmt.Errorf("make a mount namespace: %w", err)
			return
		}
		done <- do()
	}()
	return <-done
}

// UserXattr reports whether overlayfs keeps its own metadata in the extended attributes "user.overlay.*".
func (l Layers) UserXattr() bool { return slices.Contains(l.Options, "userxattr") }

// Mount mounts an overlay at root and opens it. The options name the overlay's directories, which may be relative to
// Base. Mount must be called from a function that Isolated runs. The returned file stays usable after the mount
// namespace has ended.
func (l Layers) Mount(root string, options ...string) (*os.File, error) {
	text := strings.Join(slices.Concat(options, l.Options), ",")
	if len(text) >= os.Getpagesize() {
		return nil, errors.New("mount the root file system: the image has too many layers")
	}
	err := unix.Chdir(l.Base) // Inside Isolated, this changes the working directory of this thread only.
	if err == nil {
		err = unix.Mount("overlay", root, "overlay", 0, text)
	}
	if err != nil {
		return nil, fmt.Errorf("mount the root file system at %s: %w", root, err)
	}
	return os.Open(root)
}

// Open returns the root directory of the image, for reading. No mount remains once the directory is closed.
func (l Layers) Open() (root *os.File, err error) {
	err = Isolated(func() error {
		if len(l.Lower) != 1 {
			// Any directory can serve as the mount point, because the mount namespace is private.
			root, err = l.Mount(l.Base, "lowerdir="+strings.Join(l.Lower, ":"))
			return err
		}
		// Linux refuses an overlay of one directory, so the only layer is opened directly.
		err = unix.Chdir(l.Base)
		if err == nil {
			root, err = os.Open(l.Lower[0])
		}
		return err
	})
	return root, err
}
