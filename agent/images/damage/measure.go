package damage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// measureLayer walks the directory of a layer, and also returns when that was last changed. Files that can't be read count as
// missing. It fails only if ctx ends, or if the agent itself lacks descriptors, memory or the permission.
func measureLayer(ctx context.Context, dir string) (l Layer, changed time.Time, err error) {
	l.Dir = dir
	err = filepath.WalkDir(dir+"/", func(path string, _ fs.DirEntry, err error) error { // the slash follows the engine's link
		var st unix.Stat_t
		switch err = cmp.Or(err, unix.Lstat(path, &st)); {
		case errors.Is(err, unix.EMFILE), errors.Is(err, unix.ENFILE), errors.Is(err, unix.ENOMEM), errors.Is(err, fs.ErrPermission):
			return err
		case err != nil:
			return nil
		case l.Inodes == 0:
			changed = time.Unix(st.Ctim.Unix())
		}
		sum := fnv.New64a()
		if fmt.Fprint(sum, path, st.Mode); st.Mode&unix.S_IFMT == unix.S_IFREG {
			fmt.Fprint(sum, " ", st.Size, st.Mtim.Sec)
			l.Bytes += st.Blocks * 512 / max(1, int64(st.Nlink))
		}
		l.Inodes, l.Sum = l.Inodes+1, l.Sum+sum.Sum64()
		return ctx.Err()
	})
	return l, changed, err
}
