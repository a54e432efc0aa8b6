// Package terminal hides how Unix and Windows differ in their terminals and standard input: raw
// mode, the size of the window, and reads that can be given up.
package terminal

import (
	"context"
	"io"
	"os"
	"time"

	"golang.org/x/term"

	"ecs/proto/api"
)

// Terminal is the terminal on standard input.
type Terminal struct {
	fd  int
	raw bool // MakeRaw was called
}

// Of returns the terminal that stdin is, or nil if it is something else.
func Of(stdin io.Reader) *Terminal {
	if file, ok := stdin.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		return &Terminal{fd: int(file.Fd())}
	}
	return nil
}

// Size returns the size of the window, or nil if it is unknown.
func (t *Terminal) Size() *api.TerminalSize {
	cols, rows, err := term.GetSize(t.screen())
	if err != nil || rows <= 0 || cols <= 0 {
		return nil
	}
	return &api.TerminalSize{Rows: uint16(rows), Cols: uint16(cols)}
}

// Columns returns the width of the terminal that a file writes to, or 0 if it is something else.
func Columns(output *os.File) int {
	if output == nil || !term.IsTerminal(int(output.Fd())) {
		return 0
	}
	if cols, _, err := term.GetSize(int(output.Fd())); err == nil && cols > 0 {
		return cols
	}
	return 80 // a serial line has no size
}

// MakeRaw makes the terminal deliver each key as it is typed, also Ctrl-C, until restore is called.
func (t *Terminal) MakeRaw() (restore func() error, err error) {
	before, err := term.MakeRaw(t.fd)
	t.raw = err == nil
	return func() error { return term.Restore(t.fd, before) }, err
}

// Read is like stdin.Read, but returns the context's error when the context ends. An ordinary
// read of a terminal would return only after the next key.
func Read(ctx context.Context, stdin io.Reader, p []byte) (int, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	if file, ok := stdin.(*os.File); ok {
		return readFile(ctx, file, p)
	}
	return stdin.Read(p)
}

// Reader returns a reader that calls Read.
func Reader(ctx context.Context, stdin io.Reader) io.Reader {
	return readerFunc(func(p []byte) (int, error) { return Read(ctx, stdin, p) })
}

type readerFunc func([]byte) (int, error)

// Read implements io.Reader.
func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// HasInput reports whether a pipe or a file has something to read, or gets it before the deadline.
func HasInput(ctx context.Context, stdin io.Reader, deadline time.Time) bool {
	file, ok := stdin.(*os.File)
	if !ok {
		n, _ := stdin.Read(make([]byte, 1))
		return n > 0
	}
	const atLeast = 50 * time.Millisecond // to notice input that is there already
	ctx, cancel := context.WithTimeout(ctx, max(time.Until(deadline), atLeast))
	defer cancel()
	return Of(file) == nil && fileHasInput(ctx, file)
}
