package cli

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"ecs/internal/atomicfile"
)

// SettingsDir returns the directory in which ecsctl keeps the user's files, or "" if the user has none.
func SettingsDir(vars Vars) string {
	if path := contextsPath(vars); path != "" {
		return filepath.Dir(path)
	}
	return ""
}

// WriteSettings replaces or creates a file in SettingsDir. Root may run with a user's HOME, as after `sudo -E`, and
// must not lock that user out. A file therefore keeps its owner, and a new one gets the owner of its directory.
func WriteSettings(path string, data []byte, perm fs.FileMode) error {
	if err := makeSettingsDir(filepath.Dir(path)); err != nil {
		return err
	}
	file, err := atomicfile.Create(path, perm)
	if err != nil {
		return err
	}
	defer file.Discard()
	if uid, gid, ok := ownerToKeep(path); ok {
		if err := file.Chown(uid, gid); err != nil {
			return err
		}
	} else if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		inheritOwner(file.Name())
	}
	if _, err := file.Write(data); err != nil {
		return err
	}
	return file.Commit()
}

// makeSettingsDir makes a directory and its missing parents. Each gets the owner of the directory above it.
func makeSettingsDir(dir string) error {
	_, err := os.Stat(dir)
	parent := filepath.Dir(dir)
	if !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	if err := makeSettingsDir(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil { // unlike Mkdir, it accepts that another process was faster
		return err
	}
	inheritOwner(dir)
	return nil
}

// inheritOwner gives a file that root has just made to the owner of its directory.
func inheritOwner(path string) {
	if uid, gid, ok := ownerToKeep(filepath.Dir(path)); ok {
		_ = os.Lchown(path, uid, gid) // Root may lack the right, as in a container, and the file still serves root.
	}
}
