package clitest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"ecs/proto/api"
)

// Service is a control node with one task, reduced to what these tests need.
type Service struct {
	*httptest.Server
	// Events are sent as the task's event stream, followed by the finished task.
	Events []api.Event
	// Hold, if set, keeps the stream open after Events have been sent, until the channel is closed.
	Hold chan struct{}
	Task api.Task // the finished task
	// Waiting is the reason why a pending task waits.
	Waiting string
	// Output is the answer of GET output, by stream.
	Output map[string]string
	// Notes are returned with prewarm requests.
	Notes []string
	// Tar is the answer of GET outputs.
	Tar []byte
	// List has the ids that GET tasks lists; nil: the task.
	List []string
	// Nodes is the answer of GET nodes.
	Nodes []api.Node
	// Program is the running program for attached clients.
	Program *program

	Mu        sync.Mutex
	Submitted []api.TaskRequest
	Changed   api.KeyChange // the last change of a key
	Sent      [][]byte      // the tars of PUT files
	Cancelled int
	Killed    int
	State     string
	network   api.Network
}

func NewService(t *testing.T) *Service {
	t.Helper()
	s := &Service{State: api.StatePending, Nodes: []api.Node{{ID: "node-id", Name: "node-name"}}}
	s.Task = FinishedTask(api.OutcomeExited, 0)
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	return s
}

// RunsWithHosts makes the task a running one with a list of hosts.
func (s *Service) RunsWithHosts(allowed []string, refused ...api.RefusedHost) {
	s.State, s.network = api.StateRunning, api.Network{Network: "hosts", AllowHosts: allowed, RefusedHosts: refused}
}

func FinishedTask(outcome string, exit int) api.Task {
	t := api.Task{ID: "t1", State: api.StateFinished, Outcome: outcome, Spec: api.Spec{Image: "busybox:1", Network: "none"}}
	if outcome == api.OutcomeExited {
		t.ExitCode = &exit
	}
	return t
}

func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if key, secret, _ := r.BasicAuth(); key != "k" || secret != "s" {
		Problem(w, http.StatusUnauthorized, api.CodeUnauthorized)
		return
	}
	switch r.Method + " " + r.URL.Path {
	case "POST /v2/tasks":
		var q api.TaskRequest
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil || q.Image == "bad:1" {
			Problem(w, http.StatusBadRequest, api.CodeInvalidTask)
			return
		}
		s.Submitted = append(s.Submitted, q)
		w.WriteHeader(http.StatusAccepted)
		json.NewEncoder(w).Encode(api.Task{ID: s.Task.ID, State: api.StatePending})
	case "POST /v2/keys":
		var q api.KeyRequest
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil || q.Role == "" {
			Problem(w, http.StatusBadRequest, api.CodeInvalidTask)
			return
		}
		w.WriteHeader(http.StatusCreated)
		json.NewEncoder(w).Encode(api.Key{ID: "key", Secret: "secret", Name: q.Name, Role: q.Role, Rate: q.Rate, Concurrency: q.Concurrency, Quota: q.Quota})
	case "GET /v2/keys":
		json.NewEncoder(w).Encode(api.KeyList{Keys: []api.Key{{ID: "key", Name: "n\x1b", Role: "run", Quota: new(0), Rate: new(7)}}})
	case "PATCH /v2/keys/key":
		json.NewDecoder(r.Body).Decode(&s.Changed)
		ceilings := api.Ceilings{MaxRunning: 20, Networks: []string{"none"}, Capabilities: []string{}}
		ceilings.Isolation, _ = s.Changed["isolation"].(string)
		json.NewEncoder(w).Encode(api.Key{ID: "key", Role: "run", Ceilings: &ceilings})
	case "DELETE /v2/keys/key":
		json.NewEncoder(w).Encode(api.Key{ID: "key", Role: "run"})
	case "GET /v2/join/tokens":
		json.NewEncoder(w).Encode(api.TokenList{Tokens: []api.Token{{ID: "0123456789abcdef", Role: "agent", State: api.TokenUsed, CreatedBy: "key", Node: "n1"}}})
	case "DELETE /v2/join/tokens/0123456789ab":
		json.NewEncoder(w).Encode(api.Token{ID: "0123456789abcdef", Role: "agent", State: api.TokenWithdrawn})
	case "GET /v2/nodes":
		json.NewEncoder(w).Encode(api.NodeList{Nodes: s.Nodes})
	case "POST /v2/images/warm":
		var q api.WarmRequest
		json.NewDecoder(r.Body).Decode(&q)
		json.NewEncoder(w).Encode(api.WarmAnswer{Image: q.Image, Count: q.Count, Notes: s.Notes})
	case "GET /v2/images":
		if r.URL.Query().Get("node") == "none" {
			Problem(w, http.StatusNotFound, api.CodeNotFound)
			return
		}
		json.NewEncoder(w).Encode(api.ImageList{Images: []api.Image{{Image: "busybox:1", Nodes: 2, Warm: 3, Parked: 1}}, Notes: s.Notes})
	case "GET /v2/tasks":
		json.NewEncoder(w).Encode(s.listed(r))
	case "GET /v2/tasks/t1":
		t := s.Task
		if s.State != api.StateFinished {
			t = api.Task{ID: t.ID, State: s.State, WaitingBecause: s.Waiting, Spec: api.Spec{Network: s.network.Network, AllowHosts: s.network.AllowHosts}}
		}
		json.NewEncoder(w).Encode(t)
	case "GET /v2/tasks/t1/network", "PUT /v2/tasks/t1/network":
		json.NewDecoder(r.Body).Decode(&s.network)
		json.NewEncoder(w).Encode(s.network)
	case "POST /v2/tasks/t1/cancel":
		if r.URL.Query().Get("grace") == "0s" {
			s.Killed++
		} else {
			s.Cancelled++
		}
		json.NewEncoder(w).Encode(api.Task{ID: "t1", State: api.StateRunning, Stopping: api.OutcomeCancelled})
		if s.Hold != nil && s.Cancelled == 1 {
			s.Task = FinishedTask(api.OutcomeCancelled, 0)
			close(s.Hold)
		} else if s.Hold == nil {
			s.State = api.StateFinished
		}
	case "PUT /v2/tasks/t1/files":
		got, err := io.ReadAll(r.Body)
		if err != nil {
			return // the client has ended the connection
		}
		s.Sent = append(s.Sent, got)
		if s.Hold != nil {
			close(s.Hold) // the program runs
		}
		json.NewEncoder(w).Encode(api.Task{ID: "t1", State: api.StateAssigned})
	case "GET /v2/tasks/t1/events":
		s.play(w, r)
	case "GET /v2/tasks/t1/attach":
		s.Mu.Unlock()
		s.Program.serve(w, r)
		s.Mu.Lock()
	case "GET /v2/tasks/t1/output":
		fmt.Fprint(w, s.Output[r.URL.Query().Get("stream")])
	case "GET /v2/tasks/t1/outputs":
		w.Write(s.Tar)
	default:
		Problem(w, http.StatusNotFound, api.CodeNotFound)
	}
}

func (s *Service) play(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	for i, e := range s.Events {
		var data any = e.Output
		if e.Type == api.EventState {
			data = e.Task
			s.State = e.Task.State
		}
		text, _ := json.Marshal(data)
		fmt.Fprintf(w, "id: %d\nevent: %s\ndata: %s\n\n", i, e.Type, text)
	}
	w.(http.Flusher).Flush()
	if s.Hold != nil {
		s.Mu.Unlock()
		select {
		case <-s.Hold:
		case <-r.Context().Done():
		}
		s.Mu.Lock()
	}
	s.State = api.StateFinished
	text, _ := json.Marshal(s.Task)
	fmt.Fprintf(w, "id: end\nevent: state\ndata: %s\n\n", text)
}

func Problem(w http.ResponseWriter, status int, code api.Code) {
	w.Header().Set("Content-Type", api.ProblemType)
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(api.Problem{Title: "No", Status: status, Code: code, Detail: "because\x1b[2J"})
}

func OutputEvent(attempt int, stream string, offset int64, data string) api.Event {
	return api.Event{Type: api.EventOutput, Output: &api.OutputEvent{Attempt: attempt, Stream: stream, Offset: offset,
		Encoding: api.EncodingUTF8, Data: data}}
}

func StateEvent(state string) api.Event {
	return api.Event{Type: api.EventState, Task: &api.Task{ID: "t1", State: state}}
}

// Written is a buffer that is safe for concurrent use.
type Written struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (w *Written) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.buf.Write(p)
}

func (w *Written) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.buf.String()
}

// listed answers GET /v2/tasks.
func (s *Service) listed(r *http.Request) api.TaskList {
	list := api.TaskList{Tasks: []api.Task{}}
	if label := r.URL.Query().Get("label"); label != "" && label != "name=web" {
		return list
	}
	if s.List == nil {
		return api.TaskList{Tasks: []api.Task{s.Task}}
	}
	for _, id := range s.List {
		list.Tasks = append(list.Tasks, api.Task{ID: id})
	}
	return list
}
