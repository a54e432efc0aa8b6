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

// ImpliedMark is an extended attribute for directories in an unpacked layer. It means that the directory's owner and
// mode did not come from the layer's tar. A tar may list a file without listing its parent directory. The agent then
// creates the directory itself and sets this attribute.
//
// The prefix "trusted." keeps the attribute from being forged. Unpacking ignores "trusted." attributes in a tar, and
// containers lack the capability SYS_ADMIN that is needed to set them.
const ImpliedMark = "trusted.ecs.implied"

// HasMark reports whether the file at path has the given extended attribute.
func HasMark(path, attribute string) bool {
	_, err := unix.Lgetxattr(path, attribute, nil)
	return err == nil
}

// Subdirectory looks up a subdirectory in several layers as overlayfs does, without following symbolic links. The first
// argument holds the path of the parent directory in each layer, top layer first. xattrPrefix is the prefix of
// overlayfs's extended attributes, such as "trusted.overlay.".
//
// Subdirectory returns the directories that overlayfs would merge, top layer first. The search stops at a layer in
// which the name is not a directory, or is an opaque directory, because either hides the name in all lower layers. The
// second result is true in that case.
func Subdirectory(parents []string, name, xattrPrefix string) (dirs []string, opaque bool) {
	for _, parent := range parents {
		dir := filepath.Join(parent, name)
		info, err := os.Lstat(dir)
		if err != nil {
			continue
		}
		if !info.IsDir() {
			return dirs, true
		}
		dirs = append(dirs, dir)
		if HasMark(dir, xattrPrefix+"opaque") {
			return dirs, true
		}
	}
	return dirs, false
}

// EachEntry calls do for each entry of a directory, until do fails or ctx ends. It reads the entries in batches,
// because a directory may have millions.
func EachEntry(ctx context.Context, dir string, do func(fs.DirEntry) error) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	for err == nil {
		var some []fs.DirEntry
		some, err = f.ReadDir(128)
		if err == io.EOF {
			return nil
		}
		for _, e := range some {
			err = cmp.Or(err, ctx.Err())
			if err == nil {
				err = do(e)
			}
		}
	}
	return err
}
