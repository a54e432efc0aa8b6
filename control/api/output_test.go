package api

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/control/api/stream"
	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// big is more output than the replicated state has, in characters of two bytes.
var big = strings.Repeat("äöü", 20_000)

// ran runs a task that prints text and exits, and returns its id.
func (w *world) ran(text string) string {
	w.t.Helper()
	id := w.submitted(`{"image":"busybox:1","max_output":"4MiB"}`)
	attemptID := w.start(id)
	w.print(id, api.Stdout, text, true)
	w.finish(attemptID, exited(0))
	return string(id)
}

func TestInlineOutputGoesAsFarAsAsked(t *testing.T) {
	w := newWorld(t)
	id := w.ran(big)
	for _, tc := range []struct {
		query string
		want  int // bytes
	}{
		{"", task.HeadBytes}, {"?max_inline=10", 10}, {"?max_inline=11", 10}, {"?max_inline=0", 0}, {"?max_inline=100KB", 100_000}, {"?max_inline=64MiB", len(big)}, {"?wait=1s", len(big)},
	} {
		a := w.do(http.MethodGet, "/v2/tasks/"+id+tc.query, "")
		got := w.task(a)
		if a.status != http.StatusOK || got.Stdout.Data != big[:tc.want] || got.Stdout.Encoding != api.EncodingUTF8 || got.OutputIncomplete || got.Stdout.Kept != int64(len(big)) {
			t.Errorf("%s: got %d with %d bytes of %s, want %d bytes of whole characters", tc.query, a.status, len(got.Stdout.Data), got.Stdout.Encoding, tc.want)
		}
	}
	for _, bad := range []string{"?max_inline=-1", "?max_inline=65MiB", "?max_inline=x"} {
		w.problem(w.do(http.MethodGet, "/v2/tasks/"+id+bad, ""), http.StatusBadRequest, api.CodeBadRequest)
	}
}

func TestEveryByteComesInlineAsItIs(t *testing.T) {
	w := newWorld(t)
	var every strings.Builder
	for i := range 256 {
		every.WriteByte(byte(i))
	}
	awkward := "\"\\\n\r\t\x00\x1f<>&\u2028\u2029\U0001f600" + strings.Repeat("\x7f😀", 9_000)
	for _, text := range []string{"", "no newline", every.String(), awkward, strings.Repeat(every.String(), 1000)} {
		got := w.task(w.do(http.MethodGet, "/v2/tasks/"+w.ran(text)+"?max_inline=4MiB", ""))
		if data, err := got.Stdout.Content(); err != nil || string(data) != text {
			t.Errorf("%.20q: got %d bytes %.40q, %v, want %d", text, len(data), data, err, len(text))
		}
	}
}

func TestLostOutputIsReported(t *testing.T) {
	w := newWorld(t)
	id := w.ran(big)
	w.stream(task.ID(id), api.Stdout).err = &task.Error{Code: task.CodeOutputLost, Message: "its node is gone"}
	got := w.task(w.do(http.MethodGet, "/v2/tasks/"+id+"?wait=1s", ""))
	if !got.OutputIncomplete || got.Stdout.Data != big[:task.HeadBytes] {
		t.Errorf("got incomplete %v with %d bytes, want output_incomplete and the first bytes", got.OutputIncomplete, len(got.Stdout.Data))
	}
	p := w.problem(w.do(http.MethodGet, "/v2/tasks/"+id+"/output", ""), http.StatusGone, api.CodeOutputLost)
	sum := sha256.Sum256([]byte(big))
	if p.Lost == nil || p.Lost.Kept != int64(len(big)) || p.Lost.SHA256 != hex.EncodeToString(sum[:]) {
		t.Errorf("got %+v, want size and hash", p.Lost)
	}
	if a := w.do(http.MethodGet, "/v2/tasks/"+id+"/output", "", "Range", "bytes=0-99"); a.status != http.StatusPartialContent || string(a.body) != big[:100] {
		t.Errorf("got %d, want 206 for output that is in the replicated state", a.status)
	}
	w.stream(task.ID(id), api.Stdout).err = errors.New("connection refused")
	a := w.do(http.MethodGet, "/v2/tasks/"+id+"/output", "")
	if w.problem(a, http.StatusServiceUnavailable, api.CodeUnreachable); a.header.Get("Retry-After") == "" {
		t.Error("got no Retry-After for output that can't be reached at the moment")
	}
}

// An agent can't check a file that an earlier version wrote.
func TestOutputWithAnotherHashIsNotSentToItsEnd(t *testing.T) {
	w := newWorld(t)
	id := task.ID(w.ran(big))
	w.stream(id, api.Stdout).data[len(big)/2]++
	sent := 0
	err := stream.NewReader(nil, w).Copy(t.Context(), w.Snapshot().Task(id), api.Stdout, 0, -1, func(data []byte) error {
		sent += len(data)
		return nil
	})
	if err == nil || sent == len(big) {
		t.Errorf("got %v after %d of %d bytes, want an error before the end", err, sent, len(big))
	}
}

func TestAnAnswerIsCutToFitTheBudget(t *testing.T) {
	w := newWorld(t, func(c *Config) { c.OutputBudget = 150_000 })
	id := w.ran(big)
	got := w.task(w.do(http.MethodGet, "/v2/tasks/"+id+"?wait=1s", ""))
	if n := len(got.Stdout.Data); n != 75_000 || got.OutputIncomplete {
		t.Errorf("got %d bytes inline, want half of the budget for one stream", n)
	}
}

func TestOutputServesRanges(t *testing.T) {
	w := newWorld(t)
	id := w.ran(big)
	path := "/v2/tasks/" + id + "/output?stream=stdout"
	whole := w.do(http.MethodGet, path, "")
	sum := sha256.Sum256([]byte(big))
	if whole.status != http.StatusOK || string(whole.body) != big || whole.header.Get(api.HeaderSHA256) != hex.EncodeToString(sum[:]) ||
		whole.header.Get("Content-Length") != fmt.Sprint(len(big)) || whole.header.Get(api.HeaderKept) != fmt.Sprint(len(big)) || whole.header.Get("Content-Type") != "application/octet-stream" {
		t.Errorf("got %d, %d bytes, %v", whole.status, len(whole.body), whole.header)
	}
	size := len(big)
	for _, tc := range []struct {
		header    string
		from, end int // -1: the whole output
	}{
		{"bytes=0-0", 0, 1}, {"bytes=8190-8193", 8190, 8194}, {"bytes=119999-", 119_999, size}, {"bytes=-5", size - 5, size}, {"bytes=-999999", 0, size},
		{"bytes=100-999999", 100, size}, {"bytes=0-1,5-6", -1, 0}, {"bytes=5-1", -1, 0}, {"lines=1-2", -1, 0}, {"bytes=a-b", -1, 0}, {"bytes=-", -1, 0},
	} {
		a := w.do(http.MethodGet, path, "", "Range", tc.header)
		if tc.from < 0 {
			if a.status != http.StatusOK || string(a.body) != big {
				t.Errorf("%s: got %d with %d bytes, want the whole output", tc.header, a.status, len(a.body))
			}
			continue
		}
		if want := fmt.Sprintf("bytes %d-%d/%d", tc.from, tc.end-1, size); a.status != http.StatusPartialContent || string(a.body) != big[tc.from:tc.end] || a.header.Get("Content-Range") != want {
			t.Errorf("%s: got %d %s with %d bytes, want %s", tc.header, a.status, a.header.Get("Content-Range"), len(a.body), want)
		}
	}
	for _, beyond := range []string{"bytes=120000-", "bytes=999999-", "bytes=-0"} {
		a := w.do(http.MethodGet, path, "", "Range", beyond)
		if w.problem(a, http.StatusRequestedRangeNotSatisfiable, api.CodeRange); a.header.Get("Content-Range") != fmt.Sprintf("bytes */%d", size) {
			t.Errorf("%s: got Content-Range %q", beyond, a.header.Get("Content-Range"))
		}
	}
	if a := w.do(http.MethodGet, path, "", "Range", "bytes=0-9", "If-Range", `"other"`); a.status != http.StatusOK {
		t.Errorf("got %d for If-Range with another ETag, want the whole output", a.status)
	}
	if a := w.do(http.MethodHead, path, ""); a.status != http.StatusOK || len(a.body) != 0 || a.header.Get("Content-Length") != fmt.Sprint(size) {
		t.Errorf("HEAD: got %d, %d bytes, %v", a.status, len(a.body), a.header)
	}
	if a := w.do(http.MethodGet, "/v2/tasks/"+id+"/output?stream=stderr", ""); a.status != http.StatusOK || len(a.body) != 0 {
		t.Errorf("stderr: got %d %q, want an empty body", a.status, a.body)
	}
	for _, bad := range []string{"?stream=stdin", "?follow=maybe", "?streem=stdout"} {
		w.problem(w.do(http.MethodGet, "/v2/tasks/"+id+"/output"+bad, ""), http.StatusBadRequest, api.CodeBadRequest)
	}
}

func TestOutputBeginsAtAnOffset(t *testing.T) {
	w := newWorld(t)
	running := w.submitted(hello)
	w.start(running)
	w.print(running, api.Stdout, "0123", false)
	for _, id := range []string{string(running), w.ran("0123")} {
		path := "/v2/tasks/" + id + "/output?offset="
		for offset, want := range map[string]string{"0": "0123", "3": "3", "4": ""} {
			if a := w.do(http.MethodGet, path+offset, ""); a.status != http.StatusOK || string(a.body) != want {
				t.Errorf("offset %s: got %d %q, want %q", offset, a.status, a.body, want)
			}
		}
		for _, bad := range []string{"-1", "x", "1&follow=true"} {
			w.problem(w.do(http.MethodGet, path+bad, ""), http.StatusBadRequest, api.CodeBadRequest)
		}
	}
}

func TestOutputIsResumedAfterBrokenConnections(t *testing.T) {
	w := newWorld(t)
	id := w.ran(big)
	b := w.stream(task.ID(id), api.Stdout)
	b.breaks = 2
	if a := w.do(http.MethodGet, "/v2/tasks/"+id+"/output", ""); string(a.body) != big {
		t.Errorf("got %d bytes, want all %d in spite of broken connections", len(a.body), len(big))
	}
	b.breaks = 10
	if a, err := w.try(http.MethodGet, "/v2/tasks/"+id+"/output", ""); err == nil && len(a.body) == len(big) {
		t.Error("got the complete output over ten broken connections, want an error")
	} else if err == nil {
		t.Errorf("got %d bytes and no error", len(a.body))
	}
}

// follow requests the output of a task with follow=true.
func (w *world) follow(id string) *http.Response {
	w.t.Helper()
	req, err := http.NewRequest(http.MethodGet, w.url+"/v2/tasks/"+id+"/output?follow=true", nil)
	if err != nil {
		w.t.Fatal(err)
	}
	req.SetBasicAuth(alice, "a-secret")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { resp.Body.Close() })
	return resp
}

func TestFollowShowsOutputAsItComes(t *testing.T) {
	w := newWorld(t)
	id := w.submitted(hello)
	resp := w.follow(string(id)) // the task is still pending, so the answer has no output yet
	attemptID := w.start(id)
	w.print(id, api.Stdout, "first\n", false)
	line := make([]byte, 6)
	if _, err := io.ReadFull(resp.Body, line); err != nil || string(line) != "first\n" {
		t.Fatalf("got %q, %v, want the first line while the program runs", line, err)
	}
	if a := w.do(http.MethodGet, "/v2/tasks/"+string(id)+"/output", ""); string(a.body) != "first\n" {
		t.Errorf("without follow: got %q, want the output so far", a.body)
	}
	w.print(id, api.Stdout, "second\n", true)
	w.finish(attemptID, exited(0))
	rest, err := io.ReadAll(resp.Body)
	if err != nil || string(rest) != "second\n" {
		t.Errorf("got %q, %v, want the second line and no error", rest, err)
	}
	if got := resp.Trailer.Get(api.HeaderBytes); got != "13" || resp.Trailer.Get(api.HeaderTruncated) != "" {
		t.Errorf("got trailers %v, want 13 bytes, not truncated", resp.Trailer)
	}
}

func TestFollowingALostAttemptEndsWithAnError(t *testing.T) {
	w := newWorld(t)
	id := w.submitted(hello)
	silent := w.submitted(hello)
	attemptID, other := w.start(id), w.start(silent)
	resp, quiet := w.follow(string(id)), w.follow(string(silent))
	w.print(id, api.Stdout, "of the first attempt", false)
	got := make([]byte, 5)
	if _, err := io.ReadFull(resp.Body, got); err != nil {
		t.Fatal(err)
	}
	for _, lost := range []task.AttemptID{attemptID, other} {
		w.apply(state.LoseAttempt{AttemptID: lost, Reason: "its node is gone"})
		again := w.start(lost.Task)
		w.print(lost.Task, api.Stdout, "of the second attempt", true)
		w.finish(again, exited(0))
	}
	if rest, err := io.ReadAll(resp.Body); err == nil {
		t.Errorf("got %q and no error, want one, because output of a lost attempt was sent", rest)
	}
	if all, err := io.ReadAll(quiet.Body); err != nil || string(all) != "of the second attempt" {
		t.Errorf("got %q, %v, want the output of the second attempt, because none of the first was sent", all, err)
	}
}

func TestOutputOfATaskThatNeverRanIsEmpty(t *testing.T) {
	w := newWorld(t)
	id := w.submitted(hello)
	if a := w.do(http.MethodGet, "/v2/tasks/"+string(id)+"/output", ""); a.status != http.StatusOK || len(a.body) != 0 {
		t.Errorf("pending: got %d %q", a.status, a.body)
	}
	w.apply(state.Stop{Task: id, Outcome: task.Cancelled})
	empty := sha256.Sum256(nil)
	for _, query := range []string{"", "?follow=true"} {
		a := w.do(http.MethodGet, "/v2/tasks/"+string(id)+"/output"+query, "")
		if a.status != http.StatusOK || len(a.body) != 0 || a.header.Get(api.HeaderSHA256) != hex.EncodeToString(empty[:]) {
			t.Errorf("%s: got %d %q %v", query, a.status, a.body, a.header)
		}
	}
}

func TestLiveOutputOutOfReachIsNotEmptyOutput(t *testing.T) {
	w := newWorld(t)
	id := w.submitted(hello)
	w.start(id)
	w.stream(id, api.Stdout).err = &task.Error{Code: task.CodeOutputLost, Message: "unreachable"}
	w.problem(w.do(http.MethodGet, "/v2/tasks/"+string(id)+"/output", ""), http.StatusServiceUnavailable, api.CodeUnreachable)
}

func TestDisconnectingClientEndsItsStream(t *testing.T) {
	w := newWorld(t)
	id := w.submitted(hello)
	w.start(id)
	resp := w.follow(string(id))
	b := w.stream(id, api.Stdout)
	eventually(t, "the output to be read", func() bool { w.mu.Lock(); defer w.mu.Unlock(); return b.reads > 0 })
	resp.Body.Close()
	// The test server's Close waits for all handlers, so the test hangs if this one does
	// not end.
}

func TestFailedTaskHasAHint(t *testing.T) {
	w := newWorld(t)
	id := w.submitted(`{"image":"busybox:1"}`)
	attemptID := w.start(id)
	w.print(id, api.Stderr, strings.Repeat("no hint here\n", task.HeadBytes)+"chown: x: Operation not permitted\n", true)
	result := exited(1)
	result.ImageUser = "root"
	result.Usage = task.Usage{CPU: 1234567890, MemoryPeak: 5 << 20}
	w.finish(attemptID, result)
	const want = `the program lacks the capability CHOWN: try "cap_add":["CHOWN"], or "capabilities":"docker" for those that Docker gives`
	if got := w.task(w.do(http.MethodGet, "/v2/tasks/"+string(id)+"?wait=1s", "")); got.Hint != want || got.ImageUser != "root" ||
		got.Usage == nil || *got.Usage != (api.Usage{CPU: api.Duration(1234600 * time.Microsecond), MemoryPeak: 5 << 20}) {
		t.Errorf("got %q, user %q, %+v, want a hint from the end of its stderr, and what it used", got.Hint, got.ImageUser, got.Usage)
	}
	if got := w.task(w.do(http.MethodGet, "/v2/tasks/"+string(id), "")); got.Hint != "" {
		t.Errorf("got %q from the first 8 KiB", got.Hint)
	}

	id = w.submitted(`{"image":"busybox:1"}`)
	attemptID = w.start(id)
	w.print(id, api.Stderr, "ping: bad address 'example.com'\n", true)
	w.finish(attemptID, exited(1))
	for _, query := range []string{"", "?wait=1s", "?max_inline=0"} {
		if got := w.task(w.do(http.MethodGet, "/v2/tasks/"+string(id)+query, "")); !strings.HasSuffix(got.Hint, `try "network":"egress"`) {
			t.Errorf("%s: got %q", query, got.Hint)
		}
	}
}

// The end of a truncated stream is in the answer, and the gap before it in a header.
func TestTheEndOfATruncatedStreamIsKept(t *testing.T) {
	st := task.Stream{Head: []byte("begin"), Kept: 5, Bytes: 100, Truncated: true, Tail: []byte("\xa9 end")}
	header := make(http.Header)
	describe(header, api.Stdout, &st)
	if got := header.Get(api.HeaderGap); got != "5-94" {
		t.Errorf("got the gap %q, want 5-94", got)
	}
	v := api.Task{Stdout: &api.Stream{}}
	codec.AddTails(&v, &task.Task{Result: &task.Result{Stdout: st}})
	if got := v.Stdout; got.Tail != " end" || got.TailOffset != 96 || got.TailEncoding != api.EncodingUTF8 {
		t.Errorf("got %+v, want the end without half a character", got)
	}
	whole := make(http.Header)
	describe(whole, api.Stdout, &task.Stream{Kept: 5, Bytes: 5})
	if got := whole.Get(api.HeaderGap); got != "" {
		t.Errorf("got the gap %q in a whole stream", got)
	}
}
