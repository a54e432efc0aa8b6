package tasks_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestAttachedCallerTypesAndReads(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Interactive)
	c := w.Attach(id, "")
	c.Say(`{"resize":{"rows":50.0,"cols":1.32e2}}`)
	c.TypeIn("ls\n")
	c.ReadUntil("the reason why the task is pending", func() bool {
		return c.Last(func(m *api.AttachMessage) bool { return m.State != nil && m.State.WaitingBecause != "" }) != nil
	})
	attemptID := w.Start(id)
	c.ReadUntil("the input to be read", func() bool { return c.Stdin().Taken == 3 })
	w.Print(id, api.Stdout, "file", false)
	w.Print(id, api.Stderr, "oops", false)
	c.ReadUntil("the output", func() bool { return c.Text[1] == "file" && c.Text[2] == "oops" })
	c.Say(`{"signal":"INT"}`)
	c.Say(`{"close_stdin":true}`)
	c.ReadUntil("the end of the input", func() bool { return c.Stdin().Ended })
	apitest.Eventually(t, "size and signal to arrive", func() bool {
		w.Inputs.Mu.Lock()
		defer w.Inputs.Mu.Unlock()
		return strings.Join(w.Inputs.Happens, " ") == "50x132 interrupt"
	})
	w.Print(id, api.Stdout, "s\n", true)
	w.Finish(attemptID, apitest.Exited(7))
	if code := c.Closed(); code != api.CloseEnded {
		t.Errorf("got closed with %d, want %d", code, api.CloseEnded)
	}
	if got := c.Exited(); got == nil || *got.ExitCode != 7 || got.Outcome != api.OutcomeExited || got.OutputIncomplete || c.Text[1] != "files\n" {
		t.Errorf("got exit %+v after %q", got, c.Text[1])
	}
	if text, ended := w.Inputs.Text(string(id) + "/1"); text != "ls\n" || !ended {
		t.Errorf("the program read %q, ended %v", text, ended)
	}
	var states []string
	for _, m := range c.Messages {
		if m.State != nil && (len(states) == 0 || states[len(states)-1] != m.State.State) {
			states = append(states, m.State.State)
		}
	}
	if got := strings.Join(states, " "); got != "pending assigned running" && got != "pending running" {
		t.Errorf("got states %q", got)
	}
}

func TestAttachToAFinishedTaskGivesOutputThenExit(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Ran(big)
	for query, want := range map[string]string{"": big, "?stdout=10": big[10:], "?stdout=120000": "", "?attempt=1&stdout=9000": big[9000:]} {
		c := w.Attach(task.ID(id), query)
		if code := c.Closed(); code != api.CloseEnded || c.Text[1] != want || c.Exited() == nil {
			t.Errorf("%s: got %d bytes and code %d, want %d", query, len(c.Text[1]), code, len(want))
		}
	}
}

func TestReconnectingClientLosesNothing(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Interactive)
	w.Start(id)
	w.Print(id, api.Stdout, "0123456789", false)
	c := w.Attach(id, "?writer=me")
	c.ReadUntil("output", func() bool { return len(c.Text[1]) == 10 })
	c.TypeIn("abc")
	c.ReadUntil("the input to be read", func() bool { return c.Stdin().Taken == 3 })
	_ = c.Conn.CloseNow()
	w.Print(id, api.Stdout, "tail", false)
	back := w.Attach(id, "?writer=me&attempt=1&stdout=10&stdin=1") // the last acknowledgement did not arrive
	back.TypeIn("bcde")
	back.ReadUntil("the rest", func() bool { return back.Text[1] == "tail" && back.Stdin().Taken == 5 })
	if text, _ := w.Inputs.Text(string(id) + "/1"); text != "abcde" {
		t.Errorf("the program read %q, want abcde", text)
	}
}

func TestInputSurvivesBrokenConnectionsToTheAgent(t *testing.T) {
	w := apitest.NewWorld(t)
	w.Inputs.Breaks = 3
	id := w.Submitted(apitest.Interactive)
	w.Start(id)
	c := w.Attach(id, "")
	var want strings.Builder
	for i := range 20 {
		piece := strings.Repeat(string(rune('a'+i)), 10_000)
		want.WriteString(piece)
		c.TypeIn(piece)
	}
	c.Say(`{"close_stdin":true}`)
	c.ReadUntil("the end of the input to be read", func() bool { return c.Stdin().Ended && c.Stdin().Taken == 200_000 })
	if text, ended := w.Inputs.Text(string(id) + "/1"); text != want.String() || !ended {
		t.Errorf("the program read %d bytes, ended %v, want every byte exactly once", len(text), ended)
	}
}

func TestSignalsOvertakeUnreadInput(t *testing.T) {
	w := apitest.NewWorld(t)
	held := make(chan struct{})
	w.Inputs.Held = held
	defer close(held)
	id := w.Submitted(apitest.Interactive)
	w.Start(id)
	c := w.Attach(id, "")
	for range api.AttachWindow / api.AttachPiece {
		c.TypeIn(strings.Repeat("x", api.AttachPiece))
	}
	c.Say(`{"signal":"TERM"}`)
	apitest.Eventually(t, "the signal to arrive", func() bool {
		w.Inputs.Mu.Lock()
		defer w.Inputs.Mu.Unlock()
		return len(w.Inputs.Happens) == 1
	})
	c.TypeIn("x")
	if code := c.Closed(); code != api.CloseProtocol || !strings.HasPrefix(c.Complaint(), "bad_request") {
		t.Errorf("got code %d, %q for input beyond the window", code, c.Complaint())
	}
}

func TestNextAttemptIsAnnouncedAndReadFromItsBeginning(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(`{"image":"busybox:1","open_stdin":true,"delivery":"at_least_once"}`)
	attemptID := w.Start(id)
	c := w.Attach(id, "")
	w.Print(id, api.Stdout, "first", false)
	c.ReadUntil("the first attempt", func() bool { return c.Text[1] == "first" })
	w.Apply(state.LoseAttempt{AttemptID: attemptID, Reason: "its node is gone"})
	attemptID = w.Start(id)
	w.Print(id, api.Stdout, "second", true)
	w.Finish(attemptID, apitest.Exited(0))
	c.Closed()
	if m := c.Last(func(m *api.AttachMessage) bool { return m.Attempt != 0 }); m == nil || m.Attempt != 2 || c.Text[1] != "firstsecond" {
		t.Errorf("got %q, messages %+v, want one that announces attempt 2", c.Text[1], c.Messages)
	}
}

func TestInputIsDiscardedWhenStdinIsClosed(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	w.Start(id)
	c := w.Attach(id, "")
	c.ReadUntil("the message that the input is closed", func() bool { return c.Stdin().Closed })
	c.TypeIn("abc")
	c.ReadUntil("the message that the input was discarded", func() bool { return c.Stdin() == api.AttachStdin{Taken: 3, Closed: true} })
	w.Inputs.Mu.Lock()
	w.Inputs.NoInput = true
	w.Inputs.Mu.Unlock()
	open := w.Submitted(apitest.Interactive)
	w.Start(open)
	c = w.Attach(open, "")
	c.TypeIn("abc")
	c.ReadUntil("the message that the program closed its input", func() bool { return c.Stdin() == api.AttachStdin{Taken: 3, Closed: true, Refused: true} })
}

func TestAttachRefusesWhatItCannotDo(t *testing.T) {
	w := apitest.NewWorld(t)
	id := string(w.Submitted(apitest.Interactive))
	upgrade := []string{"Connection", "Upgrade", "Upgrade", "websocket", "Sec-WebSocket-Version", "13", "Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA=="}
	w.Problem(w.Do(http.MethodGet, "/v2/tasks/"+id+"/attach", ""), http.StatusBadRequest, api.CodeBadRequest)
	w.Problem(w.Do(http.MethodGet, "/v2/tasks/nope/attach", "", upgrade...), http.StatusNotFound, api.CodeNotFound)
	w.Problem(w.Do(http.MethodGet, "/v2/tasks/"+id+"/attach", "", append(upgrade, "Authorization", apitest.Basic(apitest.Bob, "b-secret"))...), http.StatusNotFound, api.CodeNotFound)
	w.Problem(w.Do(http.MethodGet, "/v2/tasks/"+id+"/attach", "", append(upgrade, "Authorization", "")...), http.StatusUnauthorized, api.CodeUnauthorized)
	for _, query := range []string{"?stdout=-1", "?stderr=x", "?attempt=-1", "?writer=a+b", "?stdout=99999999999999999999", "?offset=1"} {
		w.Problem(w.Do(http.MethodGet, "/v2/tasks/"+id+"/attach"+query, "", upgrade...), http.StatusBadRequest, api.CodeBadRequest)
	}
	if a := w.Do(http.MethodGet, "/v2/tasks/"+id+"/attach", "", append(upgrade, "Origin", "https://elsewhere.example")...); a.Status != http.StatusForbidden {
		t.Errorf("got %d for a page of another site, want 403", a.Status)
	}
	for message, want := range map[string]string{`{"signal":"NONSENSE"}`: "signal", `{"resize":{"rows":0,"cols":1}}`: "row", `{}`: "one of"} {
		c := w.Attach(task.ID(id), "")
		c.Say(message)
		c.ReadUntil("an error message", func() bool { return strings.Contains(c.Complaint(), want) })
	}
	for _, message := range []string{"\x03{", "\x01x", "\x00" + strings.Repeat("x", api.AttachPiece+1)} {
		c := w.Attach(task.ID(id), "")
		c.Raw(message)
		if code := c.Closed(); code != api.CloseProtocol && code != websocket.StatusMessageTooBig {
			t.Errorf("%.5q: got code %d", message, code)
		}
	}
}

func TestShutdownClosesAttachments(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Interactive)
	w.Start(id)
	c := w.Attach(id, "")
	c.ReadUntil("the state of the task", func() bool { return c.Last(func(m *api.AttachMessage) bool { return m.State != nil }) != nil })
	gone := make(chan struct{})
	go func() { defer close(gone); w.Handler.Close() }()
	if code := c.Closed(); code != api.CloseRestart {
		t.Errorf("got code %d, want %d", code, api.CloseRestart)
	}
	<-gone
	a := w.Do(http.MethodGet, "/v2/tasks/"+string(id)+"/attach", "", "Connection", "Upgrade", "Upgrade", "websocket")
	w.Problem(a, http.StatusServiceUnavailable, api.CodeBusy)
}
