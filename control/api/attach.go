package api

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/coder/websocket"
	"github.com/julienschmidt/httprouter"

	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// Inputs connects to the standard input of running programs.
type Inputs interface {
	// Input connects to the running attempt of a task. writer identifies the sender
	// across several connections. The connection ends with ctx or when it is closed.
	Input(ctx context.Context, t *task.Task, writer string) (Input, error)
	// SendFiles sends the tar that a task waits for to its live attempt. It reads the tar only
	// once the attempt is ready for it. Errors that a caller can act on are *task.Error. Other
	// errors, such as ErrNotReady, may go away.
	SendFiles(ctx context.Context, t *task.Task, tar io.Reader) error
}

// Input is a connection to the standard input of one attempt. One goroutine may send
// while another waits in Taken.
type Input interface {
	// Give sends a piece of standard input and, with end, closes it after the piece.
	// offset is the position of the first byte in everything that the writer sends. Give
	// does not wait for the program; Taken reports when the program has read the piece.
	Give(offset int64, data []byte, end bool) error
	Resize(rows, cols uint16) error
	Signal(s syscall.Signal) error
	// Taken waits until the program has read the next piece and returns the offset after
	// it. After an error, such as ErrNoInput, this Input can't be used any more.
	Taken() (offset int64, ended bool, err error)
	Close()
}

// ErrNoInput means that the program's standard input is closed.
var ErrNoInput = errors.New("the program's standard input is closed")

const (
	pingEvery   = 20 * time.Second
	pongTimeout = 20 * time.Second
	// sendTimeout is how long a write to the client may take. The three values limit how
	// long a broken connection stays unnoticed.
	sendTimeout = 40 * time.Second
	// A client whose task is pending gets the reason after explainAfter, then regularly.
	explainAfter = time.Second
	explainEvery = 10 * time.Second

	maxAttached = 1000 // clients attached to tasks over one node at the same time
)

// attachQuery tells where a client that reconnects continues.
type attachQuery struct {
	attempt int
	offsets [2]int64 // of the output that the client has, by stream
	stdin   int64    // how much of the client's input the program has read
	writer  string
	all     bool // the client wants all output, see api.HeaderAttached
}

// attach serves GET /v2/tasks/{id}/attach, a WebSocket. See openapi.yaml.
func (h *Handler) attach(w http.ResponseWriter, r *http.Request, p httprouter.Params) error {
	q, err := attachQueryOf(r)
	if err != nil {
		return err
	}
	t, err := h.lookupOwn(r, p)
	if err != nil {
		return err
	}
	if r.ProtoMajor != 1 || !headerHas(r.Header, "Connection", "upgrade") || !headerHas(r.Header, "Upgrade", "websocket") {
		return refusal(api.CodeBadRequest, "this call needs a WebSocket: use HTTP/1.1 with the header Upgrade: websocket; a proxy in between must pass on the headers Upgrade and Connection")
	}
	if !h.attached.enter() {
		return h.attached.refusal(exchangeOf(r).principal.Key)
	}
	defer h.attached.leave()
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{api.AttachProtocol}})
	if err != nil {
		h.cfg.Log.DebugContext(r.Context(), "cannot open a WebSocket", "task", t.ID, "err", err)
		return nil // Accept has sent the error
	}
	exchangeOf(r).task = t.ID
	h.audit.started(r, exchangeOf(r))
	conn.SetReadLimit(1 + max(api.AttachPiece, api.AttachText))
	a := &attachment{h: h, t: t, conn: conn, query: q, input: newInputBuffer(q.stdin, t.Spec.OpenStdin)}
	code, reason, err := a.serve(r.Context())
	if err != nil {
		h.cfg.Log.DebugContext(r.Context(), "attachment ended early", "task", t.ID, "err", err)
	}
	if code == 0 {
		_ = conn.CloseNow() // the client has disconnected
		return nil
	}
	_ = conn.Close(code, reason) // an error means that the client has disconnected
	return nil
}

func attachQueryOf(r *http.Request) (attachQuery, error) {
	q, err := query(r, []string{"stdout", "stderr", "stdin", "attempt", "writer"})
	if err != nil {
		return attachQuery{}, err
	}
	a := attachQuery{writer: first(q, "writer"), all: wantsAll(r)}
	if a.writer != "" && !validCID(a.writer) {
		return a, badParameter("writer", "must be at most "+strconv.Itoa(maxCID)+" letters, digits, '.', '_' and '-'")
	}
	if a.writer == "" {
		a.writer = newCID()
	}
	attempt := int64(0)
	for name, into := range map[string]*int64{"stdout": &a.offsets[0], "stderr": &a.offsets[1], "stdin": &a.stdin, "attempt": &attempt} {
		text := first(q, name)
		if text == "" {
			continue
		}
		n, err := strconv.ParseInt(text, 10, 62)
		if err != nil || n < 0 || name == "attempt" && n > 1<<30 {
			return a, badParameter(name, "must be a whole number and not negative")
		}
		*into = n
	}
	a.attempt = int(attempt)
	return a, nil
}

// attachment is one client attached to one task.
type attachment struct {
	h     *Handler
	t     *task.Task // the newest version that this attachment has read
	conn  *websocket.Conn
	query attachQuery
	input *inputBuffer

	attempt  int             // the last attempt that the client was told about
	state    api.AttachState // the last state that was sent
	stdin    api.AttachStdin // the last input state that was sent
	complete bool            // the client has got all output so far
	next     [2]int64        // offsets of the next output
}

// serve runs all goroutines of the attachment and waits for them. Only this goroutine
// writes to the connection. It returns the WebSocket close code, or 0 if the connection
// is broken.
func (a *attachment) serve(ctx context.Context) (code websocket.StatusCode, reason string, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var parts sync.WaitGroup
	pieces, ended := make(chan piece), make(chan error, len(a.query.offsets))
	faults := make(chan *fault, 1)
	why := make(chan api.AttachState)
	a.follow(ctx, &parts, pieces, ended)
	id := a.t.ID
	parts.Go(func() { a.input.pump(ctx, a.h, id, a.query.writer) })
	parts.Go(func() { cancel(a.ping(ctx)) })
	parts.Go(func() { a.explain(ctx, id, why) })
	// The reading goroutine ends with the connection, not with ctx, so that close frames
	// can still be exchanged. The caller of serve closes the connection right after it.
	go func() { cancel(a.read(ctx, faults)) }()
	code, reason, err = a.write(ctx, pieces, ended, faults, why)
	cancel(nil)
	parts.Wait()
	return code, reason, err
}

// follow starts to read both output streams from the client's offsets.
func (a *attachment) follow(ctx context.Context, parts *sync.WaitGroup, pieces chan<- piece, ended chan<- error) {
	for i, name := range streamNames() {
		f := &follower{h: a.h, id: a.t.ID, stream: name, attached: a.query.all, at: position{attempt: a.query.attempt, offset: a.query.offsets[i]}}
		if f.at.attempt == 0 {
			f.at.attempt = attemptOf(a.t)
		}
		f.send = func(at position, data []byte) error {
			select {
			case pieces <- piece{stream: i, at: at, data: bytes.Clone(data)}:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		parts.Go(func() { ended <- f.run(ctx) })
	}
}

// write sends output and changes of state until the task or the attachment has ended.
func (a *attachment) write(ctx context.Context, pieces <-chan piece, ended <-chan error, faults <-chan *fault, why <-chan api.AttachState) (websocket.StatusCode, string, error) {
	live := len(a.query.offsets)
	a.next = a.query.offsets
	a.complete = true
	for {
		t, changed := a.h.cfg.Reader.Snapshot().WatchTask(a.t.ID)
		if t == nil {
			return a.fail(ctx, &api.Problem{Code: api.CodeNotFound, Detail: "the task has been deleted"}, api.CloseProtocol)
		}
		a.t = t
		if t.State == task.Finished {
			changed = nil // the task does not change any more, but output may still come
			if live == 0 {
				return a.exit(ctx)
			}
		}
		if err := a.sendState(ctx); err != nil {
			return 0, "", err
		}
		var err error
		select {
		case p := <-pieces:
			err = a.output(ctx, p)
		case over := <-ended:
			live--
			a.complete = a.complete && over == nil
			if over != nil && !isLost(over) && ctx.Err() == nil {
				return a.fail(ctx, &api.Problem{Code: api.CodeUnreachable, Detail: over.Error()}, api.CloseLater)
			}
		case s := <-why:
			err = a.send(ctx, &api.AttachMessage{State: &s})
		case p := <-faults:
			wrong := &api.Problem{Code: api.CodeBadRequest, Detail: p.detail}
			if p.fatal {
				return a.fail(ctx, wrong, api.CloseProtocol)
			}
			err = a.problem(ctx, wrong)
		case <-a.input.changed:
		case <-changed:
		case <-a.h.attached.closing:
			return api.CloseRestart, "this node is shutting down; connect again", nil
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		if err != nil {
			return 0, "", err
		}
	}
}

// sendState sends the state of the task, its attempt and its input if they have changed.
func (a *attachment) sendState(ctx context.Context) error {
	if stdin := a.input.state(); stdin != a.stdin {
		a.stdin = stdin
		if err := a.send(ctx, &api.AttachMessage{Stdin: &stdin}); err != nil {
			return err
		}
	}
	if a.t.State == task.Finished {
		return nil
	}
	state := api.AttachState{State: a.t.State.String(), Stopping: string(a.t.StopAs)}
	if state != a.state {
		a.state = state
		if err := a.send(ctx, &api.AttachMessage{State: &state}); err != nil {
			return err
		}
	}
	return a.sendAttempt(ctx, attemptOf(a.t))
}

// sendAttempt tells the client that output of another attempt follows.
func (a *attachment) sendAttempt(ctx context.Context, attempt int) error {
	if attempt <= a.attempt {
		return nil
	}
	if a.attempt != 0 || attempt != a.query.attempt && a.query.attempt != 0 {
		a.next = [2]int64{}
	}
	a.attempt = attempt
	return a.send(ctx, &api.AttachMessage{Attempt: attempt})
}

// output sends a piece of output, unless it belongs to an earlier attempt.
func (a *attachment) output(ctx context.Context, p piece) error {
	if err := a.sendAttempt(ctx, p.at.attempt); err != nil {
		return err
	}
	if p.at.attempt < a.attempt {
		a.complete = false
		return nil
	}
	if p.at.offset > a.next[p.stream] {
		gap := &api.AttachGap{Stream: streamNames()[p.stream], Offset: p.at.offset}
		if err := a.send(ctx, &api.AttachMessage{Gap: gap}); err != nil {
			return err
		}
	}
	a.next[p.stream] = p.at.offset + int64(len(p.data))
	return a.binary(ctx, append([]byte{api.ChannelStdout + byte(p.stream)}, p.data...))
}

// exit sends the result of the task, the last message.
func (a *attachment) exit(ctx context.Context) (websocket.StatusCode, string, error) {
	if err := a.sendState(ctx); err != nil {
		return 0, "", err
	}
	if err := a.sendAttempt(ctx, attemptOf(a.t)); err != nil {
		return 0, "", err
	}
	v := a.h.render(a.t)
	v.OutputIncomplete = !a.complete
	times, overhead := stepTimes(a.t, nil)
	v.Times, v.OverheadMS = &times, ms(overhead)
	if err := a.send(ctx, &api.AttachMessage{Exit: &v}); err != nil {
		return 0, "", err
	}
	return api.CloseEnded, "", nil
}

// fail sends the reason why the attachment ends before the task does.
func (a *attachment) fail(ctx context.Context, p *api.Problem, code websocket.StatusCode) (websocket.StatusCode, string, error) {
	if err := a.problem(ctx, p); err != nil {
		return 0, "", err
	}
	return code, string(p.Code), nil
}

func (a *attachment) problem(ctx context.Context, p *api.Problem) error {
	info := a.h.codes[p.Code]
	p.Status, p.Title, p.Type = info.Status, info.Title, "/docs#"+string(p.Code)
	p.CID = telemetry.CID(ctx)
	return a.send(ctx, &api.AttachMessage{Error: p})
}

func (a *attachment) send(ctx context.Context, m *api.AttachMessage) error {
	b, err := m.Encode()
	if err != nil {
		return err
	}
	return a.binary(ctx, b)
}

func (a *attachment) binary(ctx context.Context, b []byte) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	return a.conn.Write(ctx, websocket.MessageBinary, b)
}

// ping returns when the client no longer answers pings.
func (a *attachment) ping(ctx context.Context) error {
	ticker := time.NewTicker(pingEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		within, cancel := context.WithTimeout(ctx, pongTimeout)
		err := a.conn.Ping(within)
		cancel()
		if err != nil {
			return err
		}
	}
}

// explain regularly sends the reason why a task is pending.
func (a *attachment) explain(ctx context.Context, id task.ID, to chan<- api.AttachState) {
	for pause := time.NewTimer(explainAfter); ; pause.Reset(explainEvery) {
		select {
		case <-pause.C:
		case <-ctx.Done():
			pause.Stop()
			return
		}
		t := a.h.cfg.Reader.Snapshot().Task(id)
		if t == nil || t.State == task.Finished {
			return
		}
		v := a.h.explained(ctx, t)
		if v.WaitingBecause == "" {
			continue
		}
		select {
		case to <- api.AttachState{State: v.State, Stopping: v.Stopping, WaitingBecause: v.WaitingBecause, QueuePosition: v.QueuePosition}:
		case <-ctx.Done():
			return
		}
	}
}
