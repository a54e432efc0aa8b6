package dashboard

import (
	"context"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ecs/control/api/dashboard/terminal"
	"ecs/control/api/route"
	"ecs/proto/api"
)

// written is an API that has one stream.
type written struct {
	Caller
	text string
	read int
}

func (v *written) Read(_ context.Context, target string, from, n int64, w io.Writer) error {
	if _, offset, ok := strings.Cut(target, "offset="); ok {
		from, _ = strconv.ParseInt(offset, 10, 64)
	}
	rest := v.text[from:]
	if n > 0 {
		rest = rest[:n]
	}
	v.read += len(rest)
	for piece := range slices.Chunk([]byte(rest), 10_000) {
		w.Write(piece)
	}
	return nil
}

func (v *written) pane(link string, stored *api.Stream) *pane {
	query, _, _ := strings.Cut(link, "#")
	return readPane(context.Background(), &request{v: v, r: requestWith(query)}, new(api.Task), api.Stdout, stored)
}

func TestLinksLeadThroughAllOfTheOutput(t *testing.T) {
	for seed, longest := range []int{20, 200, 20_000, 60_000, 400_000} {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		var b strings.Builder
		for b.Len() < 300_000 {
			b.WriteString(strings.Repeat(strconv.Itoa(random.IntN(10)), random.IntN(longest)) + "\n")
		}
		v := &written{text: b.String()}
		for _, stored := range []*api.Stream{nil, {Bytes: int64(b.Len()), Kept: int64(b.Len())}} {
			open := func(link string) (p *pane, from, to int) {
				p = v.pane(link, stored)
				text := textOf(p.Lines...)
				if from = int(p.Lines[0].Offset); !strings.HasPrefix(v.text[from:], text) || len(text) > maxShownBytes || len(p.Lines) > maxShownLines {
					t.Fatalf("lines up to %d, %s: got %d lines and %d bytes, which are wrong or too many", longest, link, len(p.Lines), len(text))
				}
				return p, from, from + len(text)
			}
			for link, reached := "", b.Len(); reached > 0; {
				p, from, to := open(link)
				if from >= reached || to < reached {
					t.Fatalf("lines up to %d: %q shows %d to %d, want what is before %d", longest, link, from, to, reached)
				}
				link, reached = p.Earlier, from
			}
			for link, reached := "?stdout=0", 0; reached < b.Len(); {
				p, from, to := open(link)
				if from > reached || to <= reached {
					t.Fatalf("lines up to %d: %q shows %d to %d, want what is after %d", longest, link, from, to, reached)
				}
				link, reached = p.Later, to
			}
		}
	}
}

func TestUpdatesDoNotReadAllOutputAgain(t *testing.T) {
	v := &written{text: strings.Repeat("an old line\n", 100_000)}
	next := v.pane("", nil).resume
	v.text, v.read = v.text+"new\n", 0
	if p := v.pane("?"+next.Encode(), nil); v.read > maxShownBytes+4 || !strings.HasSuffix(textOf(p.Lines...), "line\nnew\n") || p.Bytes != int64(len(v.text)) {
		t.Errorf("read %d bytes, and counted %d", v.read, p.Bytes)
	}
}

// endless is an API whose stream consists of size bytes of equal lines.
type endless struct {
	Caller
	size, read int64
}

func (v *endless) Read(ctx context.Context, target string, from, n int64, w io.Writer) error {
	to := from + n
	if _, offset, ok := strings.Cut(target, "offset="); ok {
		from, _ = strconv.ParseInt(offset, 10, 64)
		to = v.size
	}
	piece := []byte(strings.Repeat("x", 16<<10-1) + "\n")
	for from < to && ctx.Err() == nil && v.read <= 2*maxReadBytes {
		n, _ := w.Write(piece[:min(to-from, int64(len(piece)))])
		from, v.read = from+int64(n), v.read+int64(n)
	}
	return ctx.Err()
}

func TestHugeOutputIsNotReadWhole(t *testing.T) {
	const size = 70<<30 + 12345
	for name, stored := range map[string]*api.Stream{"running": nil, "finished": {Bytes: size, Kept: size}} {
		open := func(query string) (*pane, int64) {
			v, task := &endless{size: size}, &api.Task{Spec: api.Spec{MaxOutput: 100 << 30}}
			return readPane(t.Context(), &request{v: v, r: requestWith(query)}, task, api.Stdout, stored), v.read
		}
		if p, read := open(""); p.Bytes != size || p.Fault != "" || len(textOf(p.Lines...)) < maxShownBytes/2 || read > 1<<20 {
			t.Errorf("%s: read %d bytes, counted %d, and got %d lines and the fault %q", name, read, p.Bytes, len(p.Lines), p.Fault)
		}
		// No line is as long as this text, which makes the search quick.
		if p, read := open("?find=" + strings.Repeat("y", 17<<10)); p.Searched != maxReadBytes || p.Fault != "" || read > maxReadBytes+1<<20 {
			t.Errorf("%s: the search read %d bytes, and says %d and %q", name, read, p.Searched, p.Fault)
		}
	}
}

func TestTruncatedOutputShowsItsGapAndItsEnd(t *testing.T) {
	stored := &api.Stream{Data: "first\n", Kept: 6, Bytes: 105, Truncated: true, Tail: "last\n", TailOffset: 100}
	if p := new(written).pane("", stored); textOf(p.Lines...) != "first\nlast\n" || p.Lines[1].Gap != 94 {
		t.Errorf("got %+v", p.Lines)
	}
	if p := new(written).pane("?find=ST", stored); p.Matches != 2 || p.Lines[1].Offset != 100 {
		t.Errorf("the search has found %+v", p.Lines)
	}
}

func TestSearchFindsTextAnywhereInALongLine(t *testing.T) {
	for at := maxSearchedLine - 8; at <= maxSearchedLine; at++ {
		if p := (&written{text: strings.Repeat("x", at) + "Needle, and more"}).pane("?find=needle", nil); p.Matches != 1 {
			t.Errorf("at %d: got %d matches", at, p.Matches)
		}
	}
}

func FuzzSearchMarksWhatItFinds(f *testing.F) {
	f.Add("an \x1b[31mErr\x1b[0mor\nİstanbul error", "ERROR")
	f.Add("\xff\u212a\r\n", "k")
	f.Fuzz(func(t *testing.T, output, text string) {
		if text == "" || len(output) >= maxShownSpans/8 {
			return
		}
		for _, l := range (&written{text: output}).pane("?find="+url.QueryEscape(text), nil).Lines {
			found := textOf(line{Spans: slices.DeleteFunc(slices.Clone(l.Spans), func(s span) bool { return !s.Found })})
			if found == "" || strings.ReplaceAll(strings.ToLower(found), strings.ToLower(text), "") != "" || !strings.HasPrefix(terminal.Plain(output[l.Offset:]), textOf(l)) {
				t.Fatalf("got %+v", l)
			}
		}
	})
}

func TestTheQuotedLineIsTheError(t *testing.T) {
	failed := taskRow{Task: api.Task{State: api.StateFinished, Outcome: api.OutcomeExited, ExitCode: new(1)}}
	for _, c := range []struct{ stdout, stderr, want string }{
		{"", "Traceback:\n  raise KeyError(x)\nKeyError: 1\n", "KeyError: 1"},
		{"", "TypeError: no\n    at fail (a.js)\n\nNode.js v24\n", "TypeError: no"},
		{"", "panic: boom\n\ngoroutine 1:\nmain.main()\n\t/a.go:3\n", "panic: boom"},
		{"error", "sh: x: not found\n\n", "sh: x: not found"},
		{"ok a\nFAIL b\nok c\n", "", "FAIL b"},
		{"hello\n", "", ""},
	} {
		if got := failed.errorLine([]byte(c.stdout), []byte(c.stderr)); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestProgressBarsAndColoursAreLimitedToo(t *testing.T) {
	v := &written{text: strings.Repeat(strings.Repeat("\x1b[31mx\x1b[32mx", 5)+"\r", 5000)}
	spans := 0
	for _, l := range v.pane("", nil).Lines {
		spans += len(l.Spans)
	}
	if found := v.pane("?find=x", nil).Matches; found != 5000 || spans > maxShownSpans+maxShownLines {
		t.Errorf("got %d matching lines and %d spans", found, spans)
	}
}

func requestWith(query string) *route.Request {
	r := httptest.NewRequest(http.MethodGet, "/"+query, nil)
	return &route.Request{Request: r, Query: r.URL.Query()}
}
