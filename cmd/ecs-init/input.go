package main

import (
	"errors"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
)

// input is the program's standard input.
type input struct {
	fd         int    // -1: none, or none yet
	open       bool   // the program has not closed its input
	first      []byte // the input in the start request
	ring              // further input; base is the offset up to which the program has read
	eof        bool   // there is no further input
	tty        bool
	last       byte // the last byte that was written
	progressed bool // base or open has changed since the last StdinTaken
}

var errInput = errors.New("input out of order or beyond the window")

// begin starts the input as the start request specifies.
func (in *input) begin(o initwire.StartRequest) {
	in.open, in.first, in.tty, in.last = true, o.Input, o.TTY != nil, '\n'
	switch o.Stdin {
	case initwire.StdinStream:
		in.buf = make([]byte, initwire.Window)
		in.base, in.end = int64(len(o.Input)), int64(len(o.Input))
	case initwire.StdinInline:
		in.eof = true
	case initwire.StdinNone:
		in.first = nil
		if !in.tty {
			in.close()
		}
	}
}

// receive stores a frame's data and skips what is already there.
func (in *input) receive(offset int64, p []byte) error {
	skip := in.end - offset
	if skip < 0 {
		return errInput
	}
	if skip >= int64(len(p)) {
		return nil
	}
	p = p[skip:]
	if !in.open || in.buf == nil || in.eof {
		in.end += int64(len(p))
		in.drop(in.end)
		in.progressed = true
		return nil
	}
	if in.put(p) < len(p) {
		return errInput
	}
	return nil
}

// hasData reports whether there is something to write.
func (in *input) hasData() bool {
	return in.fd >= 0 && (len(in.first) > 0 || in.base < in.end || in.eof)
}

// write writes as much to the program as it accepts.
func (in *input) write() {
	for in.hasData() {
		next, _ := in.slice(in.base, initwire.Window)
		switch {
		case len(in.first) > 0:
			next = in.first
		case len(next) == 0:
			in.finish()
			return
		}
		n, err := unix.Write(in.fd, next)
		switch {
		case n > 0:
			in.advance(n, next[n-1])
		case err == unix.EINTR:
		case err == unix.EAGAIN:
			return
		default: // the program has closed its input
			in.close()
		}
	}
}

func (in *input) advance(n int, last byte) {
	in.last = last
	if len(in.first) > 0 {
		in.first = in.first[n:]
		return
	}
	in.drop(in.base + int64(n))
	in.progressed = true
}

// finish ends the input: it closes a pipe; a terminal gets its end-of-file character,
// twice after an incomplete line.
func (in *input) finish() {
	if !in.tty {
		in.close()
		return
	}
	end := []byte{4, 4}
	if in.last == '\n' || in.last == '\r' {
		end = end[:1]
	}
	if n, err := unix.Write(in.fd, end); n == len(end) || err != unix.EAGAIN {
		in.close()
	}
}

func (in *input) close() {
	if in.fd >= 0 {
		unix.Close(in.fd)
	}
	in.fd, in.open, in.first, in.progressed = -1, false, nil, true
	in.drop(in.end)
}
