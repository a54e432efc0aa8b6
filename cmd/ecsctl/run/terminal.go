package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"ecs/cmd/ecsctl/cli"
	"ecs/proto/api"
	"ecs/proto/api/attach"
)

// terminal returns the file descriptor of the terminal on standard input, if there is
// one.
func terminal(e *cli.Env) (int, bool) {
	file, ok := e.Stdin.(*os.File)
	if !ok {
		return 0, false
	}
	fd := int(file.Fd())
	return fd, term.IsTerminal(fd)
}

// terminalSize returns the size of the terminal, or nil if it is unknown.
func terminalSize(e *cli.Env) *api.TerminalSize {
	fd, ok := terminal(e)
	if !ok {
		return nil
	}
	cols, rows, err := term.GetSize(fd)
	if err != nil || rows <= 0 || cols <= 0 {
		return nil
	}
	return &api.TerminalSize{Rows: uint16(rows), Cols: uint16(cols)}
}

// submit sends a request, without the terminal's size to a control node of an earlier version,
// which refuses it. The program then gets the size after its start.
func submit(ctx context.Context, client *api.Client, request api.TaskRequest, o api.SubmitOptions) (*api.Task, error) {
	task, err := client.Submit(ctx, request, o)
	var refused *api.Problem
	if request.TTYSize == nil || !errors.As(err, &refused) ||
		!slices.ContainsFunc(refused.Errors, func(f api.Fault) bool { return f.Pointer == "/tty_size" }) {
		return task, err
	}
	request.TTYSize = nil
	return client.Submit(ctx, request, o)
}

// takeTerminal connects the program with this terminal: it sends the size now and after
// each change, and with raw every key. restore resets the terminal. SIGQUIT, which would
// end this process with a raw terminal, calls leave instead.
func (s *session) takeTerminal(ctx context.Context, parts *sync.WaitGroup, typing *attach.Session, raw bool, leave func()) (restore func() error, err error) {
	fd, ok := terminal(s.Env)
	if !ok {
		return nil, errNoTerminal
	}
	restore = func() error { return nil }
	if raw {
		before, err := term.MakeRaw(fd)
		if err != nil {
			return nil, fmt.Errorf("make the terminal raw: %w", err)
		}
		s.Raw.Store(true)
		restore = func() error {
			s.Raw.Store(false)
			return term.Restore(fd, before)
		}
	}
	resized, ended := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(resized, syscall.SIGWINCH)
	signal.Notify(ended, syscall.SIGQUIT)
	resize := func() {
		if size := terminalSize(s.Env); size != nil {
			typing.Resize(size.Rows, size.Cols)
		}
	}
	resize()
	parts.Go(func() {
		defer signal.Stop(resized)
		defer signal.Stop(ended)
		for {
			select {
			case <-resized:
				resize()
			case <-ended:
				leave()
				return
			case <-ctx.Done():
				return
			}
		}
	})
	return restore, nil
}

// inputWithin is how long after its start a session waits for the writer of a pipe, if the task
// can't take input. A pipe may stay open and silent for ever.
const inputWithin = 2 * time.Second

// hasInput reports whether a pipe or file has something to read, or gets it before a deadline. It
// reads nothing from a file, which may be the script that runs this command.
func hasInput(ctx context.Context, from io.Reader, deadline time.Time) bool {
	file, ok := from.(*os.File)
	if !ok {
		n, _ := from.Read(make([]byte, 1))
		return n > 0
	}
	fd := int(file.Fd())
	if term.IsTerminal(fd) {
		return false
	}
	const stepMS = 50 // so that a signal ends the wait
	for ctx.Err() == nil && time.Now().Before(deadline) {
		if ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, stepMS); ready > 0 {
			break
		}
	}
	waiting, err := unix.IoctlGetUint32(fd, unix.TIOCINQ)
	return err == nil && waiting > 0
}

// errStopped is returned by input.read when ctx has ended.
var errStopped = errors.New("reading was given up")

// input reads standard input and can be stopped. A normal read of a terminal returns only
// after a key.
type input struct {
	from io.Reader
	fd   int // -1: reading from never blocks for long
	// A byte written to stop arrives at stopped and ends the wait.
	stopped, stop *os.File
}

func newInput(from io.Reader) (*input, error) {
	i := &input{from: from, fd: -1}
	file, ok := from.(*os.File)
	if !ok {
		return i, nil
	}
	i.fd = int(file.Fd())
	var err error
	if i.stopped, i.stop, err = os.Pipe(); err != nil {
		return nil, fmt.Errorf("make a pipe: %w", err)
	}
	return i, nil
}

// read is like io.Reader's Read, but returns errStopped when ctx ends.
func (i *input) read(ctx context.Context, p []byte) (int, error) {
	if i.fd < 0 {
		if ctx.Err() != nil {
			return 0, errStopped
		}
		return i.from.Read(p)
	}
	waiting := context.AfterFunc(ctx, func() { _, _ = i.stop.Write([]byte{0}) }) // no effect if it is closed
	defer waiting()
	stopped := int32(i.stopped.Fd())
	for {
		wait := []unix.PollFd{{Fd: int32(i.fd), Events: unix.POLLIN}, {Fd: stopped, Events: unix.POLLIN}}
		_, err := unix.Poll(wait, -1)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return 0, fmt.Errorf("wait for input: %w", err)
		case wait[1].Revents != 0:
			return 0, errStopped
		}
		return i.from.Read(p)
	}
}

// close releases the input, but leaves its file open.
func (i *input) close() {
	if i.fd >= 0 {
		_ = i.stopped.Close()
		_ = i.stop.Close()
	}
}
