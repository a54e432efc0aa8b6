package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"ecs/control/codec"
	"ecs/control/inputs"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// storeRetry is the Retry-After if the files of a batch could not be stored. Each try sends them again.
const storeRetry = 5 * time.Second

// sendFiles serves PUT /v2/batches/{id}/files: the tar that a batch waits for.
func (h *batchHandler) sendFiles(w http.ResponseWriter, r *http.Request) error {
	b, err := h.findCurrent(r)
	if err != nil {
		return err
	}
	switch {
	case b.Template.Owner != exchangeOf(r).owner:
		return refusal(api.CodeForbidden, "only its owner may send files to a batch")
	case !b.Template.Spec.AwaitFiles:
		return refusal(api.CodeBadRequest, "the batch does not wait for files: submit it with await_files in its task")
	}
	body, err := openTar(w, r)
	if err != nil {
		return err
	}
	err = h.keeper.KeepForBatch(context.WithoutCancel(r.Context()), b, http.MaxBytesReader(nil, io.NopCloser(body), task.MaxSentBytes))
	switch {
	case err == nil:
		body.discard(r) // there is a rest if another request has stored the files
		if b = h.visible(r); b == nil {
			return errNoSuchBatch
		}
		return writeJSON(w, http.StatusOK, codec.RenderBatch(b))
	case body.err != nil:
		return body.incomplete()
	case !body.begun.Load() || body.ended:
		return h.notKept(r, b, err)
	}
	h.refuseAndDrain(w, r, io.LimitReader(body, task.MaxSentBytes), h.notKept(r, b, err))
	return nil
}

// notKept returns the refusal of files that could not be stored.
func (h *batchHandler) notKept(r *http.Request, b *state.Batch, err error) error {
	switch {
	case errors.As(err, new(*http.MaxBytesError)):
		return errTarTooLarge
	case errors.Is(err, inputs.ErrEmpty):
		return refusal(api.CodeBadRequest, err.Error())
	case errors.Is(err, inputs.ErrBusy):
		return &api.Problem{Code: api.CodeBusy, Detail: err.Error() + "; try again, or use another node", RetryAfter: storeRetry}
	case errors.As(err, new(*task.Error)):
		return err
	}
	// The store's error may name its address, which only operators may know.
	h.log.WarnContext(r.Context(), "could not store the files of a batch", "batch", b.ID(), "err", err)
	return &api.Problem{Code: api.CodeNotReady, RetryAfter: storeRetry,
		Detail: "the cluster's object store does not accept the files now; send them again later, or ask an operator to run `ecsctl doctor`"}
}
