package cli

import (
	"io"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"

	"ecs/cmd/ecsctl/internal/terminal"
)

// Status shows a line of ASCII on stderr in the place of the previous one; "" removes it. Other output
// removes it too. It does nothing unless stderr is a terminal, so scripts never see it.
func (c *Console) Status(text string) {
	if c.status != nil {
		c.status.set(text)
	}
}

// ShowsStatus reports whether Status has an effect.
func (c *Console) ShowsStatus() bool { return c.status != nil }

// MayReachTerminal reports whether a stream of a Console is a terminal, or leads to another program,
// which may write to the terminal at any time.
func MayReachTerminal(stream io.Writer) bool {
	file := FileOf(stream)
	info, err := file.Stat()
	return terminal.Columns(file) > 0 || err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0
}

// statusLine is the last line of a terminal. It is drawn with carriage returns and spaces only, which
// every terminal knows.
type statusLine struct {
	to      io.Writer
	columns func() int
	midLine atomic.Bool // the last output has not ended its line, so the status would overwrite it

	mu      sync.Mutex
	drawn   int // how many characters are visible
	writing int // how many writes of other output are in progress
}

// shareTerminal gives the console a status line if stderr is a terminal, and has the streams make room for it.
func (c *Console) shareTerminal(stdout, stderr *checkedWriter) {
	file := FileOf(stderr)
	if terminal.Columns(file) == 0 {
		return
	}
	c.status = &statusLine{to: file, columns: func() int { return terminal.Columns(file) }}
	stderr.status = c.status
	if MayReachTerminal(stdout) {
		stdout.status = c.status
	}
}

func (s *statusLine) set(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writing == 0 {
		s.draw(text)
	}
}

// write writes other output. It holds no lock meanwhile, because a pipe may block for long. s may be nil.
func (s *statusLine) write(to io.Writer, p []byte) (int, error) {
	if s == nil || len(p) == 0 {
		return to.Write(p)
	}
	s.pause(1)
	defer s.pause(-1)
	s.midLine.Store(p[len(p)-1] != '\n')
	return to.Write(p)
}

func (s *statusLine) pause(writers int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writing += writers
	s.draw("")
}

// draw overwrites the visible status, and leaves the cursor at the beginning of the line.
func (s *statusLine) draw(text string) {
	if text == "" && s.drawn == 0 {
		return
	}
	start := "\r"
	if s.midLine.Swap(false) {
		start = "\n\r"
	}
	room := max(0, s.columns()-1) // some terminals begin a new line after the last column
	text = text[:min(len(text), room)]
	_, _ = io.WriteString(s.to, start+text+strings.Repeat(" ", max(0, min(s.drawn, room)-len(text)))+"\r") // the status is not essential
	s.drawn = len(text)
}
