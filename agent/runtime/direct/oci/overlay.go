package oci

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

// These entries of a container's directory make up its root file system.
const (
	rootDir    = "root"
	upperDir   = "upper"
	workDir    = "work"
	layersFile = "layers.json"
)

// layers are the layers of an image. A later process of the agent reads them from layersFile.
type layers struct {
	Base string `json:"base"`
	// Lower are relative to Base, the top one first. The options of a mount must fit into a page.
	Lower   []string `json:"lower"`
	Options []string `json:"options"` // the other options of the mount
}

// layersOf returns the layers below a container's own, or none if the mount is no overlay. Both image stores
// have each layer two levels below one directory, and name them relative to it if there are many.
func layersOf(m mountinfo.Mount, driverDir string) layers {
	l := layers{Base: driverDir}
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
	if !slices.Contains(l.Options, "userxattr") {
		l.Options = append(l.Options, "redirect_dir=on")
	}
	return l
}

// isolated calls the function do on a thread with a mount namespace of its own, which ends with the call.
func isolated(do func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // a goroutine that ends with this lock ends its thread
		if unix.Gettid() == os.Getpid() {
			// The main thread would stay, and /proc/self would show its namespace.
			defer runtime.UnlockOSThread()
			done <- isolated(do)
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

// mount mounts the root file system of the container in dir and opens it. It must be called in isolated. The
// file stays usable after the end of the namespace.
func (l layers) mount(dir string, writable bool) (*os.File, error) {
	root, upper, lower := filepath.Join(dir, rootDir), filepath.Join(dir, upperDir), strings.Join(l.Lower, ":")
	options := []string{"lowerdir=" + upper + ":" + lower}
	if writable {
		// Without volatile, each removal writes the whole file system below to the disk. No container survives
		// its machine (Linux, Documentation/filesystems/overlayfs.rst, "Volatile mount").
		options = []string{"lowerdir=" + lower, "upperdir=" + upper, "workdir=" + filepath.Join(dir, workDir), "volatile"}
	}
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

// Fits reports whether the layers can be mounted for containers with a directory of about that name.
func (t *Template) Fits(dir string) bool {
	const otherOptions = 200
	return len(strings.Join(t.layers.Lower, ":"))+2*len(dir)+otherOptions < os.Getpagesize()
}

// makeVolumes makes the directories of volumes that the image does not have.
func (t *Template) makeVolumes(root string) error {
	if len(t.volumes) == 0 {
		return nil
	}
	inside, err := os.OpenRoot(root)
	if err != nil {
		return err
	}
	defer inside.Close()
	for _, dir := range t.volumes { // the kernel names mount points without links
		if _, err := inside.Lstat(dir[1:]); err == nil {
			continue
		}
		if err := inside.MkdirAll(dir[1:], 0o755); err != nil {
			return fmt.Errorf("make the image's volume: %w", err)
		}
	}
	return nil
}
