package main

import (
	"errors"
	"io"
	"io/fs"
	"sync/atomic"
)

// checkedWriter is stdout or stderr. It remembers the first write that failed, so that no
// command succeeds whose output was lost, for example on a full disk.
type checkedWriter struct {
	name   string
	to     io.Writer
	failed atomic.Pointer[writeError]
}

// Write implements io.Writer. Its errors are *writeError.
func (w *checkedWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	if err == nil {
		return n, nil
	}
	if file := new(fs.PathError); errors.As(err, &file) {
		err = file.Err
	}
	failed := &writeError{w.name, err}
	w.failed.CompareAndSwap(nil, failed)
	return n, failed
}

func (w *checkedWriter) err() error {
	if failed := w.failed.Load(); failed != nil {
		return failed
	}
	return nil
}

type writeError struct {
	stream string
	err    error
}

func (e *writeError) Error() string { return "write to " + e.stream + ": " + e.err.Error() }

func (e *writeError) Unwrap() error { return e.err }

// unwritable reports whether err is about stdout or stderr, and not about the service.
func unwritable(err error) bool { return errors.As(err, new(*writeError)) }
