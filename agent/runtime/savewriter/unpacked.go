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

// unpackedWalker finds the entries of Source.Unpacked. Nothing changes those directories, so it can use paths.
type unpackedWalker struct {
	from  *Source
	visit func(*entry) error
}

// content visits what the directory at that path has in some layers. below has that directory in the layers under them.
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
	return slices.ContainsFunc(dirs, func(dir string) bool { return unix.Lstat(path.Join(dir, name), new(unix.Stat_t)) == nil })
}

// child visits an entry of the first of the directories.
func (w unpackedWalker) child(ctx context.Context, at string, dirs, below []string) (err error) {
	e, name := &entry{path: at}, path.Base(at)
	if err := checkPath(at, strings.Count(at, "/")+1); err != nil {
		return err
	}
	if e.handle, err = unix.Open(path.Join(dirs[0], name), unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0); err == nil {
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
	case len(w.from.Unpacked) > 1 && !anyHas(below, name): // Linux might list such a whiteout as a name without a file
		return nil
	}
	return w.visit(&entry{path: path.Join(path.Dir(at), whiteoutPrefix+name)})
}

func (w unpackedWalker) descend(ctx context.Context, e *entry, parents, below []string) (err error) {
	marks := w.from.markPrefix()
	dirs, opaque := overlaymount.Subdirectory(parents, path.Base(e.path), marks)
	below, _ = overlaymount.Subdirectory(below, path.Base(e.path), marks)
	implied := overlaymount.HasMark(dirs[0], overlaymount.ImpliedMark)
	if implied && len(w.from.Unpacked) > 1 || slices.ContainsFunc(slices.Concat(dirs, below), func(dir string) bool { return overlaymount.HasMark(dir, marks+"redirect") }) {
		return entangled(e.path)
	}
	if !implied { // otherwise the original has not listed it either
		err = w.visit(e)
	}
	if err == nil && opaque {
		below, err = nil, w.visit(&entry{path: path.Join(e.path, opaqueMarker)})
	}
	if err != nil {
		return err
	}
	return w.content(ctx, e.path, dirs, below)
}

func entangled(path string) error {
	return fmt.Errorf("%w: %s depends on another layer of the image", runtime.ErrCannotSave, quoted(path))
}
