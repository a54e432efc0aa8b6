package batches

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/task"
	"ecs/proto/api"
)

// storeRetry is the Retry-After when a batch's files could not be stored. It is long because
// each retry uploads them again.
const storeRetry = 5 * time.Second

// itemTars is the limit for one request with the files of items.
var itemTars = route.BodyLimit{Bytes: task.MaxSentBytes, Name: "the files of one request", Streamed: true}

// sendFiles serves PUT /v2/batches/{id}/files: the tar that a batch waits for.
func (h *Resource) sendFiles(w http.ResponseWriter, r *route.Request) error {
	return h.receive(w, r, func(ctx context.Context, b *state.Batch, body io.Reader) error {
		if !b.Template.Spec.AwaitFiles {
			return route.Refusal(api.CodeBadRequest, "the batch does not wait for files: submit it with await_files in its task")
		}
		return h.Keeper.KeepForBatch(ctx, b, body)
	})
}

// sendItemFiles serves PUT /v2/batches/{id}/item-files: one tar for each of some consecutive items.
func (h *Resource) sendItemFiles(w http.ResponseWriter, r *route.Request) error {
	return h.receive(w, r, func(ctx context.Context, b *state.Batch, body io.Reader) error {
		first, err := r.Offset("first", -1)
		switch {
		case err != nil:
			return err
		case first < 0:
			return route.BadParameter("first", "is missing; it is the index of the item that gets the first tar, from 0")
		case !b.HoldsItemFiles():
			return route.Refusal(api.CodeBadRequest, "the batch does not wait for files for each item: submit a new one with item_files in its first line")
		}
		return h.Keeper.KeepForItems(ctx, b, int(first), formParts(r.Header.Get("Content-Type"), body))
	})
}

// receive serves an upload of files. It checks that the caller owns the batch, passes the request's body to the function
// keep, which stores it, and then answers with the batch.
func (h *Resource) receive(w http.ResponseWriter, r *route.Request, keep func(context.Context, *state.Batch, io.Reader) error) error {
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	// The last upload for a schedule takes its input out of the batches, and may be repeated if the response is lost.
	b := h.State.Snapshot().BatchOrInput(task.ID(r.PathValue("id")))
	if b == nil || !r.MaySee(b.Template) {
		return h.notFound(r)
	}
	if b.Template.Owner != r.Caller.Owner {
		return route.Refusal(api.CodeForbidden, "only its owner may send files to a batch")
	}
	body, err := r.OpenBody()
	if err != nil {
		return err
	}
	err = keep(context.WithoutCancel(r.Context()), b, body)
	switch {
	case err == nil:
		r.Drain(body) // a part is still unread if another request has stored the files first
		if b = h.State.Snapshot().BatchOrInput(b.ID()); b == nil {
			return errNoSuchBatch
		}
		return route.WriteJSON(w, http.StatusOK, codec.RenderBatch(b))
	case !body.Begun() || body.Ended():
		return h.notKept(r, b, err)
	}
	h.refuseAndDrain(w, r, body, h.notKept(r, b, err))
	return nil
}

// notKept returns the refusal of files that could not be stored.
func (h *Resource) notKept(r *route.Request, b *state.Batch, err error) error {
	switch {
	case errors.Is(err, objects.ErrEmpty):
		return route.Refusal(api.CodeBadRequest, err.Error())
	case errors.Is(err, objects.ErrBusy):
		return &api.Problem{Code: api.CodeBusy, Detail: err.Error() + "; try again, or use another node", RetryAfter: storeRetry}
	case errors.As(err, new(*task.Error)), errors.As(err, new(*api.Problem)):
		return err
	}
	// The store's error may name its address, which only operators may know.
	h.Log.WarnContext(r.Context(), "could not store the files of a batch", "batch", b.ID(), "err", err)
	return &api.Problem{Code: api.CodeNotReady, RetryAfter: storeRetry,
		Detail: "the cluster's object store does not accept the files now; send them again later, or ask an operator to run `ecsctl doctor`"}
}
