package allowlist

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
)

const (
	statusOK     = "HTTP/1.1 200 OK\r\n"
	chunkedStart = statusOK + "Transfer-Encoding: chunked\r\n\r\n2;x\r\nhi\r\n"
)

func reply(body string) string {
	return fmt.Sprintf("%sContent-Length: %d\r\n\r\n%s", statusOK, len(body), body)
}

var wholeResponses = []string{
	reply(""), reply(reply("inner")), chunkedStart + "0\r\nSum: 1\r\n\r\n",
	"HTTP/1.1 103 Early Hints\r\n\r\n" + reply("a"),
	"HTTP/1.1 304 Not Modified\r\nContent-Length: 9\r\n\r\n",
	"HTTP/1.1 204\n\n",
	"HTTP/1.0 200 OK\r\nConnection: Keep-Alive\r\nContent-Length: 1\r\n\r\na",
}

// lastResponses are responses that are incomplete or malformed, or that end the connection. After any of them, the
// proxy must close the program's connection, even if the program has already sent a request for another host. The
// program could otherwise mistake that host's response for part of the earlier one.
var lastResponses = []string{
	"", "no HTTP\n", statusOK, chunkedStart,
	"HTTP/1.1 100 Continue\r\n\r\n",
	statusOK + "\r\nup to the end",
	statusOK + "Content-Length: 99\r\n\r\ncut",
	statusOK + "Content-Length: 999999\r\n\r\ncut",
	statusOK + "Content-Length: 1\r\nContent-Length: 2\r\n\r\na",
	statusOK + "Connection: close\r\nContent-Length: 0\r\n\r\n",
	"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n",
}

func TestPipelinedRequestsGetTheResponsesOfTheirHosts(t *testing.T) {
	const head, headReply = "HEAD / HTTP/1.1\r\nHost: good.test\r\n\r\n", statusOK + "Content-Length: 7\r\n\r\n"
	w := newWorld(t)
	b := w.task("*.test")
	for _, response := range append(wholeResponses, reply(strings.Repeat("x", 200<<10))) {
		program := b.dial("203.0.113.1:80").say(head + get("good.test") + get("other.test"))
		first := w.accept().hear(head + get("good.test")).say(headReply + response)
		program.hear(headReply + response)
		// Some servers send a 408 response as they close the connection. It must not reach the program, which would
		// mistake it for the response from other.test.
		_, _ = io.WriteString(first.wantEOF(), "HTTP/1.1 408 Request Timeout\r\n\r\n")
		first.Close()
		w.accept().hear(get("other.test")).say(reply("other"))
		program.hear(reply("other"))
	}
}

func TestNothingTakesThePlaceOfAMissingResponse(t *testing.T) {
	for _, response := range lastResponses {
		for _, next := range []string{"refused.example", "other.test"} {
			w, twice := newWorld(t), get("good.test")+get("good.test")
			program := w.task("*.test").dial("203.0.113.1:80").say(twice + get(next))
			w.accept().hear(twice).say(reply("a") + response).Close()
			if got, err := io.ReadAll(program); string(got) != reply("a")+response || os.IsTimeout(err) {
				t.Fatalf("got %q and %v, want the end after %q", got, err, response)
			}
			w.wantDials("203.0.113.1:80")
		}
	}
}

func TestEachByteOfAResponseArrivesAtOnce(t *testing.T) {
	w := newWorld(t)
	program, host := w.task("*.test").dial("203.0.113.1:80").say(get("good.test")), w.accept()
	for _, c := range chunkedStart + "0\r\n\r\nsurplus" {
		host.say(string(c))
		program.hear(string(c))
	}
}

func TestAResetWithinAResponseArrivesAsAReset(t *testing.T) {
	w := newWorld(t)
	b := w.task("*.test")
	for _, response := range lastResponses {
		program := b.dial("203.0.113.1:80").say(get("good.test"))
		host := w.accept().hear(get("good.test")).say(response)
		host.SetLinger(0)
		host.Close()
		program.hear(response).wantReset()
	}
}

func TestAResponseWithoutAKnownEndDoesNotStallTheNextHost(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	program := w.task("*.test").dial("203.0.113.1:80").say(get("good.test") + get("other.test"))
	w.accept().hear(get("good.test")).say("no HTTP\n").wantEOF().Close()
	program.hear("no HTTP\n").wantEOF()
}

// FuzzResponse checks that responseCopier copies arbitrary data unchanged. It also checks that responseCopier and Go's
// HTTP client agree about where a response ends.
func FuzzResponse(f *testing.F) {
	for _, text := range append(wholeResponses, lastResponses...) {
		f.Add(text + statusOK)
	}
	f.Fuzz(func(t *testing.T, text string) {
		from, to := strings.NewReader(text), &strings.Builder{}
		c := newResponseCopier(to, from, func(n int64) error { _, err := io.CopyN(to, from, n); return err }, free)
		err := c.copyResponse(false)
		ours := bufio.NewReader(strings.NewReader(to.String()))
		if _ = c.flush(0); to.String()+string(must(io.ReadAll(from))) != text {
			t.Errorf("the copy begins with %q", to)
		}
		for final := false; err == nil && !final; {
			var theirs *http.Response
			if theirs, err = http.ReadResponse(ours, nil); err == nil {
				_, err = io.Copy(io.Discard, theirs.Body)
				final = theirs.StatusCode/100 != 1
			}
			if errors.Is(err, io.ErrUnexpectedEOF) {
				t.Error("the client waits for more")
			}
		}
		if rest := must(io.ReadAll(ours)); err == nil && len(rest) > 0 {
			t.Errorf("the client has left %q", rest)
		}
	})
}
