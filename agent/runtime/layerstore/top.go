package layerstore

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// topBytes is about what writeTop and the records of an image take on a disk.
const topBytes = 32 << 10

// writeTop fills the directory that lies on top of an image's layers. As in Docker Engine (moby, daemon/initlayer), it
// hides what the image has at the paths on which something is mounted, so that no link can redirect those mounts.
// below has the directories of the layers, the lowest first.
func writeTop(dir string, below []string) (err error) {
	const mode = 0o755
	for _, name := range []string{"dev", "etc", "proc", "sys"} {
		path := filepath.Join(dir, name)
		err = cmp.Or(err, os.Mkdir(path, mode), os.Chmod(path, mode))
	}
	for _, name := range []string{".dockerenv", "etc/hostname", "etc/hosts", "etc/resolv.conf"} {
		path := filepath.Join(dir, name)
		err = cmp.Or(err, os.WriteFile(path, nil, mode), os.Chmod(path, mode))
	}
	etc := filepath.Join(dir, "etc")
	err = cmp.Or(err, os.Symlink("/proc/mounts", filepath.Join(etc, "mtab")))
	// An overlay shows the owner and the mode that a directory has in its highest layer.
	for _, layer := range slices.Backward(below) {
		var st unix.Stat_t
		if unix.Lstat(filepath.Join(layer, "etc"), &st) != nil {
			continue
		}
		if st.Mode&unix.S_IFMT == unix.S_IFDIR {
			err = cmp.Or(err, os.Chown(etc, int(st.Uid), int(st.Gid)), unix.Chmod(etc, st.Mode&0o7777))
		}
		break
	}
	return err
}
