package batch

import (
	"cmp"
	"io"
	"strings"
	"sync"
	"sync/atomic"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/terminal"
)

// screen prints the items' output and this command's messages, and keeps a status line below them.
// It draws that line with carriage returns and spaces only, which every terminal knows.
type screen struct {
	console *cli.Console
	columns func() int // of stderr; 0: it is not a terminal
	shared  bool       // stdout is a terminal
	piped   bool       // stdout leads to another program, which may write to the terminal at any time

	shown atomic.Int64 // how many bytes of output were printed among the messages

	mu       sync.Mutex
	status   string // only ASCII; empty: none
	transfer string // replaces the status during a long upload or download
	drawn    int    // how many characters of it are visible
	midLine  bool   // the last output has not ended its line, so the status would overwrite it
}

func newScreen(console *cli.Console) *screen {
	stdout, stderr := cli.FileOf(console.Stdout), cli.FileOf(console.Stderr)
	s := &screen{console: console, columns: func() int { return terminal.Columns(stderr) }, shared: terminal.Columns(stdout) > 0}
	s.piped = !s.shared && cli.MayReachTerminal(console.Stdout)
	return s
}

// print prints the output of an item.
func (s *screen) print(p printout) error {
	stdout, stderr := s.streams(p.tag)
	if err := stdout.finish(p.stdout); err != nil {
		return err
	}
	return stderr.finish(p.stderr)
}

// streams returns the writers for the output of one item.
func (s *screen) streams(tag []byte) (stdout, stderr *tagger) {
	return &tagger{to: printFunc(s.printStdout), tag: tag}, &tagger{to: printFunc(s.printStderr), tag: tag}
}

func (s *screen) printStdout(data []byte) (err error) {
	if s.shared {
		err = s.write(s.console.Stdout, data)
	} else if len(data) > 0 {
		_, err = s.console.Stdout.Write(data) // without the lock, because a pipe may block for long
	}
	return err
}

func (s *screen) printStderr(data []byte) error { return s.write(s.console.Stderr, data) }

// write writes to a stream that may show the status.
func (s *screen) write(to io.Writer, data []byte) error {
	if len(data) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.draw("")
	_, err := to.Write(data)
	s.shown.Add(int64(len(data)))
	s.midLine = data[len(data)-1] != '\n'
	s.draw(cmp.Or(s.transfer, s.status))
	return err
}

// say prints a message on a line of its own.
func (s *screen) say(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.draw("")
	s.endLine()
	s.console.Say(format, args...)
	s.draw(cmp.Or(s.transfer, s.status))
}

// endLine begins a new line on stderr, if the last output has not.
func (s *screen) endLine() {
	if s.midLine {
		_, _ = io.WriteString(s.console.Stderr, "\n") // nobody could be told of a failure
		s.midLine = false
	}
}

// setStatus replaces the status line; "" removes it.
func (s *screen) setStatus(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = text
	s.draw(cmp.Or(s.transfer, text))
}

// setTransfer is a progress.Display that shows its line instead of the status.
func (s *screen) setTransfer(text string) {
	if s.columns() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.transfer = text
	s.draw(cmp.Or(text, s.status))
}

// draw overwrites the visible status, and leaves the cursor at the beginning of the line.
func (s *screen) draw(text string) {
	if text == "" && s.drawn == 0 {
		return
	}
	s.endLine()
	room := max(0, s.columns()-1) // some terminals begin a new line after the last column
	text = text[:min(len(text), room)]
	_, _ = io.WriteString(s.console.Stderr, "\r"+text+strings.Repeat(" ", max(0, min(s.drawn, room)-len(text)))+"\r") // the status is not essential
	s.drawn = len(text)
}
