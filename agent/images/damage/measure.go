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

// measureLayer walks the directory of a layer, and returns the layer's size and checksum and the ctime of dir itself.
// Files that can't be read count as missing. measureLayer fails only if ctx ends, or if the agent itself lacks file
// descriptors, memory or permissions.
func measureLayer(ctx context.Context, dir string) (l Layer, ctime time.Time, err error) {
	l.Dir = dir
	// dir may be a symbolic link to the layer's directory. The trailing slash makes WalkDir follow that link.
	err = filepath.WalkDir(dir+"/", func(path string, _ fs.DirEntry, err error) error {
		var st unix.Stat_t
		statErr := unix.Lstat(path, &st)
		err = cmp.Or(err, statErr)
		switch {
		case isAgentsFault(err):
			return err
		case err != nil:
			return nil
		case l.Inodes == 0:
			ctime = time.Unix(st.Ctim.Unix())
		}
		sum := fnv.New64a()
		fmt.Fprint(sum, path, st.Mode)
		if st.Mode&unix.S_IFMT == unix.S_IFREG {
			fmt.Fprint(sum, " ", st.Size, st.Mtim.Sec)
			l.Bytes += st.Blocks * 512 / max(1, int64(st.Nlink))
		}
		l.Inodes++
		l.Sum += sum.Sum64()
		return ctx.Err()
	})
	return l, ctime, err
}

// isAgentsFault reports whether err means that the agent lacks file descriptors, memory or permissions. Such an error
// does not show that the layer is damaged.
func isAgentsFault(err error) bool {
	return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) || errors.Is(err, unix.ENOMEM) ||
		errors.Is(err, fs.ErrPermission)
}
