package batch

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
)

// tagger puts a tag before each line of one stream of an item. It passes the lines on in pieces, because short
// lines with a long tag can be many times as large as the stream.
type tagger struct {
	to      io.Writer
	tag     []byte // if it is empty, the stream stays unchanged
	midLine bool
}

// Write implements io.Writer.
func (t *tagger) Write(p []byte) (int, error) {
	if len(t.tag) == 0 || len(p) == 0 {
		return t.to.Write(p)
	}
	out := bufio.NewWriterSize(t.to, min(len(t.tag)+2*len(p), 64<<10))
	for line := range bytes.Lines(p) { // Flush returns the first error of these writes
		if len(t.tag)+len(line) > out.Available() {
			_ = out.Flush() // a piece should end with a line, because the progress bar would break it
		}
		if !t.midLine {
			_, _ = out.Write(t.tag)
		}
		_, _ = out.Write(line)
		t.midLine = line[len(line)-1] != '\n'
	}
	return len(p), out.Flush()
}

// finish writes the rest of the stream. It ends the last line, so that the tag of the next item begins a line too.
func (t *tagger) finish(rest []byte) error {
	whole := bytes.LastIndexByte(rest, '\n') + 1
	if len(t.tag) > 0 && (whole < len(rest) || len(rest) == 0 && t.midLine) {
		_, err := t.Write(rest[:whole])
		_, lastErr := t.Write(append(bytes.Clone(rest[whole:]), '\n'))
		return cmp.Or(err, lastErr)
	}
	_, err := t.Write(rest)
	return err
}

// printFunc makes an io.Writer of a function that prints.
type printFunc func([]byte) error

// Write implements io.Writer.
func (f printFunc) Write(p []byte) (int, error) { return len(p), f(p) }
