//go:build engine || full

package main

import (
	"bytes"
	"strings"
	"testing"

	"ecs/agent/runtime/container/initwire"
)

func TestInlineInput(t *testing.T) {
	o := startRequest("cat")
	o.Stdin, o.Input = initwire.StdinInline, bytes.Repeat([]byte("0123456789"), 30_000) // more than fits into a pipe
	if s := run(t, o); !bytes.Equal(s.stdout.Bytes(), o.Input) || s.exit.Code != 0 {
		t.Errorf("got %d bytes, want %d equal ones", s.stdout.Len(), len(o.Input))
	}
}

// An agent that sends no more input is not woken for acknowledgements.
func TestInputWithoutAStreamIsNotSpokenOf(t *testing.T) {
	for _, mode := range []initwire.StdinMode{initwire.StdinNone, initwire.StdinInline} {
		o := startRequest("cat")
		o.Stdin, o.Input = mode, []byte("x")
		if s := run(t, o); s.taken != (initwire.StdinTaken{}) || s.exit.Code != 0 {
			t.Errorf("mode %d: got %+v, exit %+v", mode, s.taken, s.exit)
		}
	}
}

// TestStreamedInput sends much more than the window over two connections, and some of it
// twice.
func TestStreamedInput(t *testing.T) {
	c := start(t)
	s := c.accept(initwire.Position{})
	o := startRequest("cat")
	o.Stdin, o.Input = initwire.StdinStream, []byte("first ")
	s.send(o)
	content := append([]byte("first "), bytes.Repeat([]byte("abcdefg\n"), 100_000)...)
	var stdout []byte
	feed := func(from, to int64) {
		if s.taken.Offset < from {
			s.taken.Offset = from
		}
		for from < to {
			n := min(to-from, 10_000, s.taken.Offset+initwire.Window-from)
			if n <= 0 { // the first acknowledgement was late
				s.step()
				continue
			}
			if err := s.w.Data(initwire.KindStdin, from, content[from:from+n], nil); err != nil {
				t.Fatal(err)
			}
			from += n
		}
	}
	feed(6, 300_000)
	s.until(func() bool { return s.have.Stdout == 300_000 })
	stdout = append(stdout, s.stdout.Bytes()...)
	c.cut(s)
	c.listen()
	s = c.accept(s.have)
	if s.hello.Stdin != 300_000 {
		t.Fatalf("got hello %+v", s.hello)
	}
	feed(299_000, int64(len(content)))
	s.send(initwire.StdinClose{})
	s.finish()
	if stdout = append(stdout, s.stdout.Bytes()...); !bytes.Equal(stdout, content) || s.exit.Code != 0 {
		t.Errorf("got %d bytes, want %d equal ones", len(stdout), len(content))
	}
	c.done(s)
}

// TestClosedInputIsDropped sends input to a program that has closed it, and then kills
// the program.
func TestClosedInputIsDropped(t *testing.T) {
	c := start(t)
	s := c.accept(initwire.Position{})
	o := startRequest("prog", "swallow")
	o.Stdin = initwire.StdinStream
	s.send(o)
	if err := s.w.Data(initwire.KindStdin, 0, []byte("0123456789"), nil); err != nil {
		t.Fatal(err)
	}
	s.until(func() bool { return strings.Contains(s.stdout.String(), "closed") })
	for at := int64(10); at < 200_000; at += 50_000 {
		if err := s.w.Data(initwire.KindStdin, at, make([]byte, 50_000), nil); err != nil {
			t.Fatal(err)
		}
		s.until(func() bool { return s.taken.Closed && s.taken.Offset == at+50_000 })
	}
	s.send(initwire.Kill{})
	c.done(s.finish())
}

// TestUnreadInputDoesNotHoldUpOthers fills the window and then kills.
func TestUnreadInputDoesNotHoldUpOthers(t *testing.T) {
	c := start(t)
	s := c.accept(initwire.Position{})
	o := startRequest("sleep", "1000")
	o.Stdin, o.Input = initwire.StdinStream, make([]byte, 100_000)
	s.send(o)
	if err := s.w.Data(initwire.KindStdin, 100_000, make([]byte, initwire.Window), nil); err != nil {
		t.Fatal(err)
	}
	s.send(initwire.Kill{})
	c.done(s.finish())
}
