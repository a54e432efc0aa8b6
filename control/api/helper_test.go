package api

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/internal/version"
	"ecs/proto/api"
	"ecs/proto/api/attach"
)

// fakeHelper plays the agents and the helpers in their containers.
type fakeHelper struct {
	mu sync.Mutex
	// serve answers a call. If it is nil or returns false, the call succeeds in the usual way.
	serve    func(c helperConn, q sandbox.Request) bool
	away     []error // what the next calls of Open return
	refusals []error // what the next streams return at their first Read
	requests []sandbox.Request
	received bytes.Buffer
	open     atomic.Int64 // streams that the control node has not closed
}

type helperConn struct {
	*sandbox.Conn
	raw net.Conn
}

// hang returns when the control node abandons the call.
func (c helperConn) hang() bool {
	io.Copy(io.Discard, c.raw)
	return true
}

func (h *fakeHelper) answer(serve func(helperConn, sandbox.Request) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.serve = serve
}

// fail makes the next calls fail at the agent.
func (h *fakeHelper) fail(away, refusals []error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.away, h.refusals = away, refusals
}

// seen returns the requests that have reached the helper, and the bytes that followed them.
func (h *fakeHelper) seen() ([]sandbox.Request, string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.requests, h.received.String()
}

func (h *fakeHelper) Sandbox(*task.Task) sandbox.Client {
	return sandbox.Client{Open: func(context.Context) (io.ReadWriteCloser, error) {
		h.mu.Lock()
		defer h.mu.Unlock()
		if len(h.away) > 0 {
			err := h.away[0]
			h.away = h.away[1:]
			return nil, err
		}
		near, far := net.Pipe()
		h.open.Add(1)
		s := &fakeTunnel{Conn: near, closed: sync.OnceFunc(func() { h.open.Add(-1) })}
		if len(h.refusals) > 0 {
			s.refusal, h.refusals = h.refusals[0], h.refusals[1:]
			go io.Copy(io.Discard, far)
		} else {
			go h.call(helperConn{sandbox.NewConn(far), far}, h.serve)
		}
		return s, nil
	}}
}

type fakeTunnel struct {
	net.Conn
	refusal error
	closed  func()
}

func (s *fakeTunnel) Read(p []byte) (int, error) {
	if s.refusal != nil {
		return 0, s.refusal
	}
	return s.Conn.Read(p)
}

func (s *fakeTunnel) Close() error {
	s.closed()
	return s.Conn.Close()
}

var (
	runningCommand = sandbox.Status{Name: "c", PID: 7, Argv: []string{"echo"}, StartedAt: time.Unix(1e9, 0)}
	endedCommand   = sandbox.Status{Name: "c", PID: 7, Argv: []string{"echo"}, StartedAt: time.Unix(1e9, 0), Written: sandbox.Offsets{6, 1},
		Exit: &sandbox.Exit{Code: 3, At: time.Unix(1e9+1, 0)}}
	someFile = sandbox.Entry{Path: "/f", Mode: 0o644, Size: 5, Owner: "root", Group: "root", ModTime: time.Unix(1e9, 0)}
)

func (h *fakeHelper) call(c helperConn, serve func(helperConn, sandbox.Request) bool) {
	defer c.raw.Close()
	q, err := c.Request()
	if err != nil {
		return
	}
	h.mu.Lock()
	h.requests = append(h.requests, q)
	h.mu.Unlock()
	if serve != nil && serve(c, q) {
		return
	}
	switch q.Op {
	case sandbox.OpStart, sandbox.OpResult, sandbox.OpFollow:
		c.SendReply(sandbox.Reply{Status: &runningCommand})
		if q.Op == sandbox.OpStart && q.Wait == 0 {
			c.SendReply(sandbox.Reply{Status: &runningCommand})
			return
		}
		if from := q.From[0]; from < 6 {
			c.SendOutput(0, from, []byte("hello\n")[from:])
		}
		c.SendOutput(1, 0, []byte{0xff})
		c.SendReply(sandbox.Reply{Status: &endedCommand})
	case sandbox.OpList:
		c.SendReply(sandbox.Reply{Status: &runningCommand})
		c.SendReply(sandbox.Reply{})
	case sandbox.OpProcesses:
		c.SendReply(sandbox.Reply{Process: &sandbox.Process{PID: 7, Parent: 1, Group: 7, State: "S", Threads: 1, Argv: []string{"echo"}}})
		c.SendReply(sandbox.Reply{})
	case sandbox.OpReadDir:
		c.SendReply(sandbox.Reply{Entry: &someFile})
		c.SendReply(sandbox.Reply{Entry: &someFile})
		c.SendReply(sandbox.Reply{})
	case sandbox.OpRead, sandbox.OpPack:
		c.SendReply(sandbox.Reply{Entry: &someFile})
		c.Write([]byte("<html>"))
		c.CloseWrite()
	case sandbox.OpWrite, sandbox.OpUnpack, sandbox.OpInput:
		c.SendReply(sandbox.Reply{})
		if data, err := io.ReadAll(c); err == nil {
			h.mu.Lock()
			h.received.Write(data)
			h.mu.Unlock()
			c.SendReply(sandbox.Reply{Entry: &someFile, Taken: int64(len(data))})
		}
	case sandbox.OpRemove:
		c.SendReply(sandbox.Reply{})
		c.SendReply(sandbox.Reply{})
	case sandbox.OpDial: // an echo server
		c.SendReply(sandbox.Reply{})
		if _, err := io.Copy(c, c); err == nil {
			c.CloseWrite()
		}
	default:
		c.SendReply(sandbox.Reply{Entry: &someFile})
	}
}

const idleTask = `{"image":"busybox:1","idle":true}`

// takesCommands lets the world accept tasks with exec.
func (w *world) takesCommands() {
	w.apply(state.UseLogVersion{LogVersion: version.Log})
	agent := *w.Snapshot().Node("a1")
	agent.Attributes = map[string]string{task.AttributeExec: "true"}
	w.apply(state.Register{Node: agent})
}

// sandbox returns a running task of alice that takes commands, and its path.
func (w *world) sandbox() (task.ID, string) {
	w.t.Helper()
	id := w.submitted(idleTask)
	w.start(id)
	return id, "/v2/tasks/" + string(id)
}

// newSandboxWorld returns a world in which calls give up quickly. At the end of the test, all of them must be closed.
func newSandboxWorld(t *testing.T, changes ...func(*Config)) *world {
	w := newWorld(t, append([]func(*Config){func(c *Config) {
		c.callLimits = callLimits{reply: time.Minute, agent: time.Minute, verdict: time.Millisecond}
	}}, changes...)...)
	w.takesCommands()
	t.Cleanup(func() { eventually(t, "the end of all calls", func() bool { return w.helper.open.Load() == 0 }) })
	return w
}

// goClient returns alice's client.
func (w *world) goClient(options ...api.Option) *api.Client {
	c, err := api.New([]string{w.url}, alice, "a-secret", options...)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(c.Close)
	return c
}

// sandboxRequests has a valid request for each operation in a running task, except for the WebSocket.
var sandboxRequests = []struct{ method, route, rest, body string }{
	{"POST", "/exec", "/exec?wait", `{"command":["echo"]}`},
	{"GET", "/exec", "/exec", ""},
	{"GET", "/exec/{name}", "/exec/c", ""},
	{"GET", "/exec/{name}/output", "/exec/c/output", ""},
	{"POST", "/exec/{name}/input", "/exec/c/input", "typed"},
	{"POST", "/exec/{name}/signal", "/exec/c/signal", `{"signal":"TERM"}`},
	{"POST", "/exec/{name}/resize", "/exec/c/resize", `{"rows":1,"cols":2}`},
	{"GET", "/processes", "/processes", ""},
	{"POST", "/processes/{pid}/signal", "/processes/-1/signal", `{"signal":"KILL"}`},
	{"GET", "/file", "/file?path=/f", ""},
	{"PUT", "/file", "/file?path=/f", "hello"},
	{"DELETE", "/file", "/file?path=/f", ""},
	{"GET", "/stat", "/stat?path=/f", ""},
	{"GET", "/directory", "/directory?path=/", ""},
	{"GET", "/archive", "/archive?path=/f", ""},
	{"PUT", "/archive", "/archive?path=/", "tar"},
}

// sandboxCallsOf is the part of callsOf for the operations in a running task.
func sandboxCallsOf(w *world) map[string]func() int {
	w.takesCommands()
	id, path := w.sandbox()
	calls := map[string]func() int{"GET /v2/tasks/{id}/ports/{port}": func() int {
		port, err := attach.Dial(w.t.Context(), w.goClient(), string(id), 80)
		if err != nil {
			w.t.Fatal(err)
		}
		port.Close()
		return http.StatusSwitchingProtocols
	}}
	for _, q := range sandboxRequests {
		calls[q.method+" /v2/tasks/{id}"+q.route] = func() int { return w.do(q.method, path+q.rest, q.body).status }
	}
	return calls
}
