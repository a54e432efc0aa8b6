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

// topBytes is about what the mount points and the records of an image take on a disk.
const topBytes = 32 << 10

// writeTop fills the directory that lies on top of an image's layers. As in Docker Engine (moby, daemon/initlayer), it
// hides what the image has at the paths on which something is mounted, so that no link can redirect those mounts.
// It returns about how many bytes that takes.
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
		err = cmp.Or(err, theirs.imitate(etc))
	}
	made, failed := below.restoreImplied(ctx, dir)
	return topBytes + made*tarfile.DiskBlock, cmp.Or(err, failed)
}

// level is a directory of one layer.
type level struct {
	dir      string
	inherits bool // the layer has directories with overlaymount.ImpliedMark, which are to look like those of lower layers
}

// merged has the directories that an overlay shows as one, the top one first. The overlay takes the owner and the mode from that one.
type merged []level

// child returns a subdirectory, which is empty if the overlay has none of that name. It follows no link.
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

// listed returns the level whose owner and mode the directory should have.
func (m merged) listed() level {
	return m[max(0, slices.IndexFunc(m, func(l level) bool { return !l.inherits || !overlaymount.HasMark(l.dir, overlaymount.ImpliedMark) }))]
}

// imitate makes a directory that looks like m.
func (m merged) imitate(dir string) error {
	var st unix.Stat_t
	if err := cmp.Or(unix.Lstat(m.listed().dir, &st), os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}
	return cmp.Or(os.Chown(dir, int(st.Uid), int(st.Gid)), unix.Chmod(dir, st.Mode&0o7777), unix.UtimesNano(dir, []unix.Timespec{st.Atim, st.Mtim}))
}

// restoreImplied covers the implied directories below m with their likes from lower layers, which it makes below top. It
// returns how many directories that takes. The layers themselves can't be changed, because other images have them on other bases.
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
			if info, _ := os.Lstat(copied); len(child) < 2 || info != nil && !info.IsDir() {
				return nil
			}
			seen[name] = true
			below, err := child.restoreImplied(ctx, copied)
			if err != nil || below == 0 && child.listed() == child[0] {
				return err
			}
			made += below + 1
			return child.imitate(copied)
		}))
	}
	return made, err
}
