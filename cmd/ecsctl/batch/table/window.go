package table

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"ecs/internal/text/textfile"
	"ecs/proto/api"
)

// pieceSize is how many bytes are decoded at once. It is a variable for tests.
var pieceSize = 64 << 10

// window is the unread text of a file, of which only some whole lines are in memory. A copy continues at
// the same place, and keeps all text in memory that other copies read after it.
type window struct {
	rest string
	more *piece // follows rest; nil at the end of the file
}

// piece is some whole lines of a file. It is read when the first window reaches it.
type piece struct {
	from *decoder // nil once the piece has been read
	text string
	next *piece
}

// extend at least doubles rest, as far as the file has more. It reports whether rest has grown.
func (w *window) extend() bool {
	texts, added := []string{w.rest}, 0
	for ; w.more != nil && added <= len(w.rest); w.more = w.more.next {
		p := w.more
		if p.from != nil {
			if text, ok := p.from.next(); ok {
				p.text, p.next = text, &piece{from: p.from}
			}
			p.from = nil
		}
		texts, added = append(texts, p.text), added+len(p.text)
	}
	w.rest = strings.Join(texts, "")
	return added > 0
}

// hasMore reports whether any text is left. rest then has at least one line.
func (w *window) hasMore() bool { return w.rest != "" || w.extend() }

// beginning returns enough of the text to tell its format. It is blank only if all of the text is.
func (w window) beginning() string {
	const enough = 64 << 10
	for len(strings.TrimSpace(w.rest)) < enough {
		if !w.extend() {
			break
		}
	}
	return w.rest
}

// decoder turns a file into pieces of text. Line breaks stay as they are, because they may be a part of a cell.
type decoder struct {
	in         *bufio.Scanner
	line, size int
	err        error // why the text has ended before the file
}

func newDecoder(file io.Reader) *decoder {
	in := bufio.NewScanner(textfile.NewReader(file))
	in.Buffer(nil, api.MaxBatchBody)
	searched := 0
	in.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		from := min(len(data), max(pieceSize, searched))
		end := from + bytes.IndexAny(data[from:], "\r\n") + 1
		switch {
		case end > from && end < len(data): // the next byte is known, and may be the LF of a CRLF
			if data[end] == '\n' {
				end++
			}
		case atEOF && len(data) > 0:
			end = len(data)
		default:
			searched = len(data) - 1
			return 0, nil, nil
		}
		searched = 0
		return end, data[:end], nil
	})
	return &decoder{in: in, line: 1}
}

// next returns the next piece. It must not be called again after it has returned false.
func (d *decoder) next() (text string, ok bool) {
	ok = d.in.Scan()
	text = d.in.Text()
	lines := withLF(text)
	if d.size += len(text); d.size > api.MaxBatchBody || errors.Is(d.in.Err(), bufio.ErrTooLong) {
		d.err = errors.New("it is larger than the 1 GiB that a batch can have: split the table")
	} else if d.err = d.in.Err(); d.err == nil {
		d.err = textfile.CheckUTF8([]byte(lines), d.line)
	}
	if before, _, found := strings.Cut(lines, "\x00"); found && d.err == nil {
		d.err = fmt.Errorf("line %d has a NUL byte, which a cell can't have: remove it, or save the file as UTF-8", d.line+strings.Count(before, "\n"))
	}
	d.line += strings.Count(lines, "\n")
	// Files that were joined with cat have a byte-order mark in a later line.
	text = strings.ReplaceAll(strings.ReplaceAll(strings.TrimLeft(text, "\ufeff"), "\n\ufeff", "\n"), "\r\ufeff", "\r")
	return text, ok && d.err == nil
}
