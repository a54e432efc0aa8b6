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

// unpackedWalker calls visit for the files of the image layers in Source.Unpacked. It opens files by path. That is safe
// because layers never change, so nothing can swap a directory for a symbolic link.
type unpackedWalker struct {
	from  *Source
	visit func(*entry) error
}

// walkDir walks the entries of one directory of the image, such as /etc. imagePath is that directory's path in the
// image. Each layer can have its own copy of the directory. Two lists give the paths of these copies on the disk, top
// layer first:
//   - dirs covers the layers that are being merged into one new layer (Source.Unpacked). These are walked.
//   - lowerDirs covers the layers underneath those (Source.Below). These are only searched, for example to
//     check whether a deletion marker still hides a file.
func (w unpackedWalker) walkDir(ctx context.Context, imagePath string, dirs, lowerDirs []string) error {
	for i, dir := range dirs {
		err := overlaymount.EachEntry(ctx, dir, func(e fs.DirEntry) error {
			if anyHas(dirs[:i], e.Name()) {
				return nil
			}
			return w.walkEntry(ctx, path.Join(imagePath, e.Name()), dirs[i:], lowerDirs)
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

// walkEntry passes one file of the image to w.visit, and descends into it if it is a directory. imagePath is the file's
// path inside the image. dirs and lowerDirs list the copies of its parent directory in the layers on disk, as for
// walkDir. The file itself is in dirs[0].
func (w unpackedWalker) walkEntry(ctx context.Context, imagePath string, dirs, lowerDirs []string) (err error) {
	e, name := &entry{path: imagePath}, path.Base(imagePath)
	if strings.HasPrefix(name, whiteoutPrefix) {
		// Skip names that begin with ".wh.". They are not deletion markers, because unpacking turns those into device
		// files without the prefix. They can only be metadata, such as that of the old storage driver AUFS.
		return nil
	}
	if err := checkPath(imagePath, strings.Count(imagePath, "/")+1); err != nil {
		return err
	}
	e.handle, err = unix.Open(path.Join(dirs[0], name), unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(e.handle)
		err = unix.Fstat(e.handle, &e.stat)
	}
	switch {
	case err != nil:
		return unreadable(imagePath, err)
	case e.kind() == unix.S_IFDIR:
		return w.descend(ctx, e, dirs, lowerDirs)
	case e.kind() == unix.S_IFSOCK:
		return nil
	case e.kind() != unix.S_IFCHR || e.stat.Rdev != 0:
		return w.visit(e)
	case len(w.from.Unpacked) > 1 && !anyHas(lowerDirs, name):
		// Omit this whiteout (a deletion marker), because the lower layers have no file of that name to hide. A
		// whiteout that hides nothing may show up in directory listings as a file that cannot be opened.
		return nil
	}
	return w.visit(&entry{path: path.Join(path.Dir(imagePath), whiteoutPrefix+name)})
}

func (w unpackedWalker) descend(ctx context.Context, e *entry, parents, lowerDirs []string) (err error) {
	marks := w.from.overlayXattrPrefix()
	dirs, opaque := overlaymount.Subdirectory(parents, path.Base(e.path), marks)
	lowerDirs, _ = overlaymount.Subdirectory(lowerDirs, path.Base(e.path), marks)
	implied := overlaymount.HasMark(dirs[0], overlaymount.ImpliedMark)
	isRedirected := func(dir string) bool { return overlaymount.HasMark(dir, marks+"redirect") }
	impliedInMerge := implied && len(w.from.Unpacked) > 1
	if impliedInMerge || slices.ContainsFunc(slices.Concat(dirs, lowerDirs), isRedirected) {
		return dependsOnOtherLayer(e.path)
	}
	// An implied directory had no entry of its own in the layer's original tar archive, although files inside it did.
	// It gets no entry in the new archive either.
	if !implied {
		err = w.visit(e)
	}
	if err == nil && opaque {
		lowerDirs = nil
		err = w.visit(&entry{path: path.Join(e.path, opaqueMarker)})
	}
	if err != nil {
		return err
	}
	return w.walkDir(ctx, e.path, dirs, lowerDirs)
}

func dependsOnOtherLayer(path string) error {
	return fmt.Errorf("%w: %s depends on another layer of the image", runtime.ErrCannotSave, quoted(path))
}
