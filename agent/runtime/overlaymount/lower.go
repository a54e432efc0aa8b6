package overlaymount

import (
	"cmp"
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// ImpliedMark is the attribute of a directory that the agent has made although its layer does not list it. Neither a layer
// nor a container can set it.
const ImpliedMark = "trusted.ecs.implied"

// HasMark reports whether a file has an extended attribute.
func HasMark(path, attribute string) bool {
	_, err := unix.Lgetxattr(path, attribute, nil)
	return err == nil
}

// Subdirectory looks up a name in lower directories as overlayfs does, and follows no link. It returns the directories that
// would be merged, the top one first, and whether they hide those of further layers. marks is the prefix of overlayfs's attributes.
func Subdirectory(parents []string, name, marks string) (dirs []string, opaque bool) {
	for _, parent := range parents {
		dir := filepath.Join(parent, name)
		info, err := os.Lstat(dir)
		if err != nil {
			continue
		}
		if !info.IsDir() {
			return dirs, true
		}
		if dirs = append(dirs, dir); HasMark(dir, marks+"opaque") {
			return dirs, true
		}
	}
	return dirs, false
}

// EachEntry calls do with the entries of a directory, which may have millions, until it fails or ctx ends.
func EachEntry(ctx context.Context, dir string, do func(fs.DirEntry) error) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	for err == nil {
		var some []fs.DirEntry
		if some, err = f.ReadDir(128); err == io.EOF {
			return nil
		}
		for _, e := range some {
			if err = cmp.Or(err, ctx.Err()); err == nil {
				err = do(e)
			}
		}
	}
	return err
}
