// Package batches serves the routes that submit, show, list, update, cancel, retry and delete batches, and those for
// their files and results. It also serves schedules.
package batches

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"ecs/control/api/route"
	"ecs/control/api/stream"
	"ecs/control/batch"
	"ecs/control/batch/schedule"
	"ecs/control/codec"
	"ecs/control/state"
	"ecs/control/store/inputs"
	"ecs/control/view"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// Resource serves /v2/batches.
type Resource struct {
	*route.Env
	Batches   *batch.Service
	Schedules *schedule.Service
	Keeper    *inputs.Keeper
	Output    *stream.Reader
	// Tries returns the failed calls of the webhooks of these batches, as far as they are known.
	Tries func(ctx context.Context, ids []string) map[string]*ecsv1.DeliveryTries
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "POST", Path: "/v2/batches", Role: access.Run, Handle: h.submit, Body: batchBody},
		{Method: "GET", Path: "/v2/batches", Role: access.Read, Handle: h.list, Query: "limit cursor owner name"},
		{Method: "GET", Path: "/v2/batches/:id", Role: access.Read, Handle: h.get, Query: "wait"},
		{Method: "DELETE", Path: "/v2/batches/:id", Role: access.Run, Handle: h.remove},
		{Method: "GET", Path: "/v2/batches/:id/results", Role: access.Read, Handle: h.results,
			Query: "after limit unsuccessful failed retries min_index max_index wait max_inline"},
		{Method: "PUT", Path: "/v2/batches/:id/files", Role: access.Run, Handle: h.sendFiles, Body: route.Tar},
		{Method: "PUT", Path: "/v2/batches/:id/item-files", Role: access.Run, Handle: h.sendItemFiles, Body: itemTars, Query: "first"},
		{Method: "POST", Path: "/v2/batches/:id/cancel", Role: access.Run, Handle: h.cancel},
		{Method: "POST", Path: "/v2/batches/:id/update", Role: access.Run, Handle: h.update,
			Body: route.UpTo(api.MaxBodyV2)},
		{Method: "POST", Path: "/v2/batches/:id/retry", Role: access.Run, Handle: h.retry, Body: retryBody},
	}
}

var errNoSuchBatch = route.Refusal(api.CodeNotFound, "there is no such batch")

// visible returns the batch of the request if this node knows it and the caller may see it, or nil.
func (h *Resource) visible(r *route.Request) *state.Batch {
	b := h.State.Snapshot().Batch(task.ID(r.PathValue("id")))
	if b != nil && r.MaySee(b.Template) {
		h.Audit.Read(r, b.Template.Owner, "batch", string(b.ID()))
		return b
	}
	return nil
}

// findCurrent finds a batch that the caller may see. It synchronizes with the leader, so that the result is not stale. It
// skips that step for a finished batch, whose results never change.
func (h *Resource) findCurrent(r *route.Request) (*state.Batch, error) {
	if b := h.visible(r); b != nil && b.Finished() {
		return b, nil
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return nil, err
	}
	if b := h.visible(r); b != nil {
		return b, nil
	}
	return nil, h.notFound(r)
}

// await waits until wanted is true for the batch, until limit has elapsed, or until this node shuts down. It
// returns the batch's current state.
func (h *Resource) await(ctx context.Context, id task.ID, limit time.Duration, wanted func(*state.Batch) bool) (b *state.Batch, err error) {
	err = h.State.Await(ctx, view.Wait{Until: time.Now().Add(limit)}, func() (changed <-chan struct{}, over bool) {
		b, changed = h.State.Snapshot().WatchBatch(id)
		return changed, b == nil || wanted(b)
	})
	switch {
	case b == nil:
		return nil, errNoSuchBatch // it was deleted in the meantime
	case view.GaveUp(err):
		return b, nil
	}
	return b, err
}

// get serves GET /v2/batches/{id}.
func (h *Resource) get(w http.ResponseWriter, r *route.Request) error {
	wait, err := r.Wait()
	if err != nil {
		return err
	}
	find, byName := h.findCurrent, api.CheckName(r.PathValue("id")) == nil
	if byName {
		find = h.findNewestRun
	}
	b, err := find(r)
	if err == nil && wait > 0 {
		r.RemoveDeadline()
		b, err = h.await(r.Context(), b.ID(), wait, (*state.Batch).Finished)
	}
	if err != nil {
		return err
	}
	v := codec.RenderBatch(b)
	h.explain(r.Context(), b, &v)
	v.Webhook = h.webhookOf(r.Context(), b)
	v.ItemPattern = h.Batches.PatternOf(b)
	if byName {
		v.OutdatedBecause = h.Schedules.WhyOutdated(h.State.Snapshot(), r.Caller.Owner, b.Name, b)
		v.AmbiguousBecause = whyAmbiguous(h.State.Snapshot(), b, r.Caller.Key, h.Now())
		v.OwnUnfinished = ownUnfinished(h.State.Snapshot(), b, r.Caller.Key)
	}
	for _, retry := range batch.RetriesOf(h.State.Snapshot(), b) {
		v.Retries = append(v.Retries, string(retry.ID()))
	}
	return route.WriteJSON(w, http.StatusOK, v)
}

// list serves GET /v2/batches: the caller's own batches, newest first. Operators can also list
// those of another key or of all keys.
func (h *Resource) list(w http.ResponseWriter, r *route.Request) error {
	limit, err := r.Limit(api.DefaultList, api.MaxList)
	if err != nil {
		return err
	}
	whose, err := h.State.Select(r, "batches")
	if err != nil {
		return err
	}
	before, name := task.ID(r.Query.Get("cursor")), r.Query.Get("name")
	if before != "" && len(before) != state.BatchIDLength {
		return route.BadCursor()
	}
	// The first page must not be stale: clients assume that its first batch is the newest, and may cancel it.
	if before == "" {
		if err := h.State.Sync(r.Context()); err != nil {
			return err
		}
	}
	page, size := api.BatchList{Batches: []api.Batch{}}, int64(0)
	for _, b := range slices.Backward(slices.Collect(h.State.Snapshot().Batches())) {
		if !whose.Has(b.Template.Owner, b.Template.SubmittedBy) || before != "" && b.ID() >= before || name != "" && b.Name != name || b.Timing != nil {
			continue
		}
		if n := len(page.Batches); n == limit || size > route.MaxPageBytes {
			page.Next = page.Batches[n-1].ID
			break
		}
		page.Batches, size = append(page.Batches, codec.RenderListedBatch(b)), size+state.Size(b.Template)+b.Pattern.Bytes()
	}
	return route.WriteJSON(w, http.StatusOK, page)
}

// cancel serves POST /v2/batches/{id}/cancel.
func (h *Resource) cancel(w http.ResponseWriter, r *route.Request) error {
	b, err := h.findCurrent(r)
	if err != nil {
		return err
	}
	if err := h.Batches.Cancel(r.Context(), b.ID(), "its batch was "+r.CancelReason(b.Template)); err != nil {
		return err
	}
	if b = h.visible(r); b == nil {
		return errNoSuchBatch
	}
	return route.WriteJSON(w, http.StatusOK, codec.RenderBatch(b))
}

// remove serves DELETE /v2/batches/{id}.
func (h *Resource) remove(w http.ResponseWriter, r *route.Request) error {
	if err := h.State.Sync(r.Context()); err != nil { // a retry may just have begun
		return err
	}
	b := h.visible(r)
	switch {
	case b == nil:
		return h.notFound(r)
	case !b.Finished():
		return route.Refusal(api.CodeNotFinished, "only a finished batch can be deleted: wait for it, or cancel it first")
	}
	if sn := h.State.Snapshot(); sn.Batch(b.RetryOf) != nil {
		if later := batch.RetriesOf(sn, b); len(later) > 0 {
			return route.Refusal(api.CodeStale, fmt.Sprintf("the results of batch %s include those of its retry %s only through this batch: delete one of those two first", b.RetryOf, later[0].ID()))
		}
	}
	r.Details = append(r.Details, slog.String("batch", string(b.ID())))
	r.RemoveDeadline()
	if err := h.Batches.Delete(r.Context(), b); errors.Is(err, batch.ErrFilesNeeded) {
		return route.Refusal(api.CodeNotFinished, err.Error())
	} else if err != nil {
		return err
	}
	route.NoteHeldResults(w, h.State.Snapshot(), b.ID())
	w.WriteHeader(http.StatusNoContent)
	return nil
}
