package tasks_test

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/control/api/stream"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// big is more output than the replicated state has, in characters of two bytes.
var big = strings.Repeat("äöü", 20_000)

func TestInlineOutputGoesAsFarAsAsked(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Ran(big)
	for _, tc := range []struct {
		query string
		want  int // bytes
	}{
		{"", task.HeadBytes}, {"?max_inline=10", 10}, {"?max_inline=11", 10}, {"?max_inline=0", 0}, {"?max_inline=100KB", 100_000}, {"?max_inline=64MiB", len(big)}, {"?wait=1s", len(big)},
	} {
		a := w.Do(http.MethodGet, "/v2/tasks/"+id+tc.query, "")
		got := w.Task(a)
		if a.Status != http.StatusOK || got.Stdout.Data != big[:tc.want] || got.Stdout.Encoding != api.EncodingUTF8 || got.OutputIncomplete || got.Stdout.Kept != int64(len(big)) {
			t.Errorf("%s: got %d with %d bytes of %s, want %d bytes of whole characters", tc.query, a.Status, len(got.Stdout.Data), got.Stdout.Encoding, tc.want)
		}
	}
	for _, bad := range []string{"?max_inline=-1", "?max_inline=65MiB", "?max_inline=x"} {
		w.Problem(w.Do(http.MethodGet, "/v2/tasks/"+id+bad, ""), http.StatusBadRequest, api.CodeBadRequest)
	}
}

func TestEveryByteComesInlineAsItIs(t *testing.T) {
	w := apitest.NewWorld(t)
	var every strings.Builder
	for i := range 256 {
		every.WriteByte(byte(i))
	}
	awkward := "\"\\\n\r\t\x00\x1f<>&\u2028\u2029\U0001f600" + strings.Repeat("\x7f😀", 9_000)
	for _, text := range []string{"", "no newline", every.String(), awkward, strings.Repeat(every.String(), 1000)} {
		got := w.Task(w.Do(http.MethodGet, "/v2/tasks/"+w.Ran(text)+"?max_inline=4MiB", ""))
		if data, err := got.Stdout.Content(); err != nil || string(data) != text {
			t.Errorf("%.20q: got %d bytes %.40q, %v, want %d", text, len(data), data, err, len(text))
		}
	}
}

func TestLostOutputIsReported(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Ran(big)
	w.Stream(task.ID(id), api.Stdout).Err = &task.Error{Code: task.CodeOutputLost, Message: "its node is gone"}
	got := w.Task(w.Do(http.MethodGet, "/v2/tasks/"+id+"?wait=1s", ""))
	if !got.OutputIncomplete || got.Stdout.Data != big[:task.HeadBytes] {
		t.Errorf("got incomplete %v with %d bytes, want output_incomplete and the first bytes", got.OutputIncomplete, len(got.Stdout.Data))
	}
	p := w.Problem(w.Do(http.MethodGet, "/v2/tasks/"+id+"/output", ""), http.StatusGone, api.CodeOutputLost)
	sum := sha256.Sum256([]byte(big))
	if p.Lost == nil || p.Lost.Kept != int64(len(big)) || p.Lost.SHA256 != hex.EncodeToString(sum[:]) {
		t.Errorf("got %+v, want size and hash", p.Lost)
	}
	if a := w.Do(http.MethodGet, "/v2/tasks/"+id+"/output", "", "Range", "bytes=0-99"); a.Status != http.StatusPartialContent || string(a.Body) != big[:100] {
		t.Errorf("got %d, want 206 for output that is in the replicated state", a.Status)
	}
	w.Stream(task.ID(id), api.Stdout).Err = errors.New("connection refused")
	a := w.Do(http.MethodGet, "/v2/tasks/"+id+"/output", "")
	if w.Problem(a, http.StatusServiceUnavailable, api.CodeUnreachable); a.Header.Get("Retry-After") == "" {
		t.Error("got no Retry-After for output that can't be reached at the moment")
	}
}

// An agent can't check a file that an earlier version wrote.
func TestOutputWithAnotherHashIsNotSentToItsEnd(t *testing.T) {
	w := apitest.NewWorld(t)
	id := task.ID(w.Ran(big))
	w.Stream(id, api.Stdout).Data[len(big)/2]++
	sent := 0
	err := stream.NewReader(nil, w, slog.New(slog.DiscardHandler)).Copy(t.Context(), w.Snapshot().Task(id), api.Stdout, 0, -1, func(data []byte) error {
		sent += len(data)
		return nil
	})
	if err == nil || sent == len(big) {
		t.Errorf("got %v after %d of %d bytes, want an error before the end", err, sent, len(big))
	}
}

func TestAnAnswerIsCutToFitTheBudget(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.OutputBudget = 150_000 })
	id := w.Ran(big)
	got := w.Task(w.Do(http.MethodGet, "/v2/tasks/"+id+"?wait=1s", ""))
	if n := len(got.Stdout.Data); n != 75_000 || got.OutputIncomplete {
		t.Errorf("got %d bytes inline, want half of the budget for one stream", n)
	}
}

func TestOutputServesRanges(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Ran(big)
	path := "/v2/tasks/" + id + "/output?stream=stdout"
	whole := w.Do(http.MethodGet, path, "")
	sum := sha256.Sum256([]byte(big))
	if whole.Status != http.StatusOK || string(whole.Body) != big || whole.Header.Get(api.HeaderSHA256) != hex.EncodeToString(sum[:]) ||
		whole.Header.Get("Content-Length") != fmt.Sprint(len(big)) || whole.Header.Get(api.HeaderKept) != fmt.Sprint(len(big)) || whole.Header.Get("Content-Type") != "application/octet-stream" {
		t.Errorf("got %d, %d bytes, %v", whole.Status, len(whole.Body), whole.Header)
	}
	size := len(big)
	for _, tc := range []struct {
		header    string
		from, end int // -1: the whole output
	}{
		{"bytes=0-0", 0, 1}, {"bytes=8190-8193", 8190, 8194}, {"bytes=119999-", 119_999, size}, {"bytes=-5", size - 5, size}, {"bytes=-999999", 0, size},
		{"bytes=100-999999", 100, size}, {"bytes=0-1,5-6", -1, 0}, {"bytes=5-1", -1, 0}, {"lines=1-2", -1, 0}, {"bytes=a-b", -1, 0}, {"bytes=-", -1, 0},
	} {
		a := w.Do(http.MethodGet, path, "", "Range", tc.header)
		if tc.from < 0 {
			if a.Status != http.StatusOK || string(a.Body) != big {
				t.Errorf("%s: got %d with %d bytes, want the whole output", tc.header, a.Status, len(a.Body))
			}
			continue
		}
		if want := fmt.Sprintf("bytes %d-%d/%d", tc.from, tc.end-1, size); a.Status != http.StatusPartialContent || string(a.Body) != big[tc.from:tc.end] || a.Header.Get("Content-Range") != want {
			t.Errorf("%s: got %d %s with %d bytes, want %s", tc.header, a.Status, a.Header.Get("Content-Range"), len(a.Body), want)
		}
	}
	for _, beyond := range []string{"bytes=120000-", "bytes=999999-", "bytes=-0"} {
		a := w.Do(http.MethodGet, path, "", "Range", beyond)
		if w.Problem(a, http.StatusRequestedRangeNotSatisfiable, api.CodeRange); a.Header.Get("Content-Range") != fmt.Sprintf("bytes */%d", size) {
			t.Errorf("%s: got Content-Range %q", beyond, a.Header.Get("Content-Range"))
		}
	}
	if a := w.Do(http.MethodGet, path, "", "Range", "bytes=0-9", "If-Range", `"other"`); a.Status != http.StatusOK {
		t.Errorf("got %d for If-Range with another ETag, want the whole output", a.Status)
	}
	if a := w.Do(http.MethodHead, path, ""); a.Status != http.StatusOK || len(a.Body) != 0 || a.Header.Get("Content-Length") != fmt.Sprint(size) {
		t.Errorf("HEAD: got %d, %d bytes, %v", a.Status, len(a.Body), a.Header)
	}
	if a := w.Do(http.MethodGet, "/v2/tasks/"+id+"/output?stream=stderr", ""); a.Status != http.StatusOK || len(a.Body) != 0 {
		t.Errorf("stderr: got %d %q, want an empty body", a.Status, a.Body)
	}
	for _, bad := range []string{"?stream=stdin", "?follow=maybe", "?streem=stdout"} {
		w.Problem(w.Do(http.MethodGet, "/v2/tasks/"+id+"/output"+bad, ""), http.StatusBadRequest, api.CodeBadRequest)
	}
}

func TestOutputBeginsAtAnOffset(t *testing.T) {
	w := apitest.NewWorld(t)
	running := w.Submitted(apitest.Hello)
	w.Start(running)
	w.Print(running, api.Stdout, "0123", false)
	for _, id := range []string{string(running), w.Ran("0123")} {
		path := "/v2/tasks/" + id + "/output?offset="
		for offset, want := range map[string]string{"0": "0123", "3": "3", "4": ""} {
			if a := w.Do(http.MethodGet, path+offset, ""); a.Status != http.StatusOK || string(a.Body) != want {
				t.Errorf("offset %s: got %d %q, want %q", offset, a.Status, a.Body, want)
			}
		}
		for _, bad := range []string{"-1", "x", "1&follow=true"} {
			w.Problem(w.Do(http.MethodGet, path+bad, ""), http.StatusBadRequest, api.CodeBadRequest)
		}
	}
}

func TestOutputThatKeepsBreakingNeverLooksComplete(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Ran(big)
	b := w.Stream(task.ID(id), api.Stdout)
	b.Breaks = 10
	if a, err := w.Try(http.MethodGet, "/v2/tasks/"+id+"/output", ""); err == nil && len(a.Body) == len(big) {
		t.Error("got the complete output over ten broken connections, want an error")
	} else if err == nil {
		t.Errorf("got %d bytes and no error", len(a.Body))
	}
}

// follow requests the output of a task with follow=true.
func follow(w *apitest.World, id string) *http.Response {
	w.T.Helper()
	req, err := http.NewRequest(http.MethodGet, w.URL+"/v2/tasks/"+id+"/output?follow=true", nil)
	if err != nil {
		w.T.Fatal(err)
	}
	req.SetBasicAuth(apitest.Alice, "a-secret")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		w.T.Fatal(err)
	}
	w.T.Cleanup(func() { resp.Body.Close() })
	return resp
}

func TestFollowShowsOutputAsItComes(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	resp := follow(w, string(id)) // the task is still pending, so the answer has no output yet
	attemptID := w.Start(id)
	w.Print(id, api.Stdout, "first\n", false)
	line := make([]byte, 6)
	if _, err := io.ReadFull(resp.Body, line); err != nil || string(line) != "first\n" {
		t.Fatalf("got %q, %v, want the first line while the program runs", line, err)
	}
	if a := w.Do(http.MethodGet, "/v2/tasks/"+string(id)+"/output", ""); string(a.Body) != "first\n" {
		t.Errorf("without follow: got %q, want the output so far", a.Body)
	}
	w.Print(id, api.Stdout, "second\n", true)
	w.Finish(attemptID, apitest.Exited(0))
	rest, err := io.ReadAll(resp.Body)
	if err != nil || string(rest) != "second\n" {
		t.Errorf("got %q, %v, want the second line and no error", rest, err)
	}
	if got := resp.Trailer.Get(api.HeaderBytes); got != "13" || resp.Trailer.Get(api.HeaderTruncated) != "" {
		t.Errorf("got trailers %v, want 13 bytes, not truncated", resp.Trailer)
	}
}

func TestFollowingALostAttemptEndsWithAnError(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	silent := w.Submitted(apitest.Hello)
	attemptID, other := w.Start(id), w.Start(silent)
	resp, quiet := follow(w, string(id)), follow(w, string(silent))
	w.Print(id, api.Stdout, "of the first attempt", false)
	got := make([]byte, 5)
	if _, err := io.ReadFull(resp.Body, got); err != nil {
		t.Fatal(err)
	}
	for _, lost := range []task.AttemptID{attemptID, other} {
		w.Apply(state.LoseAttempt{AttemptID: lost, Reason: "its node is gone"})
		again := w.Start(lost.Task)
		w.Print(lost.Task, api.Stdout, "of the second attempt", true)
		w.Finish(again, apitest.Exited(0))
	}
	if rest, err := io.ReadAll(resp.Body); err == nil {
		t.Errorf("got %q and no error, want one, because output of a lost attempt was sent", rest)
	}
	if all, err := io.ReadAll(quiet.Body); err != nil || string(all) != "of the second attempt" {
		t.Errorf("got %q, %v, want the output of the second attempt, because none of the first was sent", all, err)
	}
}

func TestOutputOfATaskThatNeverRanIsEmpty(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	if a := w.Do(http.MethodGet, "/v2/tasks/"+string(id)+"/output", ""); a.Status != http.StatusOK || len(a.Body) != 0 {
		t.Errorf("pending: got %d %q", a.Status, a.Body)
	}
	w.Apply(state.Stop{Task: id, Outcome: task.Cancelled})
	empty := sha256.Sum256(nil)
	for _, query := range []string{"", "?follow=true"} {
		a := w.Do(http.MethodGet, "/v2/tasks/"+string(id)+"/output"+query, "")
		if a.Status != http.StatusOK || len(a.Body) != 0 || a.Header.Get(api.HeaderSHA256) != hex.EncodeToString(empty[:]) {
			t.Errorf("%s: got %d %q %v", query, a.Status, a.Body, a.Header)
		}
	}
}

func TestLiveOutputOutOfReachIsNotEmptyOutput(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	w.Start(id)
	w.Stream(id, api.Stdout).Err = &task.Error{Code: task.CodeOutputLost, Message: "unreachable"}
	w.Problem(w.Do(http.MethodGet, "/v2/tasks/"+string(id)+"/output", ""), http.StatusServiceUnavailable, api.CodeUnreachable)
}

func TestDisconnectingClientEndsItsStream(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	w.Start(id)
	resp := follow(w, string(id))
	b := w.Stream(id, api.Stdout)
	apitest.Eventually(t, "the output to be read", func() bool { w.Mu.Lock(); defer w.Mu.Unlock(); return b.Reads > 0 })
	resp.Body.Close()
	// The test server's Close waits for all handlers, so the test hangs if this one does
	// not end.
}

func TestFailedTaskHasAHint(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(`{"image":"busybox:1"}`)
	attemptID := w.Start(id)
	w.Print(id, api.Stderr, strings.Repeat("no hint here\n", task.HeadBytes)+"chown: x: Operation not permitted\n", true)
	result := apitest.Exited(1)
	result.ImageUser = "root"
	result.Usage = task.Usage{CPU: 1234567890, MemoryPeak: 5 << 20}
	w.Finish(attemptID, result)
	const want = `the program lacks the capability CHOWN: try "cap_add":["CHOWN"], or "capabilities":"docker" for those that Docker gives`
	if got := w.Task(w.Do(http.MethodGet, "/v2/tasks/"+string(id)+"?wait=1s", "")); got.Hint != want || got.ImageUser != "root" ||
		got.Usage == nil || *got.Usage != (api.Usage{CPU: api.Duration(1234600 * time.Microsecond), MemoryPeak: 5 << 20}) {
		t.Errorf("got %q, user %q, %+v, want a hint from the end of its stderr, and what it used", got.Hint, got.ImageUser, got.Usage)
	}
	if got := w.Task(w.Do(http.MethodGet, "/v2/tasks/"+string(id), "")); got.Hint != "" {
		t.Errorf("got %q from the first 8 KiB", got.Hint)
	}

	id = w.Submitted(`{"image":"busybox:1"}`)
	attemptID = w.Start(id)
	w.Print(id, api.Stderr, "ping: bad address 'example.com'\n", true)
	w.Finish(attemptID, apitest.Exited(1))
	for _, query := range []string{"", "?wait=1s", "?max_inline=0"} {
		if got := w.Task(w.Do(http.MethodGet, "/v2/tasks/"+string(id)+query, "")); !strings.HasSuffix(got.Hint, `or "network":"egress"`) {
			t.Errorf("%s: got %q", query, got.Hint)
		}
	}
}
