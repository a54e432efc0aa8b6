package templates

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/internal/sandbox"
)

const (
	maxLine = 1 << 10
	// maxOutput leaves the rest of the log for the lines that name the steps.
	maxOutput = state.MaxBuildLog * 3 / 4
)

// buildLog collects the lines of a build until they are reported. Its methods may be called concurrently.
type buildLog struct {
	mu       sync.Mutex
	reported int
	lines    []state.BuildLine // the lines that have not been reported yet
	size     int64             // of all lines
	begun    [2][]byte         // the incomplete line of each stream
	cut      bool              // output is being left out
}

// say logs a message from the builder, as opposed to the output of a command.
func (l *buildLog) say(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(fmt.Sprintf(format, args...))
}

// take adds the output of a command.
func (l *buildLog) take(p sandbox.Piece) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for part := range bytes.Lines(p.Data) {
		if l.cut {
			return
		}
		begun := &l.begun[p.Stream]
		*begun = append(*begun, part[:min(len(part), maxLine-len(*begun))]...)
		if part[len(part)-1] == '\n' {
			l.endLine(p.Stream)
		}
	}
}

// flush adds the incomplete lines of a command that has ended.
func (l *buildLog) flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for stream := range l.begun {
		l.endLine(stream)
	}
}

func (l *buildLog) endLine(stream int) {
	text := strings.TrimRight(string(l.begun[stream]), "\r\n")
	if l.begun[stream] = nil; text == "" || l.cut {
		return
	}
	if l.cut = l.size > maxOutput; l.cut {
		text = "The rest of the output is left out. If a step fails, its error has the end of its output."
	}
	l.add(text)
}

func (l *buildLog) add(text string) {
	if line := (state.BuildLine{At: time.Now(), Text: printable(text, maxLine)}); l.size+line.Size() <= state.MaxBuildLog {
		l.lines, l.size = append(l.lines, line), l.size+line.Size()
	}
}

func (l *buildLog) unreported() (from int, lines []state.BuildLine) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reported, l.lines
}

func (l *buildLog) markReported(lines int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reported, l.lines = l.reported+lines, l.lines[lines:]
}
