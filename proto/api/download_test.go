package api

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

const digits = "0123456789"

// answers is a service that gives prepared answers, and repeats the last one.
type answers struct {
	next []func(*http.Request) *http.Response
	seen []string // the host and the range of each request
}

func (a *answers) RoundTrip(r *http.Request) (*http.Response, error) {
	a.seen = append(a.seen, r.URL.Host+" "+r.Header.Get("Range"))
	if want := fmt.Sprintf(`"%x"`, sha256.Sum256([]byte(digits))); r.Header.Get("If-Range") != want {
		return nil, errors.New("the request has no If-Range")
	}
	return a.next[min(len(a.seen), len(a.next))-1](r), nil
}

// sends returns an answer that breaks off after text.
func sends(status int, text string, header ...string) func(*http.Request) *http.Response {
	return func(*http.Request) *http.Response {
		resp := &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(io.MultiReader(strings.NewReader(text), iotest.ErrReader(io.ErrUnexpectedEOF)))}
		if header != nil {
			resp.Header.Set(header[0], header[1])
		}
		return resp
	}
}

func standsStill(r *http.Request) *http.Response {
	body, _ := io.Pipe()
	go func() {
		<-r.Context().Done()
		body.Close()
	}()
	return &http.Response{StatusCode: http.StatusPartialContent, Body: body}
}

func TestDownload(t *testing.T) {
	type list = []func(*http.Request) *http.Response
	down, rest := sends(503, `{"code":"unreachable"}`, "Retry-After", "60"), sends(206, digits[2:])
	for name, c := range map[string]struct {
		answers  list
		onAgent  bool
		offset   int64
		want     string
		err      error
		requests []string
		atLeast  time.Duration
	}{
		"continues elsewhere":        {answers: list{sends(206, "234"), sends(206, "56789")}, want: digits, requests: []string{"a bytes=2-", "b bytes=5-"}},
		"a proxy ignores the range":  {answers: list{sends(206, "234"), sends(200, digits)}, want: digits},
		"a proxy sends another part": {answers: list{sends(206, digits, "Content-Range", "bytes 0-9/10"), rest}, want: digits},
		"the answer stands still":    {answers: list{standsStill, rest}, want: digits, atLeast: answerWithin},
		"progress renews the patience": {answers: slices.Concat(slices.Repeat(list{down}, 8), list{sends(206, "2")}, slices.Repeat(list{down}, 8), list{sends(206, digits[3:])}),
			want: digits, atLeast: 8 * time.Minute},
		"the store stays down":       {answers: list{down}, want: "01", err: &Problem{Code: CodeUnreachable}, atLeast: 4 * time.Minute},
		"an agent gets less time":    {answers: list{down, down, rest}, onAgent: true, want: "01", err: &Problem{Code: CodeUnreachable}},
		"no answer brings a byte":    {answers: list{sends(206, "")}, want: "01", err: io.ErrUnexpectedEOF, atLeast: 4 * time.Minute},
		"the rest is lost":           {answers: list{sends(206, "23"), sends(410, `{"code":"output_lost"}`), rest}, want: "0123", err: &Problem{Code: CodeOutputLost}},
		"damage holds the end back":  {answers: list{sends(206, "2xx"), sends(206, "56789")}, want: "012xx", err: ErrDamaged},
		"the service has other data": {answers: list{sends(200, "abcdefghij", HeaderSHA256, "00")}, want: "01", err: ErrDamaged},
		"an offset in the record":    {answers: list{sends(206, "2345678x")}, offset: 1, want: "1", err: ErrDamaged},
		"a later offset":             {answers: list{sends(206, "789")}, offset: 7, want: "789", requests: []string{"a bytes=7-"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				service := &answers{next: c.answers}
				client, err := New([]string{"http://a", "http://b"}, "k", "s", WithTransport(service))
				if err != nil {
					t.Fatal(err)
				}
				task := &Task{ID: "t1", State: StateFinished, Stored: new(!c.onAgent),
					Stdout: &Stream{Data: digits[:2], Kept: 10, SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(digits)))}}
				var got bytes.Buffer
				began := time.Now()
				err = client.Download(t.Context(), &got, task, Stdout, DownloadOptions{Offset: c.offset})
				if got.String() != c.want || !errors.Is(err, c.err) || time.Since(began) < c.atLeast {
					t.Errorf("got %q and %v after %v, want %q and %v after at least %v", &got, err, time.Since(began), c.want, c.err, c.atLeast)
				}
				if c.requests != nil && !slices.Equal(service.seen, c.requests) {
					t.Errorf("got the requests %q, want %q", service.seen, c.requests)
				}
			})
		})
	}
}

func TestFilesAfterAnUnreportedRollbackAreOnlyAPart(t *testing.T) {
	for _, c := range []struct {
		reported, partial bool
		want              error
	}{{want: &Problem{Code: CodeOutputTruncated}}, {reported: true}, {partial: true}} {
		client, err := New([]string{"http://a"}, "k", "s", WithTransport(&answers{next: []func(*http.Request) *http.Response{sends(206, digits)}}))
		if err != nil {
			t.Fatal(err)
		}
		task := &Task{ID: "t1", State: StateFinished, Rollback: &Rollback{Reported: c.reported},
			Outputs: &Outputs{Bytes: 10, SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(digits)))}}
		var got bytes.Buffer
		err = client.Download(t.Context(), &got, task, OutputsTar, DownloadOptions{Partial: c.partial})
		if got.String() != digits || !errors.Is(err, c.want) {
			t.Errorf("%+v: got %q and %v", c, &got, err)
		}
	}
}
