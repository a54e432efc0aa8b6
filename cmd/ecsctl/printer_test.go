package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"ecs/proto/api"
)

// withOutput returns the endpoint of s with another handler for GET output.
func withOutput(t *testing.T, s *service, output http.HandlerFunc) string {
	mux := http.NewServeMux()
	mux.Handle("/", s)
	mux.Handle("/v2/tasks/t1/output", output)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return "ECS_ENDPOINT=" + server.URL
}

func TestLostOutputShowsWhatTheRecordHasAndFails(t *testing.T) {
	for args, status := range map[string]int{"logs t1": exitFailed, "logs -f t1": exitFailed, "logs -n 5 t1": exitFailed, "run busybox": exitService} {
		s := newService(t)
		s.state = api.StateFinished
		s.task.Stdout = &api.Stream{Data: "head", Bytes: 1028, Kept: 1028}
		s.task.Stderr = &api.Stream{Data: "warning\n", Bytes: 8, Kept: 8}
		i := invoke(s, withOutput(t, s, func(w http.ResponseWriter, _ *http.Request) { problem(w, http.StatusGone, api.CodeOutputLost) }))
		got := i.main(strings.Fields(args))
		if said := i.err.String(); got != status || i.out.String() != "head" || !strings.Contains(said, "stdout is incomplete: 1.0 KiB are missing") || !strings.HasSuffix(said, "warning\n") {
			t.Errorf("%s: got status %d, %q, %q, want %d, the beginning of both streams and what is missing", args, got, i.out, said, status)
		}
	}
}

func TestOutputThatBreaksOffIsFetchedFromThere(t *testing.T) {
	const text = "0123456789"
	s := newService(t)
	s.state, s.task.Stdout = api.StateFinished, &api.Stream{Data: text[:2], Bytes: 10, Kept: 10}
	i := invoke(s, withOutput(t, s, func(w http.ResponseWriter, r *http.Request) {
		from := 0
		fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from)
		w.Header().Set("Content-Length", fmt.Sprint(len(text)-from))
		w.WriteHeader(http.StatusPartialContent)
		io.WriteString(w, text[from:min(from+3, len(text))])
	}))
	if status := i.main([]string{"logs", "t1"}); status != 0 || i.out.String() != text {
		t.Errorf("got status %d, %q, %q, want all of it", status, i.out, i.err)
	}
}

func TestLastLinesOfLostOutputAreThoseOfTheRecord(t *testing.T) {
	s := newService(t)
	s.state, s.task.Stdout = api.StateFinished, &api.Stream{Data: "1\n2\n3\n", Bytes: 100, Kept: 100}
	i := invoke(s, withOutput(t, s, func(w http.ResponseWriter, _ *http.Request) { problem(w, http.StatusGone, api.CodeOutputLost) }))
	if status := i.main([]string{"logs", "-n", "2", "t1"}); status != exitFailed || i.out.String() != "2\n3\n" || !strings.Contains(i.err.String(), "94 bytes are missing") {
		t.Errorf("got status %d, %q, %q, want two lines and what is missing", status, i.out, i.err)
	}
}

func TestMissingOutputFailsOnlyIfItWasAskedFor(t *testing.T) {
	for _, c := range []struct {
		args, out string
		status    int
	}{
		{"logs t1", "1\n2\n7\n8\n9\n", exitFailed}, {"logs -n 2 t1", "8\n9\n", 0}, {"logs -n 0 t1", "", 0}, {"logs --stream stderr t1", "", 0},
		{"logs -n 4 t1", "2\n7\n8\n9\n", exitFailed},
	} {
		s := newService(t)
		s.state, s.output = api.StateFinished, map[string]string{api.Stdout: "1\n2\n"}
		s.task.Stdout = &api.Stream{Data: "1\n2\n", Bytes: 18, Kept: 4, Truncated: true, Tail: "7\n8\n9\n", TailOffset: 12}
		i := invoke(s)
		if status := i.main(strings.Fields(c.args)); status != c.status || i.out.String() != c.out {
			t.Errorf("%s: got status %d, %q, %q, want %d and %q", c.args, status, i.out, i.err, c.status, c.out)
		}
	}
}

func TestLogsOfARunningTaskSayThatNoMoreIsKept(t *testing.T) {
	for limit, want := range map[api.Size]int{4: exitFailed, 5: 0} {
		s := newService(t)
		s.state, s.output = api.StateFinished, map[string]string{api.Stdout: "1\n2\n"}
		s.task = api.Task{ID: "t1", State: api.StateRunning, Spec: api.Spec{MaxOutput: limit}}
		i := invoke(s)
		if status := i.main([]string{"logs", "-n", "1", "t1"}); status != want || i.out.String() != "2\n" || strings.Contains(i.err.String(), "--max-output") != (want != 0) {
			t.Errorf("limit %d: got status %d, %q, %q, want %d", limit, status, i.out, i.err, want)
		}
	}
}

func TestGapInTheOutputReplacesOnlyStatusZero(t *testing.T) {
	for own, want := range map[int]int{0: exitService, 3: 3} {
		s := newService(t)
		s.task = finishedTask(api.OutcomeExited, own)
		s.events = []api.Event{outputEvent(1, api.Stdout, 0, "a"), outputEvent(1, api.Stdout, 5, "b")}
		i := invoke(s)
		if status := i.main([]string{"run", "busybox"}); status != want || !strings.Contains(i.err.String(), "4 bytes of stdout are missing") {
			t.Errorf("exit code %d: got status %d, %q, want %d", own, status, i.err, want)
		}
	}
}

func TestOutputThatCannotBeWrittenIsAFailure(t *testing.T) {
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	for _, c := range []struct {
		args              string
		status, cancelled int
	}{
		{"run busybox", exitService, 1}, {"run -i busybox", exitService, 1}, {"run -d busybox", exitService, 0}, {"attach t1", exitService, 0},
		{"run --key earlier busybox", exitService, 0}, {"logs -f t1", exitFailed, 0}, {"ps -q", exitFailed, 0}, {"stop t1", exitFailed, 1}, {"version", exitFailed, 0},
	} {
		s := newService(t)
		s.events = []api.Event{outputEvent(1, api.Stdout, 0, "text")}
		s.runs(t, nil).print("text", false)
		i := invoke(s)
		i.stdout = full
		if status := i.main(strings.Fields(c.args)); status != c.status || s.cancelled != c.cancelled || !strings.Contains(i.err.String(), "no space left") {
			t.Errorf("%s: got status %d, %d cancellations, %q, want %d, %d and the reason", c.args, status, s.cancelled, i.err, c.status, c.cancelled)
		}
	}
}

func TestInputThatCannotBeReadIsAFailure(t *testing.T) {
	s := newService(t)
	s.runs(t, cat())
	i := invoke(s)
	i.stdin = io.MultiReader(strings.NewReader("half"), iotest.ErrReader(syscall.EIO))
	if status := i.main([]string{"run", "-i", "busybox", "cat"}); status != exitService || !strings.Contains(i.err.String(), "did not get all of its input") {
		t.Errorf("got status %d, %q, want %d and the reason", status, i.err, exitService)
	}
}
