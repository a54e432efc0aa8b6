package fence

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"ecs/internal/atomicfile"
)

const (
	bootFile    = "/proc/sys/kernel/random/boot_id"
	lockFile    = "lock"
	entrySuffix = ".entry"
	// deadlineDigits is the width of the zero-padded deadline in an entry's file. The width is fixed, so that the
	// deadline can be overwritten in place.
	deadlineDigits = 20
)

// store keeps the fence's entries in a directory, so that they survive a restart of the fence process. Each entry has
// one file with four lines: the deadline, the boot id, the entry's id and the cgroup.
//
// The directory is meant to be on a tmpfs. The entries need not survive a reboot, which leaves no processes to kill.
type store struct {
	dir  string
	boot string
	lock *os.File
}

// openStore opens the directory and locks it for this process.
func openStore(dir string) (*store, error) {
	boot, err := os.ReadFile(bootFile)
	if err != nil {
		return nil, fmt.Errorf("read the boot id: %w", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("make the state directory: %w", err)
	}
	lock, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the state directory: %w", err)
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		lock.Close()
		return nil, fmt.Errorf("lock %s, which another fence may use: %w", dir, err)
	}
	return &store{dir: dir, boot: strings.TrimSpace(string(boot)), lock: lock}, nil
}

func (s *store) close() error { return s.lock.Close() }

func (s *store) file(id string) string {
	sum := sha256.Sum256([]byte(id))
	return filepath.Join(s.dir, hex.EncodeToString(sum[:16])+entrySuffix)
}

// save writes e to its own file, completely or not at all.
func (s *store) save(e Entry) error {
	text := fmt.Appendf(nil, "%0*d\n%s\n%q\n%q\n", deadlineDigits, e.Deadline, s.boot, e.ID, e.Cgroup)
	return atomicfile.Write(s.file(e.ID), text, 0o600)
}

// setDeadline overwrites the deadline in the file of the Entry with the given id. The write covers only a few bytes
// within one page, so even if this process crashes, the file has either the old or the new deadline.
func (s *store) setDeadline(id string, deadline time.Duration) error {
	f, err := os.OpenFile(s.file(id), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(fmt.Appendf(nil, "%0*d", deadlineDigits, deadline), 0)
	return errors.Join(err, f.Close())
}

// remove deletes the file of an entry. It is idempotent.
func (s *store) remove(id string) error {
	if err := os.Remove(s.file(id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// load returns the entries that were stored during the current boot. It deletes the entries of earlier boots and the
// temporary files of interrupted writes. A file that cannot be read or parsed is logged and kept.
func (s *store) load(log *slog.Logger) ([]Entry, error) {
	files, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("read the state directory: %w", err)
	}
	var entries []Entry
	for _, f := range files {
		name := filepath.Join(s.dir, f.Name())
		switch {
		case strings.HasSuffix(name, atomicfile.Suffix):
			err = os.Remove(name)
		case strings.HasSuffix(name, entrySuffix):
			var text []byte
			var e Entry
			var boot string
			text, err = os.ReadFile(name)
			if err == nil {
				e, boot, err = parseEntry(text)
			}
			if err == nil && boot == s.boot {
				entries = append(entries, e)
			} else if err == nil {
				err = os.Remove(name)
			}
		}
		if err != nil {
			log.Error("could not restore an entry after the restart", "file", name, "err", err)
		}
	}
	return entries, nil
}

func parseEntry(text []byte) (e Entry, boot string, err error) {
	lines := bytes.Split(text, []byte("\n"))
	if len(lines) != 5 {
		return e, "", fmt.Errorf("the file has %d lines, want 4", len(lines)-1)
	}
	deadline, err := strconv.ParseInt(string(lines[0]), 10, 64)
	if err != nil {
		return e, "", fmt.Errorf("deadline: %w", err)
	}
	e.Deadline = time.Duration(deadline)
	if e.ID, err = strconv.Unquote(string(lines[2])); err != nil {
		return e, "", fmt.Errorf("id: %w", err)
	}
	if e.Cgroup, err = strconv.Unquote(string(lines[3])); err != nil {
		return e, "", fmt.Errorf("cgroup: %w", err)
	}
	return e, string(lines[1]), nil
}
