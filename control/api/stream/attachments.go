package stream

import (
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/coder/websocket"

	"ecs/control/limit"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

// maxAttached limits the clients of one owner that are attached over one node at the same time.
const maxAttached = 1000

// Resume says where a client that attaches continues. Its numbers are 0 for a new client.
type Resume struct {
	Attempt int      // the attempt that Offsets belong to
	Offsets [2]int64 // how much of standard output and standard error the client has
	Stdin   int64    // how much of the client's input the program has read
	Writer  string   // identifies the client across its connections
	All     bool     // the client also wants output that is not kept; see api.HeaderAttached
}

// Attachments serves attached clients, limits their number, and disconnects them when the
// node shuts down. Its methods may be called concurrently.
type Attachments struct {
	tasks   Tasks
	output  *Reader
	inputs  Inputs
	log     *slog.Logger
	closing <-chan struct{}
	running sync.WaitGroup
	places  *limit.Budget

	mu     sync.Mutex
	closed bool
}

// NewAttachments returns an Attachments without clients. When closing is closed, it tells all clients to use another node.
func NewAttachments(tasks Tasks, output *Reader, inputs Inputs, closing <-chan struct{}, log *slog.Logger) *Attachments {
	return &Attachments{tasks: tasks, output: output, inputs: inputs, log: log, places: limit.NewBudget(maxAttached), closing: closing}
}

// Serve upgrades a request to a WebSocket that is attached to t, and returns when the attachment has ended. The
// attachment counts against the limit of owner. Serve calls opened as soon as the WebSocket is open. If it returns an
// error, it has not answered the request. ended means that the client was sent the result.
func (s *Attachments) Serve(w http.ResponseWriter, r *http.Request, owner string, t *task.Task, from Resume,
	opened func()) (ended bool, _ error) {
	if err := needWebSocket(r); err != nil {
		return false, err
	}
	if err := s.enter(owner); err != nil {
		return false, err
	}
	defer s.leave(owner)
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{api.AttachProtocol}})
	if err != nil {
		s.log.DebugContext(r.Context(), "cannot open a WebSocket", "task", t.ID, "err", err)
		return false, nil // Accept has sent the error
	}
	opened()
	conn.SetReadLimit(1 + max(api.AttachPiece, api.AttachText))
	a := &attachment{tasks: s.tasks, closing: s.closing, t: t, conn: conn, from: from, input: newInputBuffer(from.Stdin, t.Spec.OpenStdin)}
	pump := &inputPump{tasks: s.tasks, inputs: s.inputs, log: s.log, buffer: a.input, id: t.ID, writer: from.Writer}
	code, reason, err := a.serve(r.Context(), s.output, pump)
	if err != nil {
		s.log.DebugContext(r.Context(), "attachment ended early", "task", t.ID, "err", err)
	}
	if code == 0 {
		_ = conn.CloseNow() // the client has disconnected
		return false, nil
	}
	_ = conn.Close(code, reason) // an error means that the client has disconnected
	return code == api.CloseEnded, nil
}

// needWebSocket refuses a request that does not ask for a WebSocket.
func needWebSocket(r *http.Request) error {
	if r.ProtoMajor != 1 || !headerHas(r.Header, "Connection", "upgrade") || !headerHas(r.Header, "Upgrade", "websocket") {
		return &api.Problem{Code: api.CodeBadRequest, Detail: "this call needs a WebSocket: use HTTP/1.1 with the header Upgrade: websocket; a proxy in between must pass on the headers Upgrade and Connection"}
	}
	return nil
}

// enter counts a new attachment, or returns why there can be none now.
func (s *Attachments) enter(owner string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed, wait.IsClosed(s.closing):
		return &api.Problem{Code: api.CodeBusy, Detail: "this node is shutting down; use another one"}
	case !s.places.Reserve(owner, 1):
		return s.places.Refusal(owner, "places for attached clients and ports", "close some, or use another node")
	}
	s.running.Add(1)
	return nil
}

func (s *Attachments) leave(owner string) {
	s.places.Release(owner, 1)
	s.running.Done()
}

// Close refuses new clients, and waits until the attachments have ended. Close the channel closing first.
func (s *Attachments) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.running.Wait()
}

// headerHas reports whether a comma-separated header contains a word, ignoring case.
func headerHas(header http.Header, name, word string) bool {
	return slices.ContainsFunc(header.Values(name), func(list string) bool {
		return slices.ContainsFunc(strings.Split(list, ","), func(w string) bool { return strings.EqualFold(strings.TrimSpace(w), word) })
	})
}
