package extract

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"
)

// maxNamed limits how many failed files are named in an error.
const maxNamed = 5

// temporaryPrefix begins the names of the files and directories that exist only during a copy.
const temporaryPrefix = ".ecsctl-"

// tree writes a selection below one local directory.
//
// os.Root prevents access to anything outside. Links inside the directory are not followed either,
// neither those of the tar nor existing ones: the directories above an entry must be real ones, a
// directory is never replaced, and a file replaces a link instead of being written through it.
type tree struct {
	root     *os.Root
	from     *Selection
	stage    *stage
	arrived  func(local string) // may be nil
	as       string             // the selection's name below root; empty: it is root itself
	keepRoot bool               // root existed before this copy

	real        map[string]bool   // directories below root that are known not to be links
	files       map[string]string // where each regular file was written, by its first name in the tar
	claimed     map[string]string // maps each case-folded name to the first local name that had this form
	directories []entry           // their modes and times are set last
	links       []entry           // the symbolic links that were created
	failed      []error
	more        int // failures beyond those in failed
}

func (t *tree) write(ctx context.Context) error {
	for _, e := range t.from.entries {
		if ctx.Err() != nil {
			break
		}
		err := t.entry(e)
		if t.note(e, err); err == nil && t.arrived != nil {
			t.arrived(filepath.Join(t.root.Name(), t.local(e.Name)))
		}
	}
	t.removeLinksThatLeadOut()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	removed := t.stage.close() // first, because it changes the modification time of the stage's parent
	for _, e := range slices.Backward(t.directories) {
		t.note(e, t.setAttributes(t.local(e.Name), e))
	}
	if t.more > 0 {
		t.failed = append(t.failed, fmt.Errorf("%d more were not copied", t.more))
	}
	return errors.Join(append(t.failed, removed)...)
}

// note records that an entry was not copied, unless err is nil.
func (t *tree) note(e entry, err error) {
	if err == nil {
		return
	}
	if len(t.failed) == maxNamed {
		t.more++
		return
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = errno // without the name of a temporary file
	}
	t.failed = append(t.failed, fmt.Errorf("%q was not copied: %w", filepath.Join(t.root.Name(), t.local(e.Name)), err))
}

// local returns the name below root for a path in the container.
func (t *tree) local(p string) string { return path.Join(t.as, below(p, t.from.Path)) }

func (t *tree) entry(e entry) error {
	to := t.local(e.Name)
	if !filepath.IsLocal(to) || onWindows && !possibleOnWindows(to) {
		return errors.New("its name is not possible on this system")
	}
	if err := t.parent(path.Dir(to)); err != nil {
		return err
	}
	if err := t.claim(to, e); err != nil {
		return err
	}
	if err := t.claimAmongTargets(to, e); err != nil {
		return err
	}
	switch e.Typeflag {
	case tar.TypeDir:
		return t.directory(to, e)
	case tar.TypeReg, tar.TypeLink:
		return t.file(to, e)
	case tar.TypeSymlink:
		return t.symlink(to, e)
	}
	return errKind
}

// parent creates a directory that the tar has no entry for, and those above it.
func (t *tree) parent(dir string) error {
	if t.real[dir] {
		return nil
	}
	if err := t.parent(path.Dir(dir)); err != nil {
		return err
	}
	err := t.root.Mkdir(dir, 0o777)
	if errors.Is(err, fs.ErrExist) {
		var there fs.FileInfo
		if there, err = t.root.Lstat(dir); err == nil && !there.IsDir() {
			err = fmt.Errorf("%q is not a directory", filepath.Join(t.root.Name(), dir))
		}
	}
	t.real[dir] = err == nil
	return err
}

// directory creates a directory, in the place of a link if there is one. Its owner may write into
// it until its mode is set.
func (t *tree) directory(to string, e entry) error {
	there, err := t.root.Lstat(to)
	switch {
	case err == nil && to == "." && t.keepRoot && there.Mode().Perm() != fs.FileMode(e.Mode).Perm():
		// The destination keeps its own mode. If the modes are equal, it may be a read-only
		// result of an earlier copy, which has to become writable like any other directory.
		return nil
	case errors.Is(err, fs.ErrNotExist):
		err = t.root.Mkdir(to, 0o700)
	case err != nil:
	case there.Mode().Type() == fs.ModeSymlink:
		if err = t.root.Remove(to); err == nil {
			err = t.root.Mkdir(to, 0o700)
		}
	case !there.IsDir():
		err = errors.New("it is a directory, and a file of that name exists")
	case there.Mode()&0o700 != 0o700:
		err = t.root.Chmod(to, there.Mode()|0o700)
	}
	if err != nil {
		return err
	}
	t.real[to] = true
	t.directories = append(t.directories, e)
	return nil
}

func (t *tree) setAttributes(name string, e entry) error {
	mode := fs.FileMode(e.Mode).Perm()
	if e.Typeflag == tar.TypeDir {
		// A directory that several users share needs these bits, and no task may take them away.
		there, err := t.root.Lstat(name)
		if err != nil {
			return err
		}
		mode |= there.Mode()&(fs.ModeSetgid|fs.ModeSticky) | e.FileInfo().Mode()&fs.ModeSticky
	}
	err := setTime(t.root, name, e.ModTime)
	if err == nil && !onWindows { // on Windows, a mode could only make the file read-only, which would break the next copy
		err = t.root.Chmod(name, mode)
	}
	if errors.Is(err, syscall.EPERM) {
		return nil // the directory is another user's, or the file system has no modes
	}
	return err
}

// replace calls create with a temporary name and then renames the result, so that a failure leaves
// the old file. Package atomicfile does not fit, because it can neither make links nor stay in root.
func (t *tree) replace(to string, create func(name string) error) error {
	if there, err := t.root.Lstat(to); err == nil && there.IsDir() {
		return errors.New("a directory of that name exists")
	}
	temporary := path.Join(path.Dir(to), temporaryPrefix+rand.Text())
	err := create(temporary)
	if err == nil {
		err = t.root.Rename(temporary, to)
	}
	if err != nil {
		_ = t.root.Remove(temporary) // it may not exist
	}
	return err
}

// file writes a regular file. Further names of the same file become hard links, which only ever point to files from this tar.
func (t *tree) file(to string, e entry) error {
	if first := t.files[e.firstName()]; e.Typeflag == tar.TypeLink && first != "" {
		return t.hardLink(first, to)
	}
	if t.unchanged(to, e) {
		t.files[e.firstName()] = to
		return nil
	}
	err := t.replace(to, func(name string) error {
		if err := t.stage.put(e, t.root, name); err != nil {
			return err
		}
		return t.setAttributes(name, e)
	})
	if err == nil {
		t.files[e.firstName()] = to
	}
	return err
}

// unchanged reports whether the local file already equals the entry, as when a directory is copied back to where it was sent from. Such a
// file is left alone, because the tar has times in whole seconds, and make(1) compares fractions of a second too.
func (t *tree) unchanged(to string, e entry) bool {
	there, err := t.root.Lstat(to)
	return err == nil && there.Mode().IsRegular() && (onWindows || there.Mode() == fs.FileMode(e.Mode).Perm()) &&
		there.Size() == e.content.size && there.ModTime().Unix() == e.ModTime.Unix() && t.hasContent(to, e)
}

// hasContent reports whether a local file has the content of an entry.
func (t *tree) hasContent(to string, e entry) bool {
	file, err := t.root.Open(to)
	if err != nil {
		return false
	}
	defer file.Close()
	content, err := t.stage.open(e)
	if err != nil {
		return false
	}
	defer content.Close()
	local, sent := sha256.New(), sha256.New()
	_, localErr := io.Copy(local, file)
	_, err = io.Copy(sent, content)
	return localErr == nil && err == nil && bytes.Equal(local.Sum(nil), sent.Sum(nil))
}

func (t *tree) hardLink(first, to string) error {
	old, err := t.root.Lstat(first)
	if err != nil {
		return err
	}
	if !old.Mode().IsRegular() { // a later entry has replaced the file, and a symbolic link would resolve differently from here
		return errKind
	}
	if there, err := t.root.Lstat(to); err == nil && os.SameFile(old, there) {
		return nil // a rename would do nothing, and leave the temporary name
	}
	return t.replace(to, func(name string) error { return t.root.Link(first, name) })
}
