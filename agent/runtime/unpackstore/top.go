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

// writeTop fills the directory that is mounted above an image's layers. This directory hides whatever the image has at
// the container's mount points, so that no symbolic link in the image can redirect a mount. Docker Engine does the same
// (moby, daemon/initlayer). writeTop returns an estimate of the disk space that it has used.
func writeTop(ctx context.Context, dir string, below merged) (bytes int64, err error) {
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
	if theirs := below.child("etc"); len(theirs) > 0 {
		err = cmp.Or(err, theirs.copyMetadata(etc))
	}
	made, restoreErr := below.restoreImplied(ctx, dir)
	return topBytes + made*tarfile.DiskBlock, cmp.Or(err, restoreErr)
}

// level is one layer's copy of a directory. An overlay combines the copies from all layers into one directory.
type level struct {
	dir string
	// inherits is true if the layer has directories that should take their owner and mode from lower layers. These are
	// the directories for which the layer's tar had no entry. They are marked with overlaymount.ImpliedMark.
	inherits bool
}

// merged lists the copies of one directory in the layers of an image, topmost layer first. overlayfs shows them as a
// single directory, with the owner and the mode of the topmost copy.
type merged []level

// child returns each layer's copy of the subdirectory with the given name, the topmost first. The result is empty if
// the overlay has no such subdirectory. child does not follow symbolic links.
func (m merged) child(name string) (found merged) {
	for _, l := range m {
		dirs, opaque := overlaymount.Subdirectory([]string{l.dir}, name, "trusted.overlay.")
		if len(dirs) > 0 {
			found = append(found, level{dirs[0], l.inherits})
		}
		if opaque {
			break
		}
	}
	return found
}

// listed returns the copy that determines the directory's owner and mode in the container. That is the topmost copy
// that had its own entry in its layer's tar. The other copies were created only to hold files. If no copy had an entry,
// listed returns the topmost copy.
func (m merged) listed() level {
	i := slices.IndexFunc(m, func(l level) bool {
		return !l.inherits || !overlaymount.HasMark(l.dir, overlaymount.ImpliedMark)
	})
	return m[max(0, i)]
}

// copyMetadata creates dir if it is missing. It gives dir the owner, the mode and the times that the directory m should
// have in the container. The method listed chooses which layer's copy provides them.
func (m merged) copyMetadata(dir string) error {
	var st unix.Stat_t
	if err := cmp.Or(unix.Lstat(m.listed().dir, &st), os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}
	return cmp.Or(
		os.Chown(dir, int(st.Uid), int(st.Gid)),
		unix.Chmod(dir, st.Mode&0o7777),
		unix.UtimesNano(dir, []unix.Timespec{st.Atim, st.Mtim}),
	)
}

// restoreImplied corrects the owner and the mode of the implied directories inside m. A directory is implied if a
// layer's tar has files in it but no entry for the directory itself. It should keep the owner and the mode that it has
// in a lower layer. restoreImplied therefore recreates the directory with that owner and mode inside top, which is
// mounted above all layers. It returns the number of directories that it has created.
//
// The directories cannot be corrected in the layer itself. Other images may share the layer but have different lower
// layers, and so need different metadata.
func (m merged) restoreImplied(ctx context.Context, top string) (made int64, err error) {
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
			below, err := child.restoreImplied(ctx, copied)
			if err != nil || below == 0 && child.listed() == child[0] {
				return err
			}
			made += below + 1
			return child.copyMetadata(copied)
		}))
	}
	return made, err
}
