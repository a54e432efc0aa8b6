// Package webhooks serves the routes that list and remove the deliveries that wait.
package webhooks

import (
	"context"
	"iter"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/observe/history"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task/wire"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// removedAtOnce is how many deliveries one command removes.
const removedAtOnce = 1000

// Backend is what the routes need of the sender of webhooks.
type Backend struct {
	// Tries returns the failed calls of the webhooks of these tasks and batches, as far as they are known.
	Tries func(ctx context.Context, ids []string) map[string]*ecsv1.DeliveryTries
}

// Resource serves /v2/webhooks.
type Resource struct {
	*route.Env
	Backend
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: "/v2/webhooks", Role: access.Run, Handle: h.list, Query: "limit cursor owner"},
		{Method: "DELETE", Path: "/v2/webhooks", Role: access.Run, Handle: h.remove, Query: "owner"},
	}
}

// list serves GET /v2/webhooks: the caller's waiting deliveries, oldest first. Operators can also
// list those of another key or of all keys.
func (h *Resource) list(w http.ResponseWriter, r *route.Request) error {
	limit, err := r.Limit(api.DefaultList, api.MaxList)
	if err != nil {
		return err
	}
	from, err := deliveryAt(r.Query.Get("cursor"))
	if err != nil {
		return err
	}
	whose, err := h.State.Select(r, "webhooks")
	if err != nil {
		return err
	}
	waiting, count := deliveriesOf(h.State.Snapshot(), whose, from)
	page := api.WebhookList{Deliveries: []api.WebhookDelivery{}, Waiting: count}
	var ids []string
	for d := range waiting {
		if len(ids) == limit {
			page.Next = strconv.FormatUint(d.Index, 36) + "." + d.Of
			break
		}
		ids = append(ids, d.Of)
		page.Deliveries = append(page.Deliveries, api.WebhookDelivery{Owner: d.Owner, Event: codec.RenderEvent(d), ExpiresAt: d.ExpiresAt()})
	}
	if len(ids) > 0 {
		failed := h.Tries(r.Context(), ids)
		for i, id := range ids {
			d, tries := &page.Deliveries[i], failed[id]
			d.Tries, d.LastError, d.NextTryAt = int(tries.GetCount()), tries.GetLastError(), wire.ToTime(tries.GetNext())
		}
	}
	return route.WriteJSON(w, http.StatusOK, page)
}

// deliveriesOf returns the selected deliveries from a position on, and how many are selected in all.
func deliveriesOf(sn *state.Snapshot, whose route.Selection, from state.DeliveryID) (iter.Seq[*state.Delivery], int) {
	switch {
	case whose.Owner == history.AllOwners:
		return sn.Deliveries(from), sn.DeliveryCount()
	case whose.Key == "":
		return sn.DeliveriesOf(whose.Owner, from), sn.DeliveryCountOf(whose.Owner)
	}
	ofKey := func(from state.DeliveryID) []*state.Delivery {
		ofOwner := slices.Collect(sn.DeliveriesOf(whose.Owner, from))
		return slices.DeleteFunc(ofOwner, func(d *state.Delivery) bool { return !whose.Has(d.Owner, d.SubmittedBy) })
	}
	return slices.Values(ofKey(from)), len(ofKey(state.DeliveryID{}))
}

// remove serves DELETE /v2/webhooks. It removes the deliveries that list shows on all of its pages.
func (h *Resource) remove(w http.ResponseWriter, r *route.Request) error {
	whose, err := h.State.Select(r, "webhooks")
	if err != nil {
		return route.Refusal(api.CodeForbidden, "removing the webhooks of other keys needs the role "+string(access.Operate))
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	waiting, _ := deliveriesOf(h.State.Snapshot(), whose, state.DeliveryID{})
	var ids []state.DeliveryID
	for d := range waiting {
		ids = append(ids, d.DeliveryID)
	}
	r.Details = append(r.Details, slog.String("owner", whose.Owner), slog.Int("deliveries", len(ids)))
	for some := range slices.Chunk(ids, removedAtOnce) {
		if err := h.Change(r.Context(), state.RemoveDeliveries{IDs: some}, "remove waiting webhooks"); err != nil {
			return err
		}
	}
	return route.WriteJSON(w, http.StatusOK, api.RemovedWebhooks{Removed: len(ids)})
}

// deliveryAt returns the delivery with which the page of a cursor begins.
func deliveryAt(cursor string) (state.DeliveryID, error) {
	if cursor == "" {
		return state.DeliveryID{}, nil
	}
	number, of, ok := strings.Cut(cursor, ".")
	index, err := strconv.ParseUint(number, 36, 64)
	if !ok || err != nil {
		return state.DeliveryID{}, route.BadCursor()
	}
	return state.DeliveryID{Index: index, Of: of}, nil
}
