// Package overlaymount finds the layers of an image in the engine's store, and mounts them. Mounting needs root.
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

// Layers are the layers of an image. They are stored as JSON for later processes of the agent.
type Layers struct {
	Base string `json:"base"`
	// Lower are relative to Base, the top one first. The options of a mount must fit into a page.
	Lower   []string `json:"lower"`
	Options []string `json:"options"` // the other options of the mount
}

// LayersOf returns the layers below a container's own, or none if the mount is no overlay. Both image stores
// have each layer two levels below one directory, and name them relative to it if there are many.
func LayersOf(m mountinfo.Mount, driverDir string) Layers {
	l := Layers{Base: driverDir}
	if upper := m.Option("upperdir"); filepath.IsAbs(upper) {
		l.Base = filepath.Dir(filepath.Dir(upper))
	}
	for option := range strings.SplitSeq(m.Options, ",") {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "lowerdir", "lowerdir+":
			for dir := range strings.SplitSeq(mountinfo.Unescape(value), ":") {
				l.Lower = append(l.Lower, strings.TrimPrefix(dir, l.Base+"/"))
			}
		case "index", "metacopy", "userxattr", "xino":
			l.Options = append(l.Options, option)
		}
	}
	// With redirect_dir, a directory of the image can be renamed. Programs count on that in the image's volumes,
	// which the engine copies out of the image. The kernel refuses it to an engine in a user namespace.
	if !l.UserXattr() {
		l.Options = append(l.Options, "redirect_dir=on")
	}
	return l
}

// ImageDirs returns the full paths of the image's own layers, the top one first. It leaves out the layer that is put on
// top of every image for the mount points.
func (l Layers) ImageDirs() (dirs []string) {
	for _, dir := range l.Lower[min(1, len(l.Lower)):] {
		if !filepath.IsAbs(dir) {
			dir = filepath.Join(l.Base, dir)
		}
		dirs = append(dirs, dir)
	}
	return dirs
}

// Isolated calls the function do on a thread with a mount namespace of its own, which ends with the call.
func Isolated(do func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // a goroutine that ends with this lock ends its thread
		if unix.Gettid() == os.Getpid() {
			// The main thread would stay, and /proc/self would show its namespace.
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

// UserXattr reports whether overlayfs keeps its marks in the attributes "user.overlay.*".
func (l Layers) UserXattr() bool { return slices.Contains(l.Options, "userxattr") }

// Mount mounts an overlay at root and opens it. The options name its directories, which may be relative to Base.
// It must be called in Isolated. The file stays usable after the end of the namespace.
func (l Layers) Mount(root string, options ...string) (*os.File, error) {
	text := strings.Join(slices.Concat(options, l.Options), ",")
	if len(text) >= os.Getpagesize() {
		return nil, errors.New("mount the root file system: the image has too many layers")
	}
	err := unix.Chdir(l.Base) // of this thread alone
	if err == nil {
		err = unix.Mount("overlay", root, "overlay", 0, text)
	}
	if err != nil {
		return nil, fmt.Errorf("mount the root file system at %s: %w", root, err)
	}
	return os.Open(root)
}

// Open returns the root directory of the image, for reading. Closing it leaves nothing behind.
func (l Layers) Open() (root *os.File, err error) {
	err = Isolated(func() error {
		if len(l.Lower) != 1 {
			root, err = l.Mount(l.Base, "lowerdir="+strings.Join(l.Lower, ":")) // any directory would do in this namespace
		} else if err = unix.Chdir(l.Base); err == nil { // Linux refuses an overlay of one directory
			root, err = os.Open(l.Lower[0])
		}
		return err
	})
	return root, err
}
