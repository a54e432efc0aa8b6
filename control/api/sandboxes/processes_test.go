package sandboxes_test

import (
	"net/http"
	"strings"
	"testing"

	"ecs/internal/sandbox"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

const kill = `{"signal":"KILL"}`

func TestLongCommandLinesDoNotPreventTheListOfProcesses(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	id, _ := w.Sandbox()
	w.Helper.Answer(func(c apitest.HelperConn, _ sandbox.Request) bool {
		for n := range sandbox.MaxProcesses {
			c.SendReply(sandbox.Reply{Process: &sandbox.Process{PID: n + 2, State: "\x1b[2J", Argv: []string{"sleep", strings.Repeat("\x01", 300)}}})
		}
		return c.SendReply(sandbox.Reply{}) == nil
	})
	all, err := w.GoClient().Sandbox(string(id)).Processes(t.Context())
	if err != nil || len(all) != sandbox.MaxProcesses {
		t.Fatalf("got %d processes: %v", len(all), err)
	}
	if p := all[0]; p.State != "?" || p.Command[0] != "sleep" || len(p.Command[1]) > 64 {
		t.Errorf("got %#v", p)
	}
}

func TestRefusalsOfCallsAboutProcesses(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	_, path := w.Sandbox()
	refuse := func(kind sandbox.Kind) {
		w.Helper.Answer(func(c apitest.HelperConn, q sandbox.Request) bool {
			return c.SendReply(sandbox.Reply{Error: sandbox.Refuse(kind, "signal %d for %d", q.Signal, q.PID)}) == nil
		})
	}
	refuse(sandbox.NoProcess)
	w.ProblemSays(w.Do(http.MethodPost, path+"/processes/-7/signal", kill), http.StatusNotFound, api.CodeNotFound, "signal 9 for -7")
	refuse(sandbox.Invalid)
	w.ProblemSays(w.Do(http.MethodPost, path+"/processes/7/signal", kill), http.StatusBadRequest, api.CodeBadRequest, "earlier release")
	w.ProblemSays(w.Do(http.MethodGet, path+"/processes", ""), http.StatusBadRequest, api.CodeBadRequest, "earlier release")
}

func TestShortageIsShortAndPrintable(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	id, _ := w.Sandbox()
	killed := apitest.RunningCommand
	killed.Exit = &sandbox.Exit{Code: 137, Signal: 9, Shortage: "memory\x1b[2J" + strings.Repeat("語", 3000)}
	w.Helper.Answer(func(c apitest.HelperConn, _ sandbox.Request) bool {
		c.SendReply(sandbox.Reply{Status: &apitest.RunningCommand})
		return c.SendReply(sandbox.Reply{Status: &killed}) == nil
	})
	check := func(e *api.Exec, err error) {
		t.Helper()
		if err != nil || !strings.HasPrefix(e.Shortage, "memory?[2J語") || !strings.HasSuffix(e.Shortage, "語...") {
			t.Errorf("got %+v, %v", e, err)
		}
	}
	box := w.GoClient().Sandbox(string(id))
	check(box.Wait(t.Context(), "c"))
	check(box.Follow(t.Context(), "c", nil, nil))
}

func TestProcessesCountAsMemoryWhileTheyArrive(t *testing.T) {
	w := apitest.NewSandboxWorld(t, func(c *apitest.Config) { c.OutputBudget = 1 << 20 })
	_, path := w.Sandbox()
	w.Helper.Answer(func(c apitest.HelperConn, _ sandbox.Request) bool {
		for n := range 400 { // their JSON would fit
			c.SendReply(sandbox.Reply{Process: &sandbox.Process{PID: n + 2, Argv: make([]string, 256)}})
		}
		return c.SendReply(sandbox.Reply{}) == nil
	})
	w.ProblemSays(w.Do(http.MethodGet, path+"/processes", ""), http.StatusServiceUnavailable, api.CodeBusy, "share")
}
