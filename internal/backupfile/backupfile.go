// Package backupfile has the format of a backup, its keys, and its place in an object store.
//
// A backup contains the replicated state, and the authority and keys without which that state is
// of no use. It is a tar archive, encrypted with age for a key whose private part no machine of
// the cluster has.
package backupfile

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"strings"
	"time"

	"filippo.io/age"
)

// The names in a backup.
const (
	// State is a snapshot, as POST /v2/cluster/snapshot sends it.
	State = "state.snapshot"
	// Config is the directory with the files from the control node's /etc/ecs.
	Config = "etc"
)

// maxFile limits the size of one file in a backup. A snapshot of a million tasks
// has about 1 GiB.
const maxFile = 8 << 30

// File is one file of a backup. Its name is State, or that of a file in Config.
type File struct {
	Name string
	Data []byte
	Time time.Time // when the backup was made; only Read sets it
	// Generate, if set, writes the content in the place of Data, so that it need not be in memory. Write calls it twice,
	// because a tar needs the size first. Both calls must write the same.
	Generate func(io.Writer) error
}

func (f File) writeTo(w io.Writer) error {
	if f.Generate != nil {
		return f.Generate(w)
	}
	_, err := w.Write(f.Data)
	return err
}

func (f File) addTo(archive *tar.Writer, at time.Time) error {
	var size counter
	if err := f.writeTo(&size); err != nil {
		return err
	}
	if size > maxFile {
		return fmt.Errorf("it has more than the %d GiB that can be restored: lower the setting max_finished", maxFile>>30)
	}
	if err := archive.WriteHeader(&tar.Header{Name: f.Name, Mode: 0o600, Size: int64(size), ModTime: at, Format: tar.FormatPAX}); err != nil {
		return err
	}
	return f.writeTo(archive)
}

// counter counts the bytes that are written to it.
type counter int64

func (c *counter) Write(p []byte) (int, error) {
	*c += counter(len(p))
	return len(p), nil
}

// Write writes the files as an encrypted backup, with at as their time of modification.
func Write(w io.Writer, public string, at time.Time, files []File) error {
	to, err := parsePublic(public)
	if err != nil {
		return err
	}
	sealed, err := age.Encrypt(w, to)
	if err != nil {
		return fmt.Errorf("encrypt the backup: %w", err)
	}
	archive := tar.NewWriter(sealed)
	for _, f := range files {
		if err := f.addTo(archive, at); err != nil {
			return fmt.Errorf("write %s into the backup: %w", f.Name, err)
		}
	}
	return errors.Join(archive.Close(), sealed.Close())
}

// ErrKey means that a backup was made for another key.
var ErrKey = errors.New("the backup was encrypted for another key")

// Read returns all files of a backup. It returns an error if the backup is not complete.
func Read(r io.Reader, private string) ([]File, error) {
	ids, err := parsePrivate(private)
	if err != nil {
		return nil, err
	}
	plain, err := age.Decrypt(r, ids...)
	if none := new(age.NoIdentityMatchError); errors.As(err, &none) {
		return nil, ErrKey
	}
	if err != nil {
		return nil, fmt.Errorf("decrypt the backup (is it a file of `ecsctl cluster backup`?): %w", err)
	}
	var files []File
	for archive := tar.NewReader(plain); ; {
		head, err := archive.Next()
		if err == io.EOF {
			// The end of the encrypted data proves that nothing was cut off.
			_, err = io.Copy(io.Discard, plain)
			return files, err
		}
		if err != nil {
			return nil, fmt.Errorf("read the backup: %w", err)
		}
		if err := checkName(head); err != nil {
			return nil, err
		}
		data, err := io.ReadAll(archive)
		if err != nil {
			return nil, fmt.Errorf("read %s from the backup: %w", head.Name, err)
		}
		files = append(files, File{Name: head.Name, Data: data, Time: head.ModTime})
	}
}

// checkName refuses entries that Write never creates, so that callers can safely use the names as paths.
func checkName(head *tar.Header) error {
	dir, name := path.Split(head.Name)
	// On Windows a backslash separates directories too, and IsLocal refuses drives and devices.
	plain := filepath.IsLocal(name) && !strings.Contains(name, `\`)
	if head.Typeflag != tar.TypeReg || head.Size > maxFile || !plain || head.Name != State && dir != Config+"/" {
		return fmt.Errorf("the backup contains %q, which a backup of ECS never has", head.Name)
	}
	return nil
}

// Get returns the content of the named file, or nil.
func Get(files []File, name string) []byte {
	for _, f := range files {
		if f.Name == name {
			return f.Data
		}
	}
	return nil
}
