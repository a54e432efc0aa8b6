package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"ecs/control/api/stream"
	"ecs/control/codec"
	"ecs/control/inputs"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

// Inputs sends running programs their standard input and their files.
type Inputs interface {
	stream.Inputs
	fileSender
}

type fileSender interface {
	// SendFiles sends the tar that a task waits for to its live attempt. It reads the tar only
	// once the attempt is ready for it. Errors that a caller can act on are *task.Error. Other
	// errors, such as ErrNotReady, may go away.
	SendFiles(ctx context.Context, t *task.Task, tar io.Reader) error
}

// ErrNotReady is returned by Inputs.SendFiles and the streams of Tunnels if the agent does not know
// the attempt yet, or not any more.
var ErrNotReady = errors.New("the attempt is not on its node now")

// ErrDiskFull is returned by Inputs.SendFiles if the disk of the attempt's node is too full now.
var ErrDiskFull = errors.New("the disk of the task's node has no room for the files now")

const (
	// diskFullRetry is the Retry-After if a node's disk is full. Other tasks have to end first, and each
	// try sends the files again.
	diskFullRetry = 10 * time.Second
	// readyWithin is how long a request with files waits until the task is ready for them. It
	// is shorter than common proxies allow.
	readyWithin = 50 * time.Second
	// pieceWithin is how long the next piece of the files may take.
	pieceWithin = 30 * time.Second
)

// inputHandler serves the routes over which the owner of a task sends it input and files.
type inputHandler struct {
	state       *stateView
	files       fileSender
	keeper      *inputs.Keeper
	attachments *stream.Attachments
	audit       *auditor
	log         *slog.Logger
}

// attach serves GET /v2/tasks/{id}/attach, a WebSocket. See openapi.yaml.
func (h *inputHandler) attach(w http.ResponseWriter, r *http.Request) error {
	from, err := resumeOf(r)
	if err != nil {
		return err
	}
	t, err := h.state.findOwnTask(r)
	if err != nil {
		return err
	}
	x := exchangeOf(r)
	return h.attachments.Serve(w, r, x.owner, t, from, func() {
		x.task = t.ID
		h.audit.started(r, x)
	})
}

func resumeOf(r *http.Request) (stream.Resume, error) {
	q, err := query(r, []string{"stdout", "stderr", "stdin", "attempt", "writer"})
	if err != nil {
		return stream.Resume{}, err
	}
	a := stream.Resume{Writer: q.Get("writer"), All: wantsAllOutput(r)}
	if a.Writer != "" && !validCID(a.Writer) {
		return a, badParameter("writer", "must be at most "+strconv.Itoa(maxCID)+" letters, digits, '.', '_' and '-'")
	}
	if a.Writer == "" {
		a.Writer = randomHex()
	}
	attempt := int64(0)
	for name, into := range map[string]*int64{"stdout": &a.Offsets[0], "stderr": &a.Offsets[1], "stdin": &a.Stdin, "attempt": &attempt} {
		text := q.Get(name)
		if text == "" {
			continue
		}
		n, err := strconv.ParseInt(text, 10, 62)
		if err != nil || n < 0 || name == "attempt" && n > 1<<30 {
			return a, badParameter(name, "must be a whole number and not negative")
		}
		*into = n
	}
	a.Attempt = int(attempt)
	return a, nil
}

// sendFiles serves PUT /v2/tasks/{id}/files: the tar that a task waits for.
func (h *inputHandler) sendFiles(w http.ResponseWriter, r *http.Request) error {
	t, err := h.state.findOwnTask(r)
	if err != nil {
		return err
	}
	exchangeOf(r).task = t.ID
	if !t.Spec.AwaitFiles {
		return refusal(api.CodeBadRequest, "the task does not wait for files: submit it with await_files")
	}
	body, err := openTar(w, r)
	if err != nil {
		return err
	}
	if h.keeper.HasStore() && t.StoredFiles == nil && t.Batch == "" {
		err = h.forwardAndKeep(r, t, body)
	} else {
		err = h.forward(r, t, body, body)
	}
	if refused, ok := errors.AsType[*task.Error](err); ok && refused.Code == task.CodeStale && h.supplied(r, t.ID) {
		body.discard(r)
	} else if err != nil {
		return err
	}
	if now := h.state.Snapshot().Task(t.ID); now != nil {
		t = now
	}
	return writeJSON(w, http.StatusOK, codec.RenderWithOutput(t, h.state.Snapshot()))
}

// supplied reports whether the object store has the files of a task. The leader then sends them, and it
// is no error if it has displaced the caller at the agent, or was quicker.
func (h *inputHandler) supplied(r *http.Request, id task.ID) bool {
	if !h.keeper.HasStore() {
		return false
	}
	_ = h.state.Sync(r.Context()) // without a leader, this node's state is the best answer
	t := h.state.Snapshot().Task(id)
	return t != nil && t.StoredFiles != nil
}

// forwardAndKeep is forward, and also writes the tar to the object store. That may fail without an error.
func (h *inputHandler) forwardAndKeep(r *http.Request, t *task.Task, body *sentBody) error {
	upload := h.keeper.Begin(context.WithoutCancel(r.Context()), t)
	defer upload.Close()
	if err := h.forward(r, t, body, io.TeeReader(body, upload)); err != nil {
		return err
	}
	if err := upload.Commit(); err != nil && !errors.Is(err, state.ErrFilesNotAwaited) && !errors.Is(err, inputs.ErrNoStore) {
		h.log.WarnContext(r.Context(), "could not keep the files of a task in the object store", "task", t.ID, "err", err)
	}
	return nil
}

// forward sends the task's attempt a tar, which reads from body.
func (h *inputHandler) forward(r *http.Request, t *task.Task, body *sentBody, tar io.Reader) (err error) {
	waiting, cancel := context.WithTimeout(r.Context(), readyWithin)
	defer cancel()
	ctx, stop := context.WithCancel(r.Context())
	defer stop()
	defer context.AfterFunc(waiting, func() {
		if !body.begun.Load() {
			stop()
		}
	})()
	backoff := wait.Backoff{First: 50 * time.Millisecond, Longest: 2 * time.Second}
	for {
		if t, err = h.placed(waiting, t); err != nil {
			return err
		}
		err := h.files.SendFiles(ctx, t, tar)
		var refused *task.Error
		switch {
		case err == nil:
			return nil
		case errors.Is(err, ErrDiskFull):
			return &api.Problem{Code: api.CodeBusy, Detail: err.Error(), RetryAfter: diskFullRetry}
		case errors.As(err, &refused):
			return err
		case body.err != nil:
			return body.incomplete()
		case r.Context().Err() != nil:
			return r.Context().Err()
		case body.begun.Load():
			h.log.InfoContext(r.Context(), "could not send files to a task", "task", t.ID, "err", err)
			return notReady("its node does not answer, or the attempt has ended")
		case waiting.Err() != nil:
			return notReady("it waits for its image, or its node does not answer")
		}
		if backoff.Wait(waiting) != nil && r.Context().Err() != nil {
			return r.Context().Err()
		}
	}
}

func notReady(why string) error { return &api.Problem{Code: api.CodeNotReady, Detail: why} }

// placed waits until the task has a live attempt.
func (h *inputHandler) placed(ctx context.Context, t *task.Task) (*task.Task, error) {
	for {
		now, changed := h.state.Snapshot().WatchTask(t.ID)
		switch {
		case now == nil:
			return nil, codec.NoSuchTask()
		case now.State == task.Finished:
			return nil, refusal(api.CodeStale, "the task has finished")
		case now.Live() != nil:
			return now, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			if ctx.Err() == context.Canceled {
				return nil, ctx.Err()
			}
			why, _ := h.state.WhyPending(context.WithoutCancel(ctx), now)
			return nil, notReady("it waits for a node: " + why)
		}
	}
}

// sentBody is a request's body of any length. Only the pauses in it are limited.
type sentBody struct {
	from    io.Reader
	control *http.ResponseController
	begun   atomic.Bool
	ended   bool  // it was read completely
	err     error // why it ended early
}

var errTarTooLarge = refusal(api.CodeTooLarge, fmt.Sprintf("the files of a task may have at most %s", api.Size(task.MaxSentBytes)))

// openTar returns the body of a request that sends files.
func openTar(w http.ResponseWriter, r *http.Request) (*sentBody, error) {
	switch {
	case r.Header.Get("Content-Encoding") != "":
		return nil, refusal(api.CodeMediaType, "send the tar without Content-Encoding")
	case r.ContentLength > task.MaxSentBytes:
		return nil, errTarTooLarge
	}
	removeReadDeadline(w)
	return &sentBody{from: r.Body, control: http.NewResponseController(w)}, nil
}

func (b *sentBody) incomplete() error {
	return refusal(api.CodeBadRequest, "the files did not arrive as a whole: "+b.err.Error())
}

// discard reads the rest of a body that is not needed, because many clients would otherwise see a
// broken connection instead of the answer. A client that has asked whether to send it need not do so.
func (b *sentBody) discard(r *http.Request) {
	if !b.ended && (b.begun.Load() || r.Header.Get("Expect") == "") {
		_, _ = io.CopyN(io.Discard, b, task.MaxSentBytes) // the answer is right in any case
	}
}

func (b *sentBody) Read(p []byte) (int, error) {
	b.begun.Store(true)
	_ = b.control.SetReadDeadline(time.Now().Add(pieceWithin)) // fails only with the writers of tests, which have no deadlines
	n, err := b.from.Read(p)
	_ = b.control.SetReadDeadline(time.Time{}) // net/http would end the request at it, even while nobody reads
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		b.err = fmt.Errorf("nothing came for %s", pieceWithin)
		return n, b.err
	case errors.Is(err, io.EOF):
		b.ended = true
	case err != nil:
		b.err = err
	}
	return n, err
}
