package savewriter

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/overlaymount"
)

// unpackedWalker calls visit for the files of the image layers that Source.Unpacked lists. Unlike a container's files,
// these files never change. It is therefore safe to open them by path: nothing can swap a directory for a symbolic
// link.
type unpackedWalker struct {
	from  *Source
	visit func(*entry) error
}

// The method content walks the entries of one directory of the image. The argument at is the directory's path in the
// image. Each layer can have its own version of that directory. The argument dirs lists the versions in the layers that
// are being merged (Source.Unpacked), top layer first. The argument below lists those in the image's lower layers
// (Source.Below).
func (w unpackedWalker) content(ctx context.Context, at string, dirs, below []string) error {
	for i, dir := range dirs {
		err := overlaymount.EachEntry(ctx, dir, func(e fs.DirEntry) error {
			if anyHas(dirs[:i], e.Name()) {
				return nil
			}
			return w.child(ctx, path.Join(at, e.Name()), dirs[i:], below)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func anyHas(dirs []string, name string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		return unix.Lstat(path.Join(dir, name), new(unix.Stat_t)) == nil
	})
}

// The method child passes one entry of the directory dirs[0] to w.visit, and descends into it if it is a directory. The
// argument at is the entry's path in the image.
func (w unpackedWalker) child(ctx context.Context, at string, dirs, below []string) (err error) {
	e, name := &entry{path: at}, path.Base(at)
	if strings.HasPrefix(name, whiteoutPrefix) {
		return nil // Only metadata, such as that of AUFS, has such a name in an unpacked layer.
	}
	if err := checkPath(at, strings.Count(at, "/")+1); err != nil {
		return err
	}
	e.handle, err = unix.Open(path.Join(dirs[0], name), unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(e.handle)
		err = unix.Fstat(e.handle, &e.stat)
	}
	switch {
	case err != nil:
		return unreadable(at, err)
	case e.kind() == unix.S_IFDIR:
		return w.descend(ctx, e, dirs, below)
	case e.kind() == unix.S_IFSOCK:
		return nil
	case e.kind() != unix.S_IFCHR || e.stat.Rdev != 0:
		return w.visit(e)
	case len(w.from.Unpacked) > 1 && !anyHas(below, name):
		// The entry is a whiteout (a deletion marker), but no layer below the merged ones has a file of that name, so
		// it hides nothing. Leave it out. Otherwise it might show up in directory listings as a file that cannot be
		// opened.
		return nil
	}
	return w.visit(&entry{path: path.Join(path.Dir(at), whiteoutPrefix+name)})
}

func (w unpackedWalker) descend(ctx context.Context, e *entry, parents, below []string) (err error) {
	marks := w.from.markPrefix()
	dirs, opaque := overlaymount.Subdirectory(parents, path.Base(e.path), marks)
	below, _ = overlaymount.Subdirectory(below, path.Base(e.path), marks)
	implied := overlaymount.HasMark(dirs[0], overlaymount.ImpliedMark)
	isRedirected := func(dir string) bool { return overlaymount.HasMark(dir, marks+"redirect") }
	impliedInMerge := implied && len(w.from.Unpacked) > 1
	if impliedInMerge || slices.ContainsFunc(slices.Concat(dirs, below), isRedirected) {
		return dependsOnOtherLayer(e.path)
	}
	// A directory is implied if the tar archive from which its layer was unpacked had files in it, but no entry for the
	// directory itself. The archive that is being written gets no entry for it either.
	if !implied {
		err = w.visit(e)
	}
	if err == nil && opaque {
		below = nil
		err = w.visit(&entry{path: path.Join(e.path, opaqueMarker)})
	}
	if err != nil {
		return err
	}
	return w.content(ctx, e.path, dirs, below)
}

func dependsOnOtherLayer(path string) error {
	return fmt.Errorf("%w: %s depends on another layer of the image", runtime.ErrCannotSave, quoted(path))
}
