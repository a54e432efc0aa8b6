package api

import (
	"context"
	"iter"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/control/webhook/target"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// removedAtOnce is how many deliveries one command removes.
const removedAtOnce = 1000

// Webhooks is what the API needs for webhooks.
type Webhooks struct {
	// Tries returns the failed calls of the webhooks of these tasks and batches, as far as they are known.
	Tries func(ctx context.Context, ids []string) map[string]*ecsv1.DeliveryTries
}

// sealWebhook returns the webhook of a request as the replicated state keeps it, or nil if there is none.
func (s *submitter) sealWebhook(to *target.Target, owner string) ([]byte, error) {
	if to == nil {
		return nil, nil
	}
	if err := s.policy().WebhookGuard.CheckURL(to.URL); err != nil {
		return nil, &task.Error{Code: task.CodeInvalidTask, Message: "the webhook can't be called", Faults: []task.Fault{{Pointer: "/webhook/url", Detail: err.Error()}}}
	}
	return to.Seal(s.sealer.Seal, owner)
}

// webhookHandler lists and removes the deliveries that wait.
type webhookHandler struct {
	webhooks Webhooks
	change   Change
	state    *stateView
}

// list serves GET /v2/webhooks: the caller's waiting deliveries, oldest first. Operators can also
// list those of another key or of all keys.
func (h *webhookHandler) list(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r, []string{"limit", "cursor", "owner"})
	if err != nil {
		return err
	}
	limit, err := limitOf(q, api.DefaultList, api.MaxList)
	if err != nil {
		return err
	}
	from, err := deliveryAt(q.Get("cursor"))
	if err != nil {
		return err
	}
	whose, err := selectionOf(r, h.state.Snapshot(), q.Get("owner"), "webhooks")
	if err != nil {
		return err
	}
	waiting, count := deliveriesOf(h.state.Snapshot(), whose, from)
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
		failed := h.webhooks.Tries(r.Context(), ids)
		for i, id := range ids {
			d, tries := &page.Deliveries[i], failed[id]
			d.Tries, d.LastError, d.NextTryAt = int(tries.GetCount()), tries.GetLastError(), wire.ToTime(tries.GetNext())
		}
	}
	return writeJSON(w, http.StatusOK, page)
}

// deliveriesOf returns the selected deliveries from a position on, and how many are selected in all.
func deliveriesOf(sn *state.Snapshot, whose selection, from state.DeliveryID) (iter.Seq[*state.Delivery], int) {
	switch {
	case whose.owner == allOwners:
		return sn.Deliveries(from), sn.DeliveryCount()
	case whose.key == "":
		return sn.DeliveriesOf(whose.owner, from), sn.DeliveryCountOf(whose.owner)
	}
	ofKey := func(from state.DeliveryID) []*state.Delivery {
		return slices.DeleteFunc(slices.Collect(sn.DeliveriesOf(whose.owner, from)), func(d *state.Delivery) bool { return d.SubmittedBy != whose.key })
	}
	return slices.Values(ofKey(from)), len(ofKey(state.DeliveryID{}))
}

// remove serves DELETE /v2/webhooks. It removes the deliveries that list shows on all of its pages.
func (h *webhookHandler) remove(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r, []string{"owner"})
	if err != nil {
		return err
	}
	x := exchangeOf(r)
	whose, err := selectionOf(r, h.state.Snapshot(), q.Get("owner"), "webhooks")
	if err != nil {
		return refusal(api.CodeForbidden, "removing the webhooks of other keys needs the role "+string(access.Operate))
	}
	if err := h.state.sync(r.Context()); err != nil {
		return err
	}
	waiting, _ := deliveriesOf(h.state.Snapshot(), whose, state.DeliveryID{})
	var ids []state.DeliveryID
	for d := range waiting {
		ids = append(ids, d.DeliveryID)
	}
	x.auditAttrs = append(x.auditAttrs, slog.String("owner", whose.owner), slog.Int("deliveries", len(ids)))
	for some := range slices.Chunk(ids, removedAtOnce) {
		if err := h.change(r.Context(), state.RemoveDeliveries{IDs: some}, "remove waiting webhooks"); err != nil {
			return err
		}
	}
	return writeJSON(w, http.StatusOK, api.RemovedWebhooks{Removed: len(ids)})
}

// deliveryAt returns the delivery with which the page of a cursor begins.
func deliveryAt(cursor string) (state.DeliveryID, error) {
	if cursor == "" {
		return state.DeliveryID{}, nil
	}
	number, of, ok := strings.Cut(cursor, ".")
	index, err := strconv.ParseUint(number, 36, 64)
	if !ok || err != nil {
		return state.DeliveryID{}, badParameter("cursor", "is not a valid cursor; use next_cursor from the previous page")
	}
	return state.DeliveryID{Index: index, Of: of}, nil
}
