package sandboxes_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/control/api/sandboxes"
	"ecs/internal/sandbox"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	"ecs/proto/api/attach"
	"ecs/test/fake/apitest"
)

func TestACommandAnswersWithItsExitCodeAndOutput(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	id, path := w.Sandbox()
	box := w.GoClient().Sandbox(string(id))
	e, err := box.Run(t.Context(), api.ExecRequest{Command: []string{"echo"}, TTY: true, Timeout: api.Duration(time.Second)})
	if err != nil {
		t.Fatal(err)
	}
	if stderr, _ := e.Stderr.Content(); *e.ExitCode != 3 || e.Stdout != (api.ExecOutput{Encoding: "utf-8", Data: "hello\n", Bytes: 6}) || string(stderr) != "\xff" {
		t.Errorf("got %+v", e)
	}
	var stdout, stderr bytes.Buffer
	if e, err := box.Follow(t.Context(), "c", &stdout, &stderr); err != nil || *e.ExitCode != 3 || stdout.String() != "hello\n" || stderr.String() != "\xff" {
		t.Errorf("followed %+v with %q and %q: %v", e, &stdout, &stderr, err)
	}
	if requests, _ := w.Helper.Seen(); *requests[0].Command.TTY != (sandbox.Size{Rows: 24, Cols: 80}) || requests[0].Command.Timeout != time.Second {
		t.Errorf("the helper got %+v", requests[0].Command)
	}
	name := func(header ...string) string {
		a := w.Do(http.MethodPost, path+"/exec", `{"command":["echo"]}`, header...)
		if e := apitest.DecodeAs[api.Exec](t, a); a.Status != http.StatusAccepted || e.Finished() || a.Header.Get("Location") != path+"/exec/"+e.Name {
			t.Errorf("got %d %s", a.Status, a.Body)
		}
		return a.Header.Get("Location")
	}
	const key = api.HeaderIdempotencyKey
	if names := []string{name(key, "a/b"), name(key, "a/b"), name(key, "c"), name(), name()}; len(slices.Compact(names)) != 4 {
		t.Errorf("got %v, want the same name only for the same key", names)
	}
}

// printing makes every command end with that many pieces of output, of which the first is at offset.
func printing(w *apitest.World, offset int64, pieces int) {
	w.Helper.Answer(func(c apitest.HelperConn, _ sandbox.Request) bool {
		c.SendReply(sandbox.Reply{Status: &apitest.RunningCommand})
		for i := range int64(pieces) {
			c.SendOutput(0, offset+i*sandbox.MaxPiece, bytes.Repeat([]byte("x"), sandbox.MaxPiece))
		}
		c.SendReply(sandbox.Reply{Status: &apitest.EndedCommand})
		return true
	})
}

func TestAnswersOfAHelperAreBounded(t *testing.T) {
	const kept = sandbox.MaxKept / sandbox.MaxPiece
	w := apitest.NewSandboxWorld(t)
	_, path := w.Sandbox()
	printing(w, 5, kept)
	if out := apitest.DecodeAs[api.Exec](t, w.Do(http.MethodGet, path+"/exec/c", "")).Stdout; len(out.Data) != sandbox.MaxKept || out.Offset != 5 || !out.Truncated || out.Bytes != 5+sandbox.MaxKept {
		t.Errorf("got %d bytes of %d at %d", len(out.Data), out.Bytes, out.Offset)
	}
	printing(w, 0, kept+1)
	w.Problem(w.Do(http.MethodGet, path+"/exec/c", ""), http.StatusConflict, api.CodeNoExec)
	w.Helper.Answer(func(c apitest.HelperConn, _ sandbox.Request) bool {
		c.Raw.Write([]byte("no frame at all"))
		return true
	})
	for _, q := range apitest.SandboxRequests {
		w.Problem(w.Do(q.Method, path+q.Rest, q.Body), http.StatusConflict, api.CodeNoExec)
	}
}

func TestAnswersOfAHelperCountAgainstTheBudget(t *testing.T) {
	w := apitest.NewSandboxWorld(t, func(c *apitest.Config) { c.OutputBudget = 2 * sandboxes.MemoryStep })
	_, path := w.Sandbox()
	printing(w, 0, 16)
	w.ProblemSays(w.Do(http.MethodPost, path+"/exec?wait", echo), http.StatusServiceUnavailable, api.CodeBusy, path+"/exec/c/output")
	w.Helper.Answer(func(c apitest.HelperConn, _ sandbox.Request) bool {
		for c.SendReply(sandbox.Reply{Entry: &apitest.SomeFile}) == nil {
		}
		return true
	})
	w.ProblemSays(w.Do(http.MethodGet, path+"/directory?path=/", ""), http.StatusBadRequest, api.CodeBadRequest, "ask for a part")
	printing(w, 0, 8)
	apitest.Eventually(t, "the whole budget", func() bool { return w.Do(http.MethodGet, path+"/exec/c", "").Status == http.StatusOK })
}

func TestTheHelperLearnsWhoFollows(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	_, path := w.Sandbox()
	w.Do(http.MethodGet, path+"/exec/c/output?reader=me&stdout=2", "")
	if requests, _ := w.Helper.Seen(); len(requests) != 1 || requests[0].Reader != "me" || requests[0].From != (sandbox.Offsets{2, 0}) {
		t.Errorf("the helper got %+v", requests)
	}
}

// A JSON string needs six bytes (\u0000) for each zero byte, so binary output would grow sixfold.
func TestFollowedBinaryOutputTravelsInBase64(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	id, path := w.Sandbox()
	zeros := make([]byte, sandbox.MaxPiece)
	w.Helper.Answer(func(c apitest.HelperConn, _ sandbox.Request) bool {
		c.SendReply(sandbox.Reply{Status: &apitest.RunningCommand})
		c.SendOutput(0, 0, zeros)
		c.SendReply(sandbox.Reply{Status: &sandbox.Status{Written: sandbox.Offsets{sandbox.MaxPiece}, Exit: &sandbox.Exit{}}})
		return true
	})
	if a := w.Do(http.MethodGet, path+"/exec/c/output", ""); len(a.Body) > 2*len(zeros) {
		t.Errorf("the answer for %d bytes of output has %d bytes, want at most twice as many", len(zeros), len(a.Body))
	}
	var got bytes.Buffer
	if _, err := w.GoClient().Sandbox(string(id)).Follow(t.Context(), "c", &got, nil); err != nil || !bytes.Equal(got.Bytes(), zeros) {
		t.Errorf("got %d bytes, %v, want %d zeros", got.Len(), err, len(zeros))
	}
}

func TestFilesStreamInBothDirections(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	id, path := w.Sandbox()
	box, large := w.GoClient().Sandbox(string(id)).As("nobody"), strings.Repeat("0123456789", 300_000)
	if err := box.WriteFile(t.Context(), "a b&c", []byte(large)); err != nil {
		t.Fatal(err)
	}
	if err := box.Unpack(t.Context(), "/", func(to io.Writer) error { _, err := io.WriteString(to, large); return err }); err != nil {
		t.Fatal(err)
	}
	if requests, got := w.Helper.Seen(); got != large+large || requests[0].Place != (sandbox.Place{Path: "a b&c", User: "nobody"}) {
		t.Errorf("the helper got %d bytes with %+v", len(got), requests)
	}
	if entries, err := box.ReadDir(t.Context(), "/"); err != nil || len(entries) != 2 || entries[1].Mode != "0644" || entries[1].Type != api.TypeFile {
		t.Errorf("got %+v, %v", entries, err)
	}
	for _, rest := range []string{"/file", "/archive"} {
		a := w.Do(http.MethodGet, path+rest+"?path=/f", "")
		if string(a.Body) != "<html>" || a.Header.Get("Content-Type") != "application/octet-stream" || a.Header.Get("Content-Disposition") != "attachment" {
			t.Errorf("%s: got %q with %v", rest, a.Body, a.Header)
		}
	}
}

func TestAPartOfAFileNeverLooksLikeTheWhole(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	id, _ := w.Sandbox()
	box, broken := w.GoClient().Sandbox(string(id)), errors.New("the disk has failed")
	err := box.Unpack(t.Context(), "/", func(to io.Writer) error {
		io.WriteString(to, "half")
		return broken
	})
	apitest.Eventually(t, "the end of the upload", func() bool { return w.Helper.Open.Load() == 0 })
	if _, got := w.Helper.Seen(); !errors.Is(err, broken) || got != "" {
		t.Errorf("got %v, and the helper took %q for complete", err, got)
	}
	w.Helper.Answer(func(c apitest.HelperConn, _ sandbox.Request) bool {
		c.SendReply(sandbox.Reply{Entry: &apitest.SomeFile})
		c.Write([]byte("half"))
		return true
	})
	file, err := box.ReadFile(t.Context(), "/f")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if got, err := io.ReadAll(file); err == nil {
		t.Errorf("got %q without an error", got)
	}
}

func TestAPortCarriesBytesAndTheEndOfEachDirection(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	id, _ := w.Sandbox()
	dial := func() *attach.Port {
		port, err := attach.Dial(t.Context(), w.GoClient(), string(id), 80)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { port.Close() })
		return port
	}
	port, large := dial(), strings.Repeat("0123456789", 100_000)
	go func() {
		io.WriteString(port, large)
		port.CloseWrite()
	}()
	if got, err := io.ReadAll(port); err != nil || string(got) != large {
		t.Errorf("got %d bytes back, %v", len(got), err)
	}

	heard := make(chan string)
	w.Helper.Answer(func(c apitest.HelperConn, _ sandbox.Request) bool { // a program that only listens
		c.SendReply(sandbox.Reply{})
		c.CloseWrite()
		got, err := io.ReadAll(c)
		heard <- fmt.Sprint(string(got), err)
		return true
	})
	port = dial()
	io.ReadAll(port)
	io.WriteString(port, "late")
	port.CloseWrite()
	port.Close()
	if got := <-heard; got != "late<nil>" {
		t.Errorf("the program got %q", got)
	}

	// The program may finish its answer before it has read all of the upload. The control node must
	// therefore keep the call open until the helper closes it.
	for _, programEnds := range []bool{true, false} {
		w.Helper.Answer(func(c apitest.HelperConn, _ sandbox.Request) bool {
			c.SendReply(sandbox.Reply{})
			io.ReadAll(c)
			io.WriteString(c, "thanks")
			if programEnds {
				c.CloseWrite()
			}
			c.Raw.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
			_, err := c.Raw.Read(make([]byte, 1))
			heard <- fmt.Sprint(errors.Is(err, os.ErrDeadlineExceeded))
			return true
		})
		port = dial()
		io.WriteString(port, "upload")
		port.CloseWrite()
		io.ReadFull(port, make([]byte, len("thanks")))
		if programEnds {
			io.ReadAll(port)
		}
		port.Close()
		if stayedOpen := <-heard; stayedOpen != "true" {
			t.Errorf("the program ends its direction: %t; the control node has closed the call before the helper had confirmed the last bytes", programEnds)
		}
	}

	w.Helper.Answer(nil)
	port = dial()
	w.Finish(w.Snapshot().Task(id).Live().AttemptID(id), apitest.Exited(0))
	if _, err := io.ReadAll(port); err == nil {
		t.Error("the end of the task looks like the end of the program's bytes")
	}
}

func TestAuditHasCommandsFilesAndPortsButNoKeystrokes(t *testing.T) {
	var kept apitest.Records
	w := apitest.NewSandboxWorld(t, func(c *apitest.Config) { c.Audit = telemetry.NewAudit(&kept) })
	id, path := w.Sandbox()
	for _, q := range apitest.SandboxRequests {
		w.Do(q.Method, path+q.Rest, q.Body)
	}
	port, err := attach.Dial(t.Context(), w.GoClient(), string(id), 80)
	if err != nil {
		t.Fatal(err)
	}
	port.Close()
	want := []string{"DELETE /code/:context", "DELETE /file /f", "GET /archive /f", "GET /file /f", "GET /ports/:port", "GET /ports/:port",
		"POST /code hashed", "POST /code hashed",
		"POST /exec hashed", "POST /exec hashed", "POST /exec/:name/signal", "POST /processes/:pid/signal", "PUT /archive /", "PUT /file /f"}
	var got []string
	for _, record := range kept.All(t, 1+len(want)) {
		action, inside := strings.CutPrefix(record["action"].(string), "/v2/tasks/:id")
		if !inside {
			continue
		}
		if record["task"] != string(id) || record["who"] != apitest.Alice || record["argv"] != nil {
			t.Errorf("got %v", record)
		}
		if file, ok := record["file"].(string); ok {
			action += " " + file
		}
		if record["argv_hash"] != nil {
			action += " hashed"
		}
		got = append(got, record["method"].(string)+" "+action)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
