// Package atomicfile replaces a file so that readers see its old content or its new
// content, but never a part. It writes a temporary file in the same directory and renames it.
//
// The functions whose names end in Sync also wait for the disk, so that the new content
// survives a crash of the machine. The others protect only against the end of the process.
package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// Suffix ends the name of every temporary file. A process that is killed while it writes
// leaves such a file behind, and the owner of the directory may remove it later.
const Suffix = ".tmp"

// File is a temporary file that takes the place of another file when it is committed.
type File struct {
	*os.File
	target string
	ended  bool
}

// Create begins a file that is to replace path. It gets exactly the permissions perm,
// whatever the umask is. The caller must call Commit, CommitSync or Discard.
func Create(path string, perm fs.FileMode) (*File, error) {
	temporary, err := os.CreateTemp(filepath.Dir(path), ".ecs-*"+Suffix)
	if err != nil {
		// The user knows the file that was asked for, and not the temporary one.
		if failed, ok := errors.AsType[*fs.PathError](err); ok {
			failed.Path = path
		}
		return nil, err
	}
	f := &File{File: temporary, target: path}
	if err := f.Chmod(perm); err != nil {
		f.Discard()
		return nil, err
	}
	return f, nil
}

// Commit closes the file and moves it into place. After an error the old file is unchanged,
// and the temporary file is gone.
func (f *File) Commit() error {
	defer f.Discard()
	if err := f.Close(); err != nil {
		return err
	}
	err := os.Rename(f.Name(), f.target)
	f.ended = err == nil
	return err
}

// CommitSync is Commit, and returns only when the content and the new name are on disk.
func (f *File) CommitSync() error {
	defer f.Discard()
	if err := f.Sync(); err != nil {
		return err
	}
	if err := f.Commit(); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(f.target))
}

// SyncDir returns when the names in the directory at path are on disk.
func SyncDir(path string) error {
	if runtime.GOOS == "windows" { // Windows cannot sync a directory.
		return nil
	}
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// Discard removes the temporary file. It does nothing after a commit, so it can be deferred.
func (f *File) Discard() {
	if !f.ended {
		f.ended = true
		_ = f.Close()
		_ = os.Remove(f.Name())
	}
}

// Write replaces path with a file that contains data and has the permissions perm.
func Write(path string, data []byte, perm fs.FileMode) error {
	return write(path, data, perm, (*File).Commit)
}

// WriteSync is Write, and returns only when the file is on disk.
func WriteSync(path string, data []byte, perm fs.FileMode) error {
	return write(path, data, perm, (*File).CommitSync)
}

func write(path string, data []byte, perm fs.FileMode, commit func(*File) error) error {
	f, err := Create(path, perm)
	if err != nil {
		return err
	}
	defer f.Discard()
	if _, err := f.Write(data); err != nil {
		return err
	}
	return commit(f)
}
