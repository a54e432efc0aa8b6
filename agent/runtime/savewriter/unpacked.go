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

// unpackedWalker visits the files of unpacked image layers, which Source.Unpacked lists. No process changes these
// layers, so it is safe to open their files by path.
type unpackedWalker struct {
	from  *Source
	visit func(*entry) error
}

// content visits the entries of one directory of the image. The argument at is the directory's path in the image. Each
// layer can have its own copy of that directory. dirs lists the copies in the layers that go into the output
// (Source.Unpacked), top layer first. below lists the copies in the layers underneath (Source.Below).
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

// child visits one entry of the directory dirs[0]. The argument at is the entry's path in the image.
func (w unpackedWalker) child(ctx context.Context, at string, dirs, below []string) (err error) {
	e, name := &entry{path: at}, path.Base(at)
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
		// The entry is a whiteout (a deletion marker), but no lower layer has a file of that name. It is left out,
		// because it hides nothing, and Linux might list it as a file that cannot be opened.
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
	// A directory is implied if the original layer had files in it but no entry for the directory itself. The new layer
	// gets no entry for it either.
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
