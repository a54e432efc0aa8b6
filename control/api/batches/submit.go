package batches

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"ecs/control/api/route"
	"ecs/control/batch"
	"ecs/control/codec"
	"ecs/control/inputs"
	"ecs/control/intake"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// submit serves POST /v2/batches.
func (h *Resource) submit(w http.ResponseWriter, r *route.Request) error {
	body, err := r.OpenBody()
	if err != nil {
		return err
	}
	draft := h.Batches.NewDraft(r.Caller.Owner)
	defer draft.Close()
	head, err := h.read(&batchLines{in: bufio.NewReaderSize(body, api.MaxBodyV2)}, draft)
	if err != nil {
		draft.Close()
		h.refuseAndDrain(w, r, body, err)
		return nil
	}
	canonical := slices.Concat(head.Canonical(), draft.Sum())
	head.Canonical = func() []byte { return canonical }
	head.Spec.FilesTar = nil // the draft has it
	return h.accept(w, r, intake.Submission{Request: head.Request, Items: draft, Parallel: head.Parallel, Rate: head.Rate, Halt: head.Halt})
}

// refuseAndDrain sends a refusal and then drains the request's body. The refusal comes first, so that a client that reads
// while it uploads can stop sending a large body.
func (h *Resource) refuseAndDrain(w http.ResponseWriter, r *route.Request, body io.Reader, err error) {
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex() // fails only with the writers of tests
	w.Header().Set("Connection", "close")
	h.Problems.Write(w, r, err)
	if control.Flush() == nil {
		r.Drain(body)
	}
}

// read parses a body. It returns the first line, and puts the items and the files into the draft.
func (h *Resource) read(lines *batchLines, draft *batch.Draft) (*codec.BatchHead, error) {
	line, err := lines.first(draft)
	if err != nil {
		return nil, err
	}
	head, err := codec.ParseBatchHead(line)
	if err != nil {
		return nil, lines.faulty(err, "")
	}
	if head.Spec.AwaitFiles && !h.Keeper.HasStore() {
		return nil, lines.faulty(codec.NoStoreForBatch(), "")
	}
	for {
		switch line, err = lines.next(); {
		case err != nil:
			return nil, err
		case line == nil && draft.Items() == 0:
			return nil, route.Refusal(api.CodeBadRequest, `the batch has no items: after its first line, add a line like {"args":["first"]} for each`)
		case line == nil:
			return head, draft.Complete(head.Spec.FilesTar)
		}
		item, err := head.ParseItem(line)
		if err != nil {
			return nil, lines.faulty(err, fmt.Sprintf("/items/%d", draft.Items()))
		}
		item.Original = draft.Items()
		if err := draft.Add(item); err != nil {
			return nil, err
		}
	}
}

// retry serves POST /v2/batches/{id}/retry.
func (h *Resource) retry(w http.ResponseWriter, r *route.Request) error {
	old, err := h.findCurrent(r)
	if err != nil {
		return err
	}
	if old.Template.Owner != r.Caller.Owner {
		return route.Refusal(api.CodeForbidden, "only its owner may retry a batch, because it has that owner's secrets")
	}
	req := codec.Request{API: old.Template.API, Spec: old.Template.Spec, Canonical: func() []byte { return []byte("retry " + old.ID()) }}
	return h.accept(w, r, intake.Submission{Request: req, RetryOf: old})
}

// accept submits a batch, and answers with it.
func (h *Resource) accept(w http.ResponseWriter, r *route.Request, work intake.Submission) error {
	got, err := h.Submitter.Submit(r, work)
	if refused, ok := errors.AsType[*task.Error](err); ok && refused.Code == task.CodeKeyConflict {
		return &api.Problem{Code: api.CodeKeyConflict, Detail: refused.Message, Batch: string(refused.Task)}
	}
	if err != nil {
		return err
	}
	r.Details = append(r.Details, slog.String("batch", string(got.Batch.ID())), slog.Int("items", got.Batch.Items))
	w.Header().Set("Location", "/v2/batches/"+string(got.Batch.ID()))
	return route.WriteJSON(w, http.StatusAccepted, codec.RenderBatch(got.Batch))
}

// storeRetry is the Retry-After when a batch's files could not be stored. It is long because
// each retry uploads them again.
const storeRetry = 5 * time.Second

// sendFiles serves PUT /v2/batches/{id}/files: the tar that a batch waits for.
func (h *Resource) sendFiles(w http.ResponseWriter, r *route.Request) error {
	b, err := h.findCurrent(r)
	if err != nil {
		return err
	}
	switch {
	case b.Template.Owner != r.Caller.Owner:
		return route.Refusal(api.CodeForbidden, "only its owner may send files to a batch")
	case !b.Template.Spec.AwaitFiles:
		return route.Refusal(api.CodeBadRequest, "the batch does not wait for files: submit it with await_files in its task")
	}
	body, err := r.OpenBody()
	if err != nil {
		return err
	}
	err = h.Keeper.KeepForBatch(context.WithoutCancel(r.Context()), b, body)
	switch {
	case err == nil:
		r.Drain(body) // a part is still unread if another request has stored the files first
		if b = h.visible(r); b == nil {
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
	case errors.Is(err, inputs.ErrEmpty):
		return route.Refusal(api.CodeBadRequest, err.Error())
	case errors.Is(err, inputs.ErrBusy):
		return &api.Problem{Code: api.CodeBusy, Detail: err.Error() + "; try again, or use another node", RetryAfter: storeRetry}
	case errors.As(err, new(*task.Error)):
		return err
	}
	// The store's error may name its address, which only operators may know.
	h.Log.WarnContext(r.Context(), "could not store the files of a batch", "batch", b.ID(), "err", err)
	return &api.Problem{Code: api.CodeNotReady, RetryAfter: storeRetry,
		Detail: "the cluster's object store does not accept the files now; send them again later, or ask an operator to run `ecsctl doctor`"}
}
