package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

const (
	// lockAbandonedAfter is the age at which a lock counts as that of a killed process. A change takes milliseconds.
	lockAbandonedAfter = 5 * time.Second
	lockPause          = 5 * time.Millisecond
)

// lockFile keeps other processes from changing a file until unlock is called. The lock is a second file, because that
// works on every system. The directory is made if necessary, and unlock removes it if it is empty.
func lockFile(path string) (unlock func(), err error) {
	dir, lock := filepath.Dir(path), path+".lock"
	for began := time.Now(); time.Since(began) < 3*lockAbandonedAfter; time.Sleep(lockPause) {
		if err := makeSettingsDir(dir); err != nil {
			return nil, err
		}
		file, err := os.OpenFile(lock, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err == nil {
			inheritOwner(lock)
			_ = file.Close() // Nothing was written.
			return func() {
				_ = os.Remove(lock)    // If this fails, the next process removes the lock once it is old.
				_ = syscall.Rmdir(dir) // This fails if the directory is a symbolic link, or is not empty.
			}, nil
		}
		// Another process may just have removed the directory.
		if !errors.Is(err, fs.ErrExist) && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if info, err := os.Stat(lock); err == nil && time.Since(info.ModTime()).Abs() > lockAbandonedAfter {
			_ = os.Remove(lock) // A failure shows as a timeout.
		}
	}
	return nil, fmt.Errorf("another process keeps it locked; if there is none, remove %s", lock)
}
