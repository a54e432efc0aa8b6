package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"sync/atomic"
)

// Console is the standard streams of a command.
type Console struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Raw is set while the terminal is in raw mode, in which a line needs a carriage return.
	Raw atomic.Bool

	status    *statusLine // nil unless stderr is a terminal
	downloads downloads
	said      sync.Map // has the texts of SayOnce as keys
}

// Say prints a message for people to stderr.
func (c *Console) Say(format string, args ...any) {
	text := fmt.Sprintf("ecsctl: "+format+"\n", args...)
	if c.Raw.Load() {
		text = strings.ReplaceAll(text, "\n", "\r\n")
	}
	fmt.Fprint(c.Stderr, text)
}

// SayOnce prints a text from the cluster like Say, unless it has printed that text before.
func (c *Console) SayOnce(text string) {
	if _, said := c.said.LoadOrStore(text, true); !said {
		c.Say("%s", Printable(text))
	}
}

// Progress prints a step of a long command to stdout, with control characters escaped.
func (c *Console) Progress(text string) { fmt.Fprintln(c.Stdout, Printable(text)) }

// Done prints the last line of a command to stdout.
func (c *Console) Done(text string) error {
	_, err := fmt.Fprintln(c.Stdout, text)
	return err
}

// checkedWriter wraps stdout or stderr. It remembers the first write that failed, so that a
// command fails if its output was lost, for example on a full disk.
type checkedWriter struct {
	name    string
	to      io.Writer
	status  *statusLine // nil unless the stream shares a terminal with the status line
	failed  atomic.Pointer[writeError]
	written atomic.Int64
}

// Write implements io.Writer. Its errors are *writeError.
func (w *checkedWriter) Write(p []byte) (int, error) {
	n, err := w.status.write(w.to, p)
	w.written.Add(int64(n))
	if err == nil {
		return n, nil
	}
	if file, ok := errors.AsType[*fs.PathError](err); ok {
		err = file.Err
	}
	failed := &writeError{w.name, err}
	w.failed.CompareAndSwap(nil, failed)
	return n, failed
}

// FileOf returns the file that a stream of a Console writes to, or nil if it is not a file.
func FileOf(stream io.Writer) *os.File {
	if checked, ok := stream.(*checkedWriter); ok {
		stream = checked.to
	}
	file, _ := stream.(*os.File)
	return file
}

// Written returns how many bytes the running command has written to a stream of its Console.
func Written(stream io.Writer) int64 {
	if checked, ok := stream.(*checkedWriter); ok {
		return checked.written.Load()
	}
	return 0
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

// IsWriteError reports whether err comes from a write to stdout or stderr, and not from the cluster.
func IsWriteError(err error) bool { return errors.As(err, new(*writeError)) }

// SayWaiting says why a task has no node.
func (c *Console) SayWaiting(id, because string) { c.Say("task %s waits: %s", id, Printable(because)) }

// SayWarning prints a warning of the cluster; see api.WithWarnings.
func (c *Console) SayWarning(text string) { c.Say("warning: %s", Printable(text)) }

// Count returns a number with a noun whose plural ends in s, such as "1 item" or "2 items".
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
