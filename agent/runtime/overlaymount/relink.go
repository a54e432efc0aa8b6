package overlaymount

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// LinksMarker is the name of a whiteout (a deletion marker) at the top of each saved layer that has hard links. No
// container can see a whiteout. The marker spares Relink a search of the other layers, which may be large.
const LinksMarker = ".ecs-hard-links"

// LinkBudget limits the work of Relink.
type LinkBudget struct {
	Names int
	Bytes int64 // Bytes is the disk space for the copies of the files.
}

var errOverBudget = errors.New("the layer has too many hard links")

// Relink makes the hard links of saved layers work in an overlay that has no Index. It copies each such file into the
// overlay's upper directory, and links the file's other names to the copy.
//
// root is the path of the mounted overlay, whose files nothing else may change during the call. layers lists its lower
// directories, top layer first. A layer is skipped if its links exceed what is left of the budget. After an error, the
// overlay may lack files and must not be used.
func Relink(ctx context.Context, root string, layers []string, budget LinkBudget) error {
	for _, layer := range layers {
		if _, err := os.Lstat(filepath.Join(layer, LinksMarker)); err != nil {
			continue
		}
		var err error
		budget, err = relinkLayer(ctx, root, layer, budget)
		if err != nil {
			return fmt.Errorf("restore the hard links of the saved files: %w", err)
		}
	}
	return nil
}

// relinkLayer returns what is left of the budget.
func relinkLayer(ctx context.Context, root, layer string, budget LinkBudget) (LinkBudget, error) {
	overlay, err := os.Open(root)
	if err != nil {
		return budget, err
	}
	defer overlay.Close()
	left := budget
	names := map[uint64][]string{}
	err = EachLink(ctx, layer, func(l *Link) error {
		if !shows(overlay, l) {
			return nil
		}
		left.Names--
		if names[l.Stat.Ino] == nil {
			left.Bytes -= l.Stat.Blocks * 512
		}
		if left.Names < 0 || left.Bytes < 0 {
			return errOverBudget
		}
		names[l.Stat.Ino] = append(names[l.Stat.Ino], l.Path)
		return nil
	})
	if err == errOverBudget {
		return budget, nil
	}
	if err != nil {
		return budget, err
	}
	for _, group := range names {
		if err := relinkFile(overlay, layer, group); err != nil {
			return budget, err
		}
	}
	return left, nil
}

// relinkFile makes all names of one file of a layer lead to the same copy in the overlay's upper directory.
func relinkFile(overlay *os.File, layer string, names []string) error {
	if err := copyUpExactly(overlay, layer, names[0]); err != nil {
		return err
	}
	for _, name := range names[1:] {
		if err := linkAgain(overlay, names[0], name); err != nil {
			return err
		}
	}
	return nil
}

// shows reports whether the overlay has the layer's file at the link's path. A higher layer or a volume may hide it.
func shows(overlay *os.File, l *Link) bool {
	dir, err := openParent(overlay, l.Path)
	if err != nil {
		return false
	}
	defer unix.Close(dir)
	var seen unix.Stat_t
	err = unix.Fstatat(dir, path.Base(l.Path), &seen, unix.AT_SYMLINK_NOFOLLOW)
	// An overlay may use the high bits of an inode number to tell its layers' file systems apart.
	return err == nil && uint32(seen.Ino) == uint32(l.Stat.Ino) && seen.Ctim == l.Stat.Ctim
}

// linkAgain replaces the file at name by a hard link to target. The directory of name keeps its times.
func linkAgain(overlay *os.File, target, name string) error {
	from, err := openParent(overlay, target)
	if err != nil {
		return err
	}
	defer unix.Close(from)
	to, err := openParent(overlay, name)
	if err != nil {
		return err
	}
	defer unix.Close(to)
	var before unix.Stat_t
	if err := unix.Fstat(to, &before); err != nil {
		return err
	}
	if err := unix.Unlinkat(to, path.Base(name), 0); err != nil {
		return err
	}
	if err := unix.Linkat(from, path.Base(target), to, path.Base(name), 0); err != nil {
		return err
	}
	return unix.UtimesNanoAt(to, ".", []unix.Timespec{before.Atim, before.Mtim}, 0)
}

// openParent opens the directory that contains a file of the overlay. It follows no symbolic link.
func openParent(overlay *os.File, name string) (int, error) {
	return unix.Openat2(int(overlay.Fd()), path.Dir(name), &unix.OpenHow{
		Flags:   unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC,
		Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS,
	})
}
