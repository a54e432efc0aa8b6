package output_test

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

// withOutput returns the endpoint of s with another handler for GET output.
func withOutput(t *testing.T, s *clitest.Service, output http.HandlerFunc) string {
	mux := http.NewServeMux()
	mux.Handle("/", s)
	mux.Handle("/v2/tasks/t1/output", output)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return "ECS_ENDPOINT=" + server.URL
}

func TestLostOutputShowsWhatTheRecordHasAndFails(t *testing.T) {
	for args, status := range map[string]int{"logs t1": cli.ExitFailed, "logs -f t1": cli.ExitFailed, "logs -n 5 t1": cli.ExitFailed, "run busybox": cli.ExitService} {
		s := clitest.NewService(t)
		s.State = api.StateFinished
		s.Task.Stdout = &api.Stream{Data: "head", Bytes: 1028, Kept: 1028}
		s.Task.Stderr = &api.Stream{Data: "warning\n", Bytes: 8, Kept: 8}
		i := invoke(s, withOutput(t, s, func(w http.ResponseWriter, _ *http.Request) { clitest.Problem(w, http.StatusGone, api.CodeOutputLost) }))
		got := i.Run(strings.Fields(args))
		if said := i.Err.String(); got != status || i.Out.String() != "head" || !strings.Contains(said, "stdout is incomplete: 1.0 KiB are missing") || !strings.HasSuffix(said, "warning\n") {
			t.Errorf("%s: got status %d, %q, %q, want %d, the beginning of both streams and what is missing", args, got, i.Out, said, status)
		}
	}
}

func TestOutputThatBreaksOffIsFetchedFromThere(t *testing.T) {
	const text = "0123456789"
	s := clitest.NewService(t)
	s.State, s.Task.Stdout = api.StateFinished, &api.Stream{Data: text[:2], Bytes: 10, Kept: 10}
	i := invoke(s, withOutput(t, s, func(w http.ResponseWriter, r *http.Request) {
		from := 0
		fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from)
		w.Header().Set("Content-Length", fmt.Sprint(len(text)-from))
		w.WriteHeader(http.StatusPartialContent)
		io.WriteString(w, text[from:min(from+3, len(text))])
	}))
	if status := i.Run([]string{"logs", "t1"}); status != 0 || i.Out.String() != text {
		t.Errorf("got status %d, %q, %q, want all of it", status, i.Out, i.Err)
	}
}

func TestLastLinesOfLongOutput(t *testing.T) {
	line := strings.Repeat("x", 999) + "\n"
	text := strings.Repeat(line, 5000)
	for _, state := range []string{api.StateFinished, api.StateRunning} {
		for _, n := range []int{2, 4000, 6000} {
			s := clitest.NewService(t)
			s.State, s.Task.Stdout = state, &api.Stream{Data: line, Bytes: int64(len(text)), Kept: int64(len(text))}
			var fromStart atomic.Bool
			i := invoke(s, withOutput(t, s, func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Range") == "bytes=1000-" {
					fromStart.Store(true)
				}
				http.ServeContent(w, r, "", time.Time{}, strings.NewReader(text))
			}))
			status := i.Run([]string{"logs", "--stream", "stdout", "-n", fmt.Sprint(n), "t1"})
			if got := i.Out.String(); status != 0 || got != strings.Repeat(line, min(n, 5000)) || n == 2 && fromStart.Load() {
				t.Errorf("%d lines of a %s task: got status %d, %d bytes, %q, all read: %v", n, state, status, len(got), i.Err, fromStart.Load())
			}
		}
	}
}

func TestDamagedOutputIsNamedAndFails(t *testing.T) {
	for name, handler := range map[string]http.HandlerFunc{
		"the node has noticed": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", api.ProblemType)
			w.WriteHeader(http.StatusGone)
			io.WriteString(w, `{"status":410,"code":"output_lost","detail":"output of task t1 is damaged on node a1"}`)
		},
		"only the hash shows it": func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusPartialContent)
			io.WriteString(w, "9000")
		},
	} {
		for args, status := range map[string]int{"logs t1": cli.ExitFailed, "logs -n 1 t1": cli.ExitFailed, "run busybox": cli.ExitService} {
			s := clitest.NewService(t)
			s.State = api.StateFinished
			s.Task.Stdout = &api.Stream{Data: "PAY-", Bytes: 8, Kept: 8, SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte("PAY-1000")))}
			i := invoke(s, withOutput(t, s, handler))
			if got := i.Run(strings.Fields(args)); got != status || !strings.Contains(i.Err.String(), "is damaged on") {
				t.Errorf("%s, %s: got status %d, %q, want %d and the damage named", name, args, got, i.Err, status)
			}
		}
	}
}

func TestLastLinesOfLostOutputAreThoseOfTheRecord(t *testing.T) {
	s := clitest.NewService(t)
	s.State, s.Task.Stdout = api.StateFinished, &api.Stream{Data: "1\n2\n3\n", Bytes: 100, Kept: 100}
	i := invoke(s, withOutput(t, s, func(w http.ResponseWriter, _ *http.Request) { clitest.Problem(w, http.StatusGone, api.CodeOutputLost) }))
	if status := i.Run([]string{"logs", "-n", "2", "t1"}); status != cli.ExitFailed || i.Out.String() != "2\n3\n" || !strings.Contains(i.Err.String(), "94 bytes are missing") {
		t.Errorf("got status %d, %q, %q, want two lines and what is missing", status, i.Out, i.Err)
	}
}

func TestMissingOutputFailsOnlyIfItWasAskedFor(t *testing.T) {
	for _, c := range []struct {
		args, out string
		status    int
	}{
		{"logs t1", "1\n2\n7\n8\n9\n", cli.ExitFailed}, {"logs -n 2 t1", "8\n9\n", 0}, {"logs -n 0 t1", "", 0}, {"logs --stream stderr t1", "", 0},
		{"logs -n 4 t1", "2\n7\n8\n9\n", cli.ExitFailed},
	} {
		s := clitest.NewService(t)
		s.State, s.Output = api.StateFinished, map[string]string{api.Stdout: "1\n2\n"}
		s.Task.Stdout = &api.Stream{Data: "1\n2\n", Bytes: 18, Kept: 4, Truncated: true, Tail: "7\n8\n9\n", TailOffset: 12}
		i := invoke(s)
		if status := i.Run(strings.Fields(c.args)); status != c.status || i.Out.String() != c.out {
			t.Errorf("%s: got status %d, %q, %q, want %d and %q", c.args, status, i.Out, i.Err, c.status, c.out)
		}
	}
}

func TestLogsOfARunningTaskSayThatNoMoreIsKept(t *testing.T) {
	for limit, want := range map[api.Size]int{4: cli.ExitFailed, 5: 0} {
		s := clitest.NewService(t)
		s.State, s.Output = api.StateFinished, map[string]string{api.Stdout: "1\n2\n"}
		s.Task = api.Task{ID: "t1", State: api.StateRunning, Spec: api.Spec{MaxOutput: limit}}
		i := invoke(s)
		if status := i.Run([]string{"logs", "-n", "1", "t1"}); status != want || i.Out.String() != "2\n" || strings.Contains(i.Err.String(), "--max-output") != (want != 0) {
			t.Errorf("limit %d: got status %d, %q, %q, want %d", limit, status, i.Out, i.Err, want)
		}
	}
}

func TestGapInTheOutputReplacesOnlyStatusZero(t *testing.T) {
	for own, want := range map[int]int{0: cli.ExitService, 3: 3} {
		s := clitest.NewService(t)
		s.Task = clitest.FinishedTask(api.OutcomeExited, own)
		s.Events = []api.Event{clitest.OutputEvent(1, api.Stdout, 0, "a"), clitest.OutputEvent(1, api.Stdout, 5, "b")}
		i := invoke(s)
		if status := i.Run([]string{"run", "busybox"}); status != want || !strings.Contains(i.Err.String(), "4 bytes of stdout are missing") {
			t.Errorf("exit code %d: got status %d, %q, want %d", own, status, i.Err, want)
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
		{"run busybox", cli.ExitService, 1}, {"run -i busybox", cli.ExitService, 1}, {"run -d busybox", cli.ExitService, 0}, {"attach t1", cli.ExitService, 0},
		{"run --key earlier busybox", cli.ExitService, 0}, {"logs -f t1", cli.ExitFailed, 0}, {"ps -q", cli.ExitFailed, 0}, {"stop t1", cli.ExitFailed, 1}, {"version", cli.ExitFailed, 0},
	} {
		s := clitest.NewService(t)
		s.Events = []api.Event{clitest.OutputEvent(1, api.Stdout, 0, "text")}
		s.Runs(t, nil).Print("text", false)
		i := invoke(s)
		i.Stdout = full
		if status := i.Run(strings.Fields(c.args)); status != c.status || s.Cancelled != c.cancelled || !strings.Contains(i.Err.String(), "no space left") {
			t.Errorf("%s: got status %d, %d cancellations, %q, want %d, %d and the reason", c.args, status, s.Cancelled, i.Err, c.status, c.cancelled)
		}
	}
}

func TestInputThatCannotBeReadIsAFailure(t *testing.T) {
	s := clitest.NewService(t)
	s.Runs(t, clitest.Cat())
	i := invoke(s)
	i.Stdin = io.MultiReader(strings.NewReader("half"), iotest.ErrReader(syscall.EIO))
	if status := i.Run([]string{"run", "-i", "busybox", "cat"}); status != cli.ExitService || !strings.Contains(i.Err.String(), "did not get all of its input") {
		t.Errorf("got status %d, %q, want %d and the reason", status, i.Err, cli.ExitService)
	}
}
