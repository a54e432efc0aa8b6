package api

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Sandbox runs commands and uses files in a running task that was submitted with Exec or Idle. Its
// calls wait for a task that has not started yet. Once the task has finished, they fail with
// CodeNotRunning. A Sandbox may be used concurrently.
type Sandbox struct {
	client   *Client
	id, user string
	opened   bool // by OpenSandbox or Fork, and not found by its id
	pauses   *pauseCalls
}

// Sandbox returns the Sandbox of a task. It makes no request.
func (c *Client) Sandbox(id string) *Sandbox {
	return &Sandbox{client: c, id: id, pauses: new(pauseCalls)}
}

// closeWithin is how long OpenSandbox tries to cancel a task that it does not return.
const closeWithin = 5 * time.Second

// OpenSandbox submits a task without a program of its own (TaskRequest.Idle), and waits until it
// runs. The task ends with Close. TaskRequest.OnDeadline says what happens at its deadline, and a warning says if its
// files cannot be kept then; see WithWarnings. In a full cluster it waits for room until ctx or
// r.Timeouts.Queue ends, and the error then says what was short. See also WithWaitNotice.
func (c *Client) OpenSandbox(ctx context.Context, r TaskRequest) (*Sandbox, error) {
	r.Idle = true
	t, err := c.Submit(ctx, r, SubmitOptions{})
	if err != nil {
		return nil, err
	}
	c.warnings.note(t.ID, t.Warning)
	s := &Sandbox{client: c, id: t.ID, opened: true, pauses: new(pauseCalls)}
	if _, err := s.Commands(ctx); err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeWithin)
		defer cancel()
		stopped, failed := c.Stop(ctx, t.ID, 0) // if this fails, its deadline ends it
		if failed == nil && len(stopped.Attempts) == 0 && t.WaitingBecause != "" {
			err = fmt.Errorf("the sandbox has found no node (%s): %w", t.WaitingBecause, err)
		}
		return nil, err
	}
	return s, nil
}

// ID returns the id of the task.
func (s *Sandbox) ID() string { return s.id }

// Close ends the sandbox and deletes its files, unless it is paused or being paused. It is therefore safe to defer.
// If Client.Sandbox has returned s, Close also keeps a sandbox that was paused on request and then resumed, and pauses
// it again. So it does if a call has woken the sandbox since Pause. After a Pause that has failed, Close does nothing.
func (s *Sandbox) Close(ctx context.Context) error {
	if s.pauses.unsettled.Load() { // The cluster may not have seen the request yet.
		return nil
	}
	keep := KeepResumed
	if s.opened && !s.pauses.succeeded.Load() {
		keep = KeepPaused
	}
	_, err := s.client.CleanUp(ctx, s.id, keep)
	return err
}

// Kill ends the sandbox at once and deletes its files, even if it is paused.
func (s *Sandbox) Kill(ctx context.Context) error {
	_, err := s.client.Stop(ctx, s.id, 0)
	return err
}

// SetDeadline makes the task end that long from now. See Client.SetDeadline.
func (s *Sandbox) SetDeadline(ctx context.Context, in time.Duration) (*Task, error) {
	return s.client.SetDeadline(ctx, s.id, in)
}

// do makes a call whose path is below the task's.
func (s *Sandbox) do(ctx context.Context, q call) (resp *http.Response, err error) {
	q.path = taskPath(s.id) + q.path
	err = s.onceStarted(ctx, func() error {
		resp, err = s.client.do(ctx, q)
		return err
	})
	if err == nil {
		s.client.warnings.note(s.id, resp.Header.Get(HeaderWarning))
	}
	return resp, err
}

// send makes a call whose answer is of no interest.
func (s *Sandbox) send(ctx context.Context, q call) error {
	resp, err := s.do(ctx, q)
	if err != nil {
		return err
	}
	_, _ = io.Copy(io.Discard, resp.Body) // so that the connection is used again
	return resp.Body.Close()
}

func commandPath(name string) string { return "/exec/" + url.PathEscape(name) }

// starting returns the call that starts a command. The command has a name, so the call can be repeated.
func starting(r ExecRequest) (call, error) {
	r.Name = cmp.Or(r.Name, newKey())
	body, err := encode(r)
	if err != nil {
		return call{}, fmt.Errorf("encode command: %w", err)
	}
	return call{method: http.MethodPost, path: "/exec", body: body, doubt: &doubt{since: r.FirstTry}}, nil
}

// Start starts a command and does not wait for its end. A command without a name gets a random one. With AwaitReader,
// a Stdin of more than 256 KiB is still being sent when Start returns, so call Follow in the same program.
func (s *Sandbox) Start(ctx context.Context, r ExecRequest) (*Exec, error) {
	input := takeLargeInput(&r)
	q, err := starting(r)
	if err != nil {
		return nil, err
	}
	e, err := fetchOrNil[Exec](ctx, s, q)
	if err == nil && input != nil {
		s.startFeed(ctx, e.Name, input)
	}
	return e, err
}

// Run is like Start followed by Wait, but a short command takes a single request. An exit code other
// than 0 is no error. The result has the last MiB of each stream. For more, or to see the output as it
// appears, call Start with AwaitReader and then Follow.
func (s *Sandbox) Run(ctx context.Context, r ExecRequest) (*Exec, error) {
	q, err := starting(r)
	if err != nil {
		return nil, err
	}
	return s.await(ctx, q)
}

// Wait returns a command with the end of its output once it has ended, however long that takes. If
// ctx ends first, the command continues.
func (s *Sandbox) Wait(ctx context.Context, name string) (*Exec, error) {
	return s.await(ctx, call{method: http.MethodGet, path: commandPath(name)})
}

func (s *Sandbox) await(ctx context.Context, q call) (e *Exec, err error) {
	for poll := (longPoll{hold: waitAtOnce}); ; {
		err = poll.ask(ctx, func(wait, patience time.Duration) (news bool, err error) {
			q.query, q.wait, q.timeout = waiting(wait), wait, patience
			e, err = fetchOrNil[Exec](ctx, s, q)
			return err == nil && e.Finished(), err
		})
		if err != nil || e.Finished() {
			return e, err
		}
		q = call{method: http.MethodGet, path: commandPath(e.Name)}
	}
}

// Command returns a command with the end of its output so far. It does not wait for the command's end.
func (s *Sandbox) Command(ctx context.Context, name string) (*Exec, error) {
	return fetchOrNil[Exec](ctx, s, call{method: http.MethodGet, path: commandPath(name)})
}

// Commands returns the commands that run, oldest first and without their output.
func (s *Sandbox) Commands(ctx context.Context) ([]Exec, error) {
	list, err := fetch[ExecList](ctx, s, call{method: http.MethodGet, path: "/exec"})
	return list.Commands, err
}

// Input writes data to the standard input of a command that was started with OpenStdin, and closes
// that afterwards if end is set. It blocks while the command does not read. offset is how many bytes
// earlier calls have sent, so that a repeated request writes nothing twice.
func (s *Sandbox) Input(ctx context.Context, name string, offset int64, data []byte, end bool) error {
	q := call{method: http.MethodPost, path: commandPath(name) + "/input", header: rawBody(), body: data, wait: MaxWait,
		query: url.Values{"offset": {strconv.FormatInt(offset, 10)}, "close": {strconv.FormatBool(end)}}}
	for {
		began := time.Now()
		err := s.send(ctx, q)
		// A request that was blocked for long has used up the client's patience without a fault of the service.
		if _, again := worthRepeating(err); !again || ctx.Err() != nil || time.Since(began) < s.client.timeout || !s.runs(ctx, name) {
			return err
		}
	}
}

// runs reports whether the service answers that a command runs.
func (s *Sandbox) runs(ctx context.Context, name string) bool {
	e, err := s.Command(ctx, name)
	return err == nil && !e.Finished()
}

func rawBody() http.Header { return http.Header{"Content-Type": {"application/octet-stream"}} }

// Signal sends a signal, such as "TERM", to the process group of a running command. If a connection
// breaks, the signal may arrive twice.
func (s *Sandbox) Signal(ctx context.Context, name, signal string) error {
	return s.post(ctx, commandPath(name)+"/signal", SignalRequest{Signal: signal})
}

// Resize sets the size of a running command's terminal.
func (s *Sandbox) Resize(ctx context.Context, name string, size TerminalSize) error {
	return s.post(ctx, commandPath(name)+"/resize", size)
}

func (s *Sandbox) post(ctx context.Context, path string, request any) error {
	return s.send(ctx, call{method: http.MethodPost, path: path, from: request})
}

// ErrOutputGap means that a command has overwritten some of its output before that was read.
var ErrOutputGap = errors.New("some output of the command was overwritten before it was read")

// Follow copies the output of a command from its beginning, and returns the command once it has
// ended. A writer may be nil. If a connection breaks, Follow continues where it was. If output is
// missing, it returns the command together with an error that wraps ErrOutputGap; see
// ExecRequest.AwaitReader.
func (s *Sandbox) Follow(ctx context.Context, name string, stdout, stderr io.Writer) (*Exec, error) {
	f, reader := follower{to: [2]io.Writer{stdout, stderr}}, newKey()
	f.warn = func(text string) { s.client.warnings.note(s.id, text) }
	for again := s.client.Reconnection(s.id); ; {
		began, before := time.Now(), f.next
		query := url.Values{"reader": {reader}}
		query.Set(Stdout, strconv.FormatInt(f.next[0], 10))
		query.Set(Stderr, strconv.FormatInt(f.next[1], 10))
		resp, err := s.do(ctx, call{method: http.MethodGet, path: commandPath(name) + "/output", query: query,
			header: http.Header{HeaderWarningEvents: {"true"}}})
		if err != nil {
			return nil, err
		}
		e, final, err := f.read(resp.Body)
		_ = resp.Body.Close() // it was only read
		if e != nil {
			err = cmp.Or(s.awaitFeed(ctx, name), err)
		}
		if final {
			return e, err
		}
		if err := again.Await(ctx, began, f.next != before, fmt.Errorf("follow command %s: %w", name, err)); err != nil {
			return nil, err
		}
	}
}

// follower copies the output of a command from any number of connections.
type follower struct {
	to      [2]io.Writer
	next    [2]int64 // the offsets that it expects
	missing int64
	warn    func(text string)
}

// maxExecEvent is more than the longest line of a command's output.
const maxExecEvent = 1 << 20

// read reads one connection. final is false if another connection may bring the rest.
func (f *follower) read(from io.Reader) (e *Exec, final bool, err error) {
	lines := bufio.NewScanner(from)
	lines.Buffer(nil, maxExecEvent)
	for lines.Scan() {
		var event ExecEvent
		if err := json.Unmarshal(lines.Bytes(), &event); err != nil {
			return nil, false, cmp.Or(lines.Err(), err) // the connection has ended inside a line
		}
		switch {
		case event.Error != nil:
			return nil, !event.Error.temporary(), event.Error
		case event.Exit != nil:
			f.missing += max(0, event.Exit.Stdout.Bytes-f.next[0]) + max(0, event.Exit.Stderr.Bytes-f.next[1])
			if f.missing > 0 {
				err = fmt.Errorf("%w: %d bytes are missing", ErrOutputGap, f.missing)
			}
			return event.Exit, true, err
		case event.Warning != "":
			f.warn(event.Warning)
		case event.Offset != nil:
			if err := f.copy(event); err != nil {
				return nil, true, err
			}
		}
	}
	return nil, errors.Is(lines.Err(), bufio.ErrTooLong), cmp.Or(lines.Err(), io.ErrUnexpectedEOF)
}

func (f *follower) copy(piece ExecEvent) error {
	data, err := decode(piece.Encoding, piece.Data)
	if err != nil {
		return err
	}
	i := 0
	if piece.Stream == Stderr {
		i = 1
	}
	f.missing += max(0, *piece.Offset-f.next[i])
	f.next[i] = *piece.Offset + int64(len(data))
	if f.to[i] != nil {
		_, err = f.to[i].Write(data)
	}
	return err
}
