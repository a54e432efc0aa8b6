package api

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"ecs/control/batch"
	"ecs/control/codec"
	"ecs/control/inputs"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// batchHandler submits, shows, lists, cancels and retries batches, and serves their files and results.
type batchHandler struct {
	batches     *batch.Service
	keeper      *inputs.Keeper
	state       *stateView
	submitter   *submitter
	answers     *taskWriter
	problems    *problemWriter
	allowedCaps []string // the capabilities that tasks may request
	log         *slog.Logger
}

var errNoSuchBatch = refusal(api.CodeNotFound, "there is no such batch")

// visible returns the batch of the request if this node knows it and the caller may see it, or nil.
func (h *batchHandler) visible(r *http.Request) *state.Batch {
	b := h.state.Snapshot().Batch(task.ID(r.PathValue("id")))
	if b != nil && (b.Template.Owner == exchangeOf(r).owner || isOperator(r)) {
		return b
	}
	return nil
}

// findCurrent finds a batch that the caller may see, as it was at some time after the request came.
// Finished batches never change, so they need no synchronization.
func (h *batchHandler) findCurrent(r *http.Request) (*state.Batch, error) {
	if b := h.visible(r); b != nil && b.Finished() {
		return b, nil
	}
	if err := h.state.sync(r.Context()); err != nil {
		return nil, err
	}
	if b := h.visible(r); b != nil {
		return b, nil
	}
	return nil, errNoSuchBatch
}

// await waits until a batch is as the caller wants it, until limit has elapsed, or until this node
// shuts down, and returns its current state.
func (h *batchHandler) await(ctx context.Context, id task.ID, limit time.Duration, wanted func(*state.Batch) bool) (*state.Batch, error) {
	over := time.NewTimer(limit)
	defer over.Stop()
	for last := false; ; {
		b, changed := h.state.Snapshot().WatchBatch(id)
		if b == nil {
			return nil, errNoSuchBatch // it was deleted in the meantime
		}
		if last || wanted(b) {
			return b, nil
		}
		select {
		case <-changed:
		case <-over.C:
			last = true
		case <-h.answers.stopping:
			last = true
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// get serves GET /v2/batches/{id}.
func (h *batchHandler) get(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r, []string{"wait"})
	if err != nil {
		return err
	}
	wait, err := waitOf(q)
	if err != nil {
		return err
	}
	b, err := h.findCurrent(r)
	if err == nil && wait > 0 {
		removeReadDeadline(w)
		b, err = h.await(r.Context(), b.ID(), wait, (*state.Batch).Finished)
	}
	if err != nil {
		return err
	}
	v := codec.RenderBatch(b)
	if b.Running == 0 {
		for t := range h.state.Snapshot().OpenItems(b) {
			v.WaitingBecause, _ = h.state.WhyPending(r.Context(), t)
			break
		}
	}
	return writeJSON(w, http.StatusOK, v)
}

// list serves GET /v2/batches: the caller's own batches, newest first. Operators can also list
// those of another key or of all keys.
func (h *batchHandler) list(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r, []string{"limit", "cursor", "owner"})
	if err != nil {
		return err
	}
	limit, err := limitOf(q, api.DefaultList, api.MaxList)
	if err != nil {
		return err
	}
	whose, err := selectionOf(r, h.state.Snapshot(), q.Get("owner"), "batches")
	if err != nil {
		return err
	}
	before := task.ID(q.Get("cursor"))
	if before != "" && len(before) != state.BatchIDLength {
		return badParameter("cursor", "is not a valid cursor; use next_cursor from the previous page")
	}
	if before == "" { // clients take the first batch for the newest, and may cancel it
		if err := h.state.sync(r.Context()); err != nil {
			return err
		}
	}
	page, size := api.BatchList{Batches: []api.Batch{}}, int64(0)
	for _, b := range slices.Backward(slices.Collect(h.state.Snapshot().Batches())) {
		if !whose.has(b.Template.Owner, b.Template.SubmittedBy) || before != "" && b.ID() >= before {
			continue
		}
		if n := len(page.Batches); n == limit || size > maxPageBytes {
			page.Next = page.Batches[n-1].ID
			break
		}
		page.Batches, size = append(page.Batches, codec.RenderBatch(b)), size+state.Size(b.Template)
	}
	return writeJSON(w, http.StatusOK, page)
}

// cancel serves POST /v2/batches/{id}/cancel.
func (h *batchHandler) cancel(w http.ResponseWriter, r *http.Request) error {
	b, err := h.findCurrent(r)
	if err != nil {
		return err
	}
	if err := h.batches.Cancel(r.Context(), b.ID(), "its batch was "+cancelledBy(r, b.Template)); err != nil {
		return err
	}
	if b = h.visible(r); b == nil {
		return errNoSuchBatch
	}
	return writeJSON(w, http.StatusOK, codec.RenderBatch(b))
}
