package dashboard

import (
	"context"
	"strings"
	"unicode/utf8"

	"ecs/control/api/dashboard/terminal"
)

// maxSearchedLine is the length in bytes beyond which a line is searched in pieces.
const maxSearchedLine = 32 << 10

// search shows the lines that contain text, ignoring case. It searches the first maxReadBytes of the stream.
func (p *pane) search(ctx context.Context, s streamReader, text string) {
	f := &finder{text: strings.ToLower(text)}
	if more, err := s.copyUpTo(ctx, f, 0, maxReadBytes); err != nil {
		p.Fault = whyUnreadable(err) + " The search is incomplete."
		if f.offset == 0 && len(f.partial) == 0 {
			_, _ = f.Write(s.head()) // a finder never fails
		}
	} else if more {
		p.Searched = maxReadBytes
	}
	f.endLine()
	p.Bytes = f.offset
	tail, offset := s.tail()
	f.offset = offset
	_, _ = f.Write(tail)
	f.endLine()
	p.Lines, p.Matches = f.lines, f.matches
}

// finder is an io.Writer that collects the lines that contain a text. It searches each line as the page would show it, so
// colour codes in the middle of a match do not matter.
type finder struct {
	text    string // in lower case
	offset  int64  // where partial begins in the stream
	partial []byte // the line that has not ended yet

	matches int
	lines   []line // the first matches
	shown   int    // the size of lines in bytes
}

func (f *finder) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		piece, ended := firstLine(rest[:min(len(rest), maxSearchedLine-len(f.partial))])
		f.partial, rest = append(f.partial, piece...), rest[len(piece):]
		if ended {
			f.endLine()
		} else if len(f.partial) == maxSearchedLine {
			f.endPiece(min(len(f.text)-1, maxSearchedLine/2))
		}
	}
	return len(b), nil
}

func (f *finder) endLine() { f.endPiece(0) }

// endPiece searches f.partial. It keeps the last overlap bytes, because a match may continue in the next piece.
func (f *finder) endPiece(overlap int) {
	if len(f.partial) >= len(f.text) && strings.Contains(strings.ToLower(terminal.Plain(string(f.partial))), f.text) {
		f.matches++
		if len(f.lines) < maxShownLines && f.shown < maxShownBytes {
			f.shown += len(f.partial)
			f.lines = append(f.lines, line{Offset: f.offset, Spans: mark(new(terminal.Terminal).Write(string(f.partial)), f.text)})
		}
	}
	done := len(f.partial) - overlap
	f.offset, f.partial = f.offset+int64(done), append(f.partial[:0], f.partial[done:]...)
}

// mark splits spans at the start and end of each match of text, which must be in lower case. It counts characters instead
// of bytes, because changing a character's case can change its length in bytes.
func mark(spans []terminal.Span, text string) (marked []span) {
	var found []bool
	for i, between := range strings.Split(strings.ToLower(terminal.Text(spans)), text) {
		for range utf8.RuneCountInString(text) * min(i, 1) {
			found = append(found, true)
		}
		found = append(found, make([]bool, utf8.RuneCountInString(between))...)
	}
	for _, s := range spans {
		for rest := []rune(s.Text); len(rest) > 0; {
			n := 1
			for n < len(rest) && found[n] == found[0] {
				n++
			}
			marked = append(marked, span{terminal.Span{Text: string(rest[:n]), Style: s.Style}, found[0]})
			rest, found = rest[n:], found[n:]
		}
	}
	return marked
}
