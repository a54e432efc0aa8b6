package api

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"ecs/control/api/codec"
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
	Guard target.Guard
	// Tries returns the failed calls of the webhooks of these tasks and batches, as far as they are known.
	Tries func(ctx context.Context, ids []string) map[string]*ecsv1.DeliveryTries
}

// sealWebhook returns the webhook of a request as the replicated state keeps it, or nil if there is none.
func (s *submitter) sealWebhook(to *target.Target, owner string) ([]byte, error) {
	if to == nil {
		return nil, nil
	}
	if err := s.guard.CheckURL(to.URL); err != nil {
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
	owner, err := listedOwner(r, q.Get("owner"), "webhooks")
	if err != nil {
		return err
	}
	sn := h.state.Snapshot()
	waiting, count := sn.DeliveriesOf(owner, from), sn.DeliveryCountOf(owner)
	if owner == allOwners {
		waiting, count = sn.Deliveries(from), sn.DeliveryCount()
	}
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

// remove serves DELETE /v2/webhooks. It removes the deliveries that list shows on all of its pages.
func (h *webhookHandler) remove(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r, []string{"owner"})
	if err != nil {
		return err
	}
	x := exchangeOf(r)
	owner := cmp.Or(q.Get("owner"), x.owner)
	if owner != x.owner && !isOperator(r) {
		return refusal(api.CodeForbidden, "removing the webhooks of other keys needs the role "+string(access.Operate))
	}
	if err := h.state.sync(r.Context()); err != nil {
		return err
	}
	sn := h.state.Snapshot()
	waiting := sn.DeliveriesOf(owner, state.DeliveryID{})
	if owner == allOwners {
		waiting = sn.Deliveries(state.DeliveryID{})
	}
	var ids []state.DeliveryID
	for d := range waiting {
		ids = append(ids, d.DeliveryID)
	}
	x.auditAttrs = append(x.auditAttrs, slog.String("owner", owner), slog.Int("deliveries", len(ids)))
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
