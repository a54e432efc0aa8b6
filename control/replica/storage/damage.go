package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"runtime/debug"
	"strings"
	"syscall"
)

// Damage is the error for a file whose content is not what was written to it.
type Damage struct {
	Path    string // of the file, or of the directory if the file is unknown
	Problem string
	aside   bool // the files have been moved aside already
}

const isDamaged = " is damaged: "

// Error implements error.
func (d *Damage) Error() string { return d.Path + isDamaged + d.Problem }

// parseDamage is the inverse of Error. It returns nil for any other text.
func parseDamage(text string) *Damage {
	path, problem, ok := strings.Cut(text, isDamaged)
	if !ok {
		return nil
	}
	return &Damage{Path: path, Problem: problem}
}

// fromSystem reports whether err is an error of the operating system, such as a missing permission
// or a full disk. Such an error says nothing about the data, and new files would meet it too. A
// missing file does not count, and neither does a read that meets a bad sector, or a wrong checksum
// of the file system.
func fromSystem(err error) bool {
	errno, ok := errors.AsType[syscall.Errno](err)
	if failed, isPath := errors.AsType[*fs.PathError](err); isPath && failed.Op == "read" && (errno == syscall.EIO || errno == syscall.EBADMSG) {
		return false
	}
	return ok && errno != syscall.ENOENT
}

// asDamage turns an error from reading the file at path into a *Damage, unless it is fromSystem.
func asDamage(path string, err error) error {
	var damage *Damage
	switch {
	case err == nil, errors.As(err, &damage):
		return err
	case fromSystem(err):
		return fmt.Errorf("read %s: %w", path, err)
	case errors.Is(err, syscall.ENOENT):
		return &Damage{Path: path, Problem: "the file is missing"}
	}
	return &Damage{Path: path, Problem: err.Error()}
}

// errMalformed is the result of a read that panicked.
var errMalformed = errors.New("its content is malformed")

// unpanicked calls read, and returns errMalformed if it panics. The decoders of raft-wal and Raft
// trust their input, and bbolt follows the offsets in a file that it has mapped into memory.
func unpanicked(read func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%w (%v)", errMalformed, cause)
		}
	}()
	return read()
}
