package extract

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// createFiles is CopyTo for a target that is not a stream.
func (s *Selection) createFiles(ctx context.Context, target *Target, contentOnly bool) error {
	dest := target.To
	dir, as := dest, s.name
	info, err := os.Stat(dest)
	exists := err == nil
	switch {
	case exists && info.IsDir():
		if err := refuseLink(dest); err != nil {
			return err
		}
	case !s.IsDir && !namesDirectory(dest):
		dir, as = filepath.Split(dest) // Dir would clean the path, which is wrong for a link before ".."
	case errors.Is(err, fs.ErrNotExist) && mayBeOfATask(dest):
		if err := os.Remove(dest); err != nil {
			return err
		}
	}
	if s.IsDir && contentOnly {
		as = ""
	}
	if dir == "" {
		dir = "."
	}
	if err := os.MkdirAll(dir, 0o777); errors.Is(err, fs.ErrExist) || errors.Is(err, syscall.ENOTDIR) {
		return inTheWay(dir)
	} else if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	t := &tree{root: root, from: s, stage: target.stage, arrived: target.Arrived, as: as, keepRoot: exists, real: map[string]bool{".": true}, files: map[string]string{}, claimed: map[string]string{}}
	return t.write(ctx)
}

// namesDirectory reports whether a path ends with a separator, or with a separator and a dot.
func namesDirectory(dest string) bool {
	_, last := filepath.Split(dest)
	return last == "" || last == "."
}

// mayBeOfATask reports whether dest is a symbolic link whose target stays within dest's parent directory. An earlier copy from a task may
// have created such a link. A dest that ends with a separator is never a link.
func mayBeOfATask(dest string) bool {
	target, err := os.Readlink(dest)
	return err == nil && filepath.IsLocal(target)
}

// refuseLink refuses a destination for which mayBeOfATask is true, so that one task cannot decide where the next task's files go.
func refuseLink(dest string) error {
	if !mayBeOfATask(dest) {
		return nil
	}
	return fmt.Errorf("%s is a symbolic link to a directory beside it, which an earlier task may have left: remove the link, or name %s%c to copy into that directory",
		dest, dest, filepath.Separator)
}

func inTheWay(dir string) error {
	return fmt.Errorf("%s has to be a directory, but a file or link is in the way: remove that, or name another destination", dir)
}
