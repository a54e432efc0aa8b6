package dataset

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"time"

	"ecs/internal/wait"
)

const (
	// stillFor is how long after its last change a directory may still be in the middle of a deletion.
	stillFor  = 2 * time.Second
	lookEvery = 25 * time.Millisecond
	// longestWatch is how long a directory may keep losing entries before it counts as deleted.
	// A start may watch twice, and counts as stalled after 20 s.
	longestWatch = 7 * time.Second
	// lookTimeout is how long a network file system may take to list a directory.
	lookTimeout = 2 * time.Second
	// maxEntries is how many entries are compared, so that a huge directory costs no more than a large one.
	maxEntries = 2000
	// fewFiles is the most files that may vanish between two looks without suggesting a deletion.
	fewFiles = 3
)

// IsDeleted reports whether the directory that open returns is deleted, is empty, or is being deleted. If its entries
// have just changed, IsDeleted watches it first, because only time tells a deletion from the removal of an old file.
// Otherwise it takes microseconds. A directory that cannot be read, or does not respond, does not count as deleted.
func IsDeleted(ctx context.Context, open func() (*os.File, error)) bool {
	verdict := make(chan bool, 1)
	stuck := time.NewTimer(lookTimeout)
	defer stuck.Stop()
	// The kernel may not let this goroutine finish until the file system responds, so nobody waits for it for long.
	go func() {
		dir, err := open()
		if err != nil {
			verdict <- false
			return
		}
		defer dir.Close()
		verdict <- watch(dir, func() error {
			stuck.Reset(lookTimeout)
			return wait.Sleep(ctx, lookEvery)
		})
	}()
	select {
	case isDeleted := <-verdict:
		return isDeleted
	case <-stuck.C:
	case <-ctx.Done():
	}
	return false
}

// watch does the work of IsDeleted. It calls pause between two looks at the directory.
func watch(dir *os.File, pause func() error) (isDeleted bool) {
	began, changed := time.Now(), modified(dir)
	if !isRecent(changed) {
		_, err := list(dir, 1)
		return isGone(err)
	}
	stillAt := changed.Add(stillFor)
	before, err := list(dir, maxEntries)
	for atFirst := len(before); err == nil && time.Now().Before(stillAt); {
		// The time is read between the two lists, so that they show each change that it shows.
		changed = modified(dir)
		if pause() != nil {
			break
		}
		hasChanged := !modified(dir).Equal(changed)
		var now entries
		if now, err = list(dir, maxEntries); err != nil {
			break
		}
		files, dirs := before.missingFrom(now)
		hasShrunk := len(now) < len(before) || len(now) == maxEntries && files+dirs > 0
		switch {
		case hasChanged && !hasShrunk: // A deletion adds nothing.
			return isDeleted
		case hasShrunk && (dirs > 0 || files > fewFiles):
			if time.Since(began) > longestWatch {
				return true
			}
			stillAt = time.Now().Add(stillFor)
			// The directory may be filled again before a look finds it empty.
			isDeleted = 2*len(now) < atFirst
		}
		before = now
	}
	return isDeleted || isGone(err)
}

func isRecent(change time.Time) bool { return time.Since(change).Abs() < stillFor }

// modified returns when an entry was last added to a directory or removed, or the zero time if that is unknown.
func modified(dir *os.File) time.Time {
	info, err := dir.Stat()
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// isGone reports whether an error of list means that the directory is empty or deleted.
func isGone(err error) bool { return err == io.EOF || errors.Is(err, fs.ErrNotExist) }

// entries says for the names in a directory whether they are directories.
type entries map[string]bool

// list returns the first entries of a directory.
func list(dir *os.File, most int) (entries, error) {
	if _, err := dir.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	found, err := dir.ReadDir(most)
	all := make(entries, len(found))
	for _, entry := range found {
		all[entry.Name()] = entry.IsDir()
	}
	return all, err
}

func (e entries) missingFrom(later entries) (files, dirs int) {
	for name, isDir := range e {
		switch _, remains := later[name]; {
		case remains:
		case isDir:
			dirs++
		default:
			files++
		}
	}
	return files, dirs
}
