package dashboard

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"ecs/control/api/dashboard/terminal"
	"ecs/proto/api"
)

// A page shows at most this much of each stream. Links lead to the rest.
const (
	maxShownBytes = 128 << 10
	maxShownLines = 2000
	// maxShownSpans limits the changes of style. Earlier lines lose their colours.
	maxShownSpans = 10_000
)

// pane is what a task's page shows of one stream: its end, the lines around an offset, or the lines
// that a search has found.
type pane struct {
	Name           string
	Bytes          int64 // how many bytes the program has written
	Lines          []line
	Earlier, Later string // URLs of the neighbouring parts, if there are any
	AtEnd          bool   // it shows the end of the stream
	Matches        int    // lines that the search has found, including those that are not shown
	Searched       int64  // how many bytes were searched, if the stream is too long to search all of it
	Truncated      bool   // only a part of the stream is kept
	Fault          string // why output is missing

	attempt int        // 0 unless the stream is that of an earlier attempt
	end     []byte     // the last bytes of the stream, if they are known
	resume  url.Values // query parameters with which the next refresh skips output that is no longer shown
}

// line is one line of output.
type line struct {
	Offset int64
	Spans  []span
	Gap    int64 // bytes before it that are missing
}

type span struct {
	terminal.Span
	Found bool
}

// readPane reads the part of a stream that the request asks for.
func readPane(ctx context.Context, t *request, task *api.Task, name string, stored *api.Stream) *pane {
	p, q := &pane{Name: name, end: inlineEnd(stored)}, t.r.URL.Query()
	s := newStreamReader(t, name, stored)
	if stored != nil {
		p.attempt = stored.Attempt
	}
	if find := q.Get("find"); find != "" {
		p.search(ctx, s, find)
	} else if at, err := strconv.ParseUint(q.Get(name), 10, 62); err == nil {
		p.showAround(ctx, s, int64(at))
	} else {
		skip := fmt.Sprintf("skip-%s-%d", name, task.LastAttempt()) // the next attempt begins at 0 again
		from, _ := strconv.ParseUint(q.Get(skip), 10, 62)           // 0 when the page is opened
		p.resume = url.Values{skip: {strconv.FormatInt(p.showEnd(ctx, s, int64(from), int64(task.Spec.MaxOutput)), 10)}}
	}
	if stored != nil {
		p.Bytes, p.Truncated = stored.Bytes, stored.Truncated
	} else if limit := int64(task.Spec.MaxOutput); limit > 0 && p.Bytes >= limit {
		p.Truncated = true
		p.Fault = "The output has reached the task's max_output of " + size(limit) + ", so newer lines are not kept. The last ones appear when the task ends."
	}
	limitSpans(p.Lines)
	return p
}

func limitSpans(lines []line) {
	total := 0
	for i, l := range slices.Backward(lines) {
		if total += len(l.Spans); total > maxShownSpans {
			lines[i].Spans = []span{{Span: terminal.Span{Text: textOf(l)}}}
		}
	}
}

func textOf(lines ...line) string {
	var b strings.Builder
	for _, l := range lines {
		for _, s := range l.Spans {
			b.WriteString(s.Text)
		}
	}
	return b.String()
}

// showEnd shows the end of the stream, and returns the offset of the first byte that it has kept. The length of a running
// task's stream is unknown, so reading starts at from or later. limit is the task's max_output.
func (p *pane) showEnd(ctx context.Context, s streamReader, from, limit int64) int64 {
	if s.stored != nil {
		from = max(0, s.stored.Kept-maxShownBytes)
	} else {
		from = s.nearEnd(ctx, from, limit)
	}
	w := p.read(ctx, s, from, math.MaxInt64)
	if p.Fault == "" && s.stored != nil && !s.stored.Truncated {
		p.end = w.kept
	}
	p.AtEnd = true
	p.show(s, w, math.MaxInt64, maxShownLines, 0)
	return w.from
}

func (p *pane) showAround(ctx context.Context, s streamReader, at int64) {
	if s.stored != nil {
		at = min(at, s.stored.Kept)
	}
	w := p.read(ctx, s, max(0, at-maxShownBytes/2), at+maxShownBytes/2)
	p.show(s, w, at, maxShownLines/2, maxShownLines/2)
}

// read returns the last bytes of the range [from, to). If they can't be fetched, it falls back to the beginning of the
// stream, which the control nodes store.
func (p *pane) read(ctx context.Context, s streamReader, from, to int64) *window {
	ctx, enough := context.WithCancel(ctx)
	defer enough()
	w := &window{from: from, to: to, seen: from, enough: enough}
	if err := s.copy(ctx, w, from, to); err != nil && w.seen <= to {
		p.Fault = whyUnreadable(err)
		if head := s.head(); head != nil {
			p.Fault += " The page shows what the control nodes have of it."
			return &window{kept: head}
		}
	}
	p.Bytes = w.seen
	return w
}

// aboutOutput matches the prefix with which the API's messages name the task. The task's own page need not repeat it.
var aboutOutput = regexp.MustCompile(`^output of task \S+:`)

func whyUnreadable(err error) string {
	if p, ok := errors.AsType[*api.Problem](err); ok && p.Detail != "" {
		return sentence(aboutOutput.ReplaceAllString(p.Detail, "this output can't be read:"))
	}
	return "The node or the object store that has the output did not send it whole and in time. Reload the page to try again."
}

// show fills the pane with the lines of w around the offset at, and links to the rest. before and after limit
// the number of lines on each side.
func (p *pane) show(s streamReader, w *window, at int64, before, after int) {
	lines := splitLines(w.kept, w.from)
	if w.from > 0 && len(lines) > 1 && lines[1].Offset-w.from < maxShownBytes/4 {
		lines = lines[1:] // it is likely to be only the end of a line
	}
	middle := slices.IndexFunc(lines, func(l line) bool { return l.Offset >= at })
	if middle < 0 {
		middle = len(lines)
	}
	end, available := w.from+int64(len(w.kept)), w.seen
	if middle+after < len(lines) {
		end, lines = lines[middle+after].Offset, lines[:middle+after]
	}
	p.Lines = lines[max(0, middle-before):]
	if len(p.Lines) > 0 && p.Lines[0].Offset > 0 {
		p.Earlier = p.Around(p.Lines[0].Offset)
	}
	if s.stored != nil && p.Fault == "" {
		available = s.stored.Kept
	}
	if end < available {
		p.Later = p.Around(end)
	} else if s.stored != nil && s.stored.Truncated {
		rest := append(splitLines(s.tail()), line{Offset: s.stored.Bytes})
		rest[0].Gap = rest[0].Offset - end
		p.Lines = append(p.Lines, rest...)
	}
}

// Around returns the URL of the lines around an offset.
func (p *pane) Around(offset int64) string {
	return fmt.Sprintf("?%s=%d%s#%[1]s-%[2]d", p.Name, offset, attemptParameter(p.attempt))
}

// firstLine returns the first line of b with its end, if it has one. A carriage return ends a line, too,
// because the page shows each state of a progress bar on a line of its own.
func firstLine(b []byte) (raw []byte, ended bool) {
	i := slices.IndexFunc(b, func(c byte) bool { return c == '\n' || c == '\r' })
	switch {
	case i < 0:
		return b, false
	case bytes.HasPrefix(b[i:], []byte("\r\n")):
		i++
	}
	return b[:i+1], true
}

func splitLines(b []byte, offset int64) (lines []line) {
	var term terminal.Terminal
	for len(b) > 0 {
		raw, _ := firstLine(b)
		b = b[len(raw):]
		l := line{Offset: offset}
		for _, s := range term.Write(string(raw)) {
			l.Spans = append(l.Spans, span{Span: s})
		}
		lines, offset = append(lines, l), offset+int64(len(raw))
	}
	return lines
}

// window keeps the last maxShownBytes that are written to it before the offset to.
type window struct {
	from, to int64 // from is the offset of kept
	seen     int64 // the offset after all that was written
	kept     []byte
	enough   func() // is called once bytes beyond to have come
}

func (w *window) Write(b []byte) (int, error) {
	w.kept = append(w.kept, b[:max(0, min(int64(len(b)), w.to-w.seen))]...)
	if w.seen += int64(len(b)); w.seen > w.to {
		w.enough()
	}
	if over := len(w.kept) - maxShownBytes; over > 0 {
		w.kept, w.from = w.kept[over:], w.from+int64(over)
	}
	return len(b), nil
}
