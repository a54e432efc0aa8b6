package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/julienschmidt/httprouter"

	"ecs/internal/task"
	"ecs/proto/api"
)

// ErrNotReady is returned by Inputs.SendFiles if the agent does not know the attempt yet, or
// not any more.
var ErrNotReady = errors.New("the attempt is not on its node now")

// ErrNoRoom is returned by Inputs.SendFiles if the disk of the attempt's node is too full now.
var ErrNoRoom = errors.New("the disk of the task's node has no room for the files now")

const (
	// roomAfter is the Retry-After if a node has no room. Other tasks have to end first, and each
	// try sends the files again.
	roomAfter = 10 * time.Second
	// readyWithin is how long a request with files waits until the task is ready for them. It
	// is shorter than common proxies allow.
	readyWithin = 50 * time.Second
	// pieceWithin is how long the next piece of the files may take.
	pieceWithin = 30 * time.Second
)

// sendFiles serves PUT /v2/tasks/{id}/files: the tar that a task waits for.
func (h *Handler) sendFiles(w http.ResponseWriter, r *http.Request, p httprouter.Params) error {
	if _, err := query(r, nil); err != nil {
		return err
	}
	t, err := h.lookupOwn(r, p)
	if err != nil {
		return err
	}
	exchangeOf(r).task = t.ID
	switch {
	case !t.Spec.AwaitFiles:
		return refusal(api.CodeBadRequest, "the task does not wait for files: submit it with await_files")
	case r.Header.Get("Content-Encoding") != "":
		return refusal(api.CodeMediaType, "send the tar without Content-Encoding")
	case r.ContentLength > task.MaxSentBytes:
		return refusal(api.CodeTooLarge, fmt.Sprintf("the files of a task may have at most %s", api.Size(task.MaxSentBytes)))
	}
	removeReadDeadline(w)
	body := &sentBody{from: r.Body, control: http.NewResponseController(w)}
	waiting, cancel := context.WithTimeout(r.Context(), readyWithin)
	defer cancel()
	ctx, stop := context.WithCancel(r.Context())
	defer stop()
	defer context.AfterFunc(waiting, func() {
		if !body.begun.Load() {
			stop()
		}
	})()
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		if t, err = h.placed(waiting, t); err != nil {
			return err
		}
		err := h.cfg.Inputs.SendFiles(ctx, t, body)
		if err == nil {
			h.json(w, r, http.StatusOK, withStoredOutput(h.render(t), t))
			return nil
		}
		var refused *task.Error
		switch {
		case errors.Is(err, ErrNoRoom):
			return &api.Problem{Code: api.CodeBusy, Detail: err.Error(), RetryAfter: roomAfter}
		case errors.As(err, &refused):
			return err
		case body.err != nil:
			return refusal(api.CodeBadRequest, "the files did not arrive as a whole: "+body.err.Error())
		case r.Context().Err() != nil:
			return r.Context().Err()
		case body.begun.Load():
			h.cfg.Log.InfoContext(r.Context(), "could not send files to a task", "task", t.ID, "err", err)
			return notReady("its node does not answer, or the attempt has ended")
		case waiting.Err() != nil:
			return notReady("it waits for its image, or its node does not answer")
		}
		timer := time.NewTimer(pause)
		if err := waitForChange(waiting, timer, nil); err != nil && r.Context().Err() != nil {
			return r.Context().Err()
		}
	}
}

func notReady(why string) error { return &api.Problem{Code: api.CodeNotReady, Detail: why} }

// placed waits until the task has a live attempt.
func (h *Handler) placed(ctx context.Context, t *task.Task) (*task.Task, error) {
	for {
		now, changed := h.cfg.Reader.Snapshot().WatchTask(t.ID)
		switch {
		case now == nil:
			return nil, errNotFound()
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
			why := h.explained(context.WithoutCancel(ctx), now).WaitingBecause
			return nil, notReady("it waits for a node: " + why)
		}
	}
}

// sentBody is a request's body of any length. Only the pauses in it are limited.
type sentBody struct {
	from    io.Reader
	control *http.ResponseController
	begun   atomic.Bool
	err     error // why it ended early
}

func (b *sentBody) Read(p []byte) (int, error) {
	b.begun.Store(true)
	_ = b.control.SetReadDeadline(time.Now().Add(pieceWithin)) // fails only with the writers of tests, which have no deadlines
	n, err := b.from.Read(p)
	if err != nil {
		_ = b.control.SetReadDeadline(time.Time{}) // net/http would take an expired one for a disconnect
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		b.err = fmt.Errorf("nothing came for %s", pieceWithin)
		return n, b.err
	case err != nil && !errors.Is(err, io.EOF):
		b.err = err
	}
	return n, err
}
