package unpackstore

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"ecs/agent/runtime/overlaymount"
	"ecs/internal/tarfile"

	"golang.org/x/sys/unix"
)

// topBytes estimates the disk space that an image needs besides its layers. That space holds the empty files and
// directories that serve as mount points, and the JSON files that describe the image.
const topBytes = 32 << 10

// writeTop fills dir, which becomes an extra overlay layer on top of the image's layers. It returns an estimate of the
// disk space that it has used.
//
// The extra layer has empty files and directories at the container's mount points, such as /etc/hosts and /proc. They
// hide any symbolic link that the image has at those paths, so that the image cannot redirect a mount. Docker Engine
// does the same (moby, daemon/initlayer).
func writeTop(ctx context.Context, dir string, below mergedDir) (bytes int64, err error) {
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
	if imageEtc := below.child("etc"); len(imageEtc) > 0 {
		err = cmp.Or(err, imageEtc.copyMetadata(etc))
	}
	created, restoreErr := below.restoreImplied(ctx, dir)
	return topBytes + created*tarfile.DiskBlock, cmp.Or(err, restoreErr)
}

// layerDir is a directory, such as /etc, as it exists in one layer of an image.
type layerDir struct {
	dir string
	// inherits is true if the layer has implied directories, and these should take their uid, gid and permissions from
	// lower layers. For example, /etc is implied if the layer's tar archive has an entry for /etc/hosts but none for
	// /etc. On the disk, an implied directory is marked with overlaymount.ImpliedMark.
	inherits bool
}

// mergedDir describes one directory of an image, such as /etc. It has an element for each layer that contains the
// directory, the topmost layer first. overlayfs shows these as a single directory, with the uid, gid and permissions
// from the topmost layer.
type mergedDir []layerDir

// child returns the subdirectory with the given name from each layer that has it, the topmost layer first. The result
// is empty if a container would not see such a subdirectory. child does not follow symbolic links.
func (m mergedDir) child(name string) (found mergedDir) {
	for _, l := range m {
		dirs, opaque := overlaymount.Subdirectory([]string{l.dir}, name, "trusted.overlay.")
		if len(dirs) > 0 {
			found = append(found, layerDir{dirs[0], l.inherits})
		}
		if opaque {
			break
		}
	}
	return found
}

// metadataSource returns the layer from which the directory gets its uid, gid and permissions. That is the topmost
// layer that sets these values itself, instead of inheriting them from a lower layer. If no layer sets them,
// metadataSource returns the topmost layer.
func (m mergedDir) metadataSource() layerDir {
	i := slices.IndexFunc(m, func(l layerDir) bool {
		return !l.inherits || !overlaymount.HasMark(l.dir, overlaymount.ImpliedMark)
	})
	return m[max(0, i)]
}

// copyMetadata copies the uid, gid, permissions and times of the image's directory m to the path dir. It uses the
// values that a container should see. It creates dir if necessary.
func (m mergedDir) copyMetadata(dir string) error {
	var st unix.Stat_t
	if err := cmp.Or(unix.Lstat(m.metadataSource().dir, &st), os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}
	return cmp.Or(
		os.Chown(dir, int(st.Uid), int(st.Gid)),
		unix.Chmod(dir, st.Mode&0o7777),
		unix.UtimesNano(dir, []unix.Timespec{st.Atim, st.Mtim}),
	)
}

// restoreImplied corrects the uid, gid and permissions of the implied directories inside m, at any depth. It returns
// the number of directories that it has created.
//
// A directory is implied if a layer's tar archive has files in it, but no entry for the directory itself. An implied
// directory should keep the metadata that it has in a lower layer. So restoreImplied creates a directory with that
// metadata in an extra layer, which is mounted above the image's layers. The parameter top is a path in that extra
// layer: if m is the image's /usr, then top is EXTRA_LAYER/usr.
//
// The directories cannot be corrected in their own layer. Other images may share that layer but have different lower
// layers, and so need different metadata.
func (m mergedDir) restoreImplied(ctx context.Context, top string) (created int64, err error) {
	seen := make(map[string]bool)
	for _, l := range m[:max(0, len(m)-1)] {
		if !l.inherits {
			continue
		}
		err = cmp.Or(err, overlaymount.EachEntry(ctx, l.dir, func(e fs.DirEntry) error {
			name := e.Name()
			if !e.IsDir() || seen[name] {
				return nil
			}
			child, copied := m.child(name), filepath.Join(top, name)
			info, _ := os.Lstat(copied)
			hiddenByTop := info != nil && !info.IsDir()
			if len(child) < 2 || hiddenByTop {
				return nil
			}
			seen[name] = true
			createdBelow, err := child.restoreImplied(ctx, copied)
			if err != nil || createdBelow == 0 && child.metadataSource() == child[0] {
				return err
			}
			created += createdBelow + 1
			return child.copyMetadata(copied)
		}))
	}
	return created, err
}
