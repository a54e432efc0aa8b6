package api

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
)

// sandboxScript is a service without a network that gives its answers in order. One that begins
// with a status of three digits is a problem, and an empty one is a broken connection.
type sandboxScript struct {
	answers  []string
	requests []string // method, path, query and body

	repeatedAfter []string // that header of each request
}

func (s *sandboxScript) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		body, _ = io.ReadAll(r.Body)
	}
	s.requests = append(s.requests, r.Method+" "+r.URL.RequestURI()+" "+string(body))
	s.repeatedAfter = append(s.repeatedAfter, r.Header.Get(HeaderRepeatedAfter))
	if len(s.answers) == 0 {
		return nil, errors.New("the script has ended")
	}
	answer, status := s.answers[0], http.StatusOK
	s.answers = s.answers[1:]
	if answer == "" {
		return nil, io.ErrUnexpectedEOF
	}
	for prefix, refused := range map[string]int{"409 ": http.StatusConflict, "503 ": http.StatusServiceUnavailable} {
		if code, ok := strings.CutPrefix(answer, prefix); ok {
			answer, status = `{"code":"`+code+`"}`, refused
		}
	}
	return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(answer)), Request: r}, nil
}

func withSandboxScript(t *testing.T, answers []string, test func(*testing.T, *Client, *sandboxScript)) {
	synctest.Test(t, func(t *testing.T) {
		s := &sandboxScript{answers: answers}
		c, err := New([]string{"http://127.0.0.1:1"}, "k", "s", WithTransport(s))
		if err != nil {
			t.Fatal(err)
		}
		test(t, c, s)
	})
}

func TestRunRepeatsTheSameCommandAndThenWaits(t *testing.T) {
	answers := []string{"", "503 unreachable", `{"name":"n","state":"running"}`, `{"name":"n","state":"finished","exit_code":2}`}
	withSandboxScript(t, answers, func(t *testing.T, c *Client, s *sandboxScript) {
		e, err := c.Sandbox("t").Run(t.Context(), ExecRequest{Command: []string{"a"}})
		if err != nil || *e.ExitCode != 2 {
			t.Fatalf("got %+v, %v", e, err)
		}
		_, first, _ := strings.Cut(s.requests[0], "{")
		if !strings.Contains(first, `"name"`) || !strings.HasSuffix(s.requests[2], first) || !strings.HasPrefix(s.requests[3], "GET /v2/tasks/t/exec/n?wait=") {
			t.Errorf("got the requests %q", s.requests)
		}
	})
}

func TestOpenSandboxWaitsForTheStartAndLeavesNothingBehind(t *testing.T) {
	answers := []string{`{"id":"t"}`}
	for range 100 { // longer than the client's patience
		answers = append(answers, "503 not_ready")
	}
	withSandboxScript(t, append(answers, "409 no_exec", `{"id":"t"}`), func(t *testing.T, c *Client, s *sandboxScript) {
		_, err := c.OpenSandbox(t.Context(), TaskRequest{Image: "i"})
		if last := s.requests[len(s.requests)-1]; !errors.Is(err, &Problem{Code: CodeNoExec}) ||
			!strings.Contains(s.requests[0], `"idle":true`) || !strings.HasPrefix(last, "POST /v2/tasks/t/cancel?grace=0s") {
			t.Errorf("got %v after %s and %s", err, s.requests[0], last)
		}
	})
}

const (
	firstPiece = `{"stream":"stdout","offset":0,"encoding":"utf-8","data":"ab"}` + "\n{}\n"
	laterPiece = `{"stream":"stdout","offset":2,"encoding":"utf-8","data":"c"}` + "\n"
	exitLine   = `{"exit":{"state":"finished","stdout":{"bytes":3}}}` + "\n"
)

func TestFollowContinuesAtItsOffsets(t *testing.T) {
	answers := []string{firstPiece + laterPiece[:20], laterPiece + `{"error":{"status":503,"code":"busy"}}`, exitLine}
	withSandboxScript(t, answers, func(t *testing.T, c *Client, s *sandboxScript) {
		var out bytes.Buffer
		if _, err := c.Sandbox("t").Follow(t.Context(), "n", &out, nil); err != nil || out.String() != "abc" {
			t.Fatalf("got %q, %v", &out, err)
		}
		if want := strings.Replace(s.requests[0], "stdout=0", "stdout=2", 1); s.requests[1] != want || !strings.Contains(want, "reader=") {
			t.Errorf("got the requests %q", s.requests)
		}
	})
}

func TestFollowReportsWhatIsMissing(t *testing.T) {
	for answer, want := range map[string]error{
		laterPiece + exitLine:                           ErrOutputGap,
		firstPiece + exitLine:                           ErrOutputGap,
		`{"error":{"status":409,"code":"not_running"}}`: &Problem{Code: CodeNotRunning},
	} {
		withSandboxScript(t, []string{answer}, func(t *testing.T, c *Client, _ *sandboxScript) {
			if e, err := c.Sandbox("t").Follow(t.Context(), "n", nil, nil); !errors.Is(err, want) || (e != nil) != (want == ErrOutputGap) {
				t.Errorf("%s: got %+v, %v, want %v", answer, e, err, want)
			}
		})
	}
}

func FuzzFollower(f *testing.F) {
	f.Add(firstPiece + laterPiece + exitLine)
	f.Add(`{"stream":"stderr","offset":-1,"encoding":"base64","data":"!"}`)
	f.Fuzz(func(t *testing.T, lines string) {
		if e, final, err := new(follower).read(strings.NewReader(lines)); e == nil && err == nil || e != nil && !final {
			t.Errorf("got %+v, %t, %v", e, final, err)
		}
	})
}

func TestCloseKeepsWhatItsUserHasPaused(t *testing.T) {
	for pauseAnswer, want := range map[string]string{
		`{}`:                  "keep=resumed",
		"409 too_many":        "/pause",
		"409 no_object_store": "keep=paused",
	} {
		withSandboxScript(t, []string{pauseAnswer, `{}`}, func(t *testing.T, c *Client, s *sandboxScript) {
			box := c.Sandbox("box")
			box.opened = true
			_, _ = box.As("root").Pause(t.Context())
			err := box.Close(t.Context())
			if last := s.requests[len(s.requests)-1]; err != nil || !strings.Contains(last, want) {
				t.Errorf("after %s: got %v and the last request %s, want %s", pauseAnswer, err, last, want)
			}
		})
	}
}
