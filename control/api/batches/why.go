package batches

import (
	"context"
	"time"

	"ecs/control/batch"
	"ecs/control/place/failedstart"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/proto/api"
)

// explain adds to the description of a batch why its items wait. Clients print WaitingBecause unasked, so a batch that
// makes progress gets LimitedBecause instead.
func (h *Resource) explain(ctx context.Context, b *state.Batch, v *api.Batch) {
	if held := h.Batches.WhyHeld(b); held != "" && !v.Paused {
		v.WaitingBecause = held
	}
	sn := h.State.Snapshot()
	stalled := onlyProbes(sn, b)
	if v.WaitingBecause != "" || v.Counts.Waiting == 0 && !stalled {
		return
	}
	because, chosen := batch.WhyNotFed(sn, b)
	if b.Queued > 0 || b.Running == 0 || because == "" {
		for t := range sn.OpenItems(b) {
			probes := b.Queued == 0 && failedstart.SourceFailedLast(t)
			if probes || t.State == task.Pending && (!t.Deferred() || b.Queued == 0) {
				because, _ = h.State.WhyPending(ctx, t)
				// With a rate, it is usual that nothing runs in the moment before the next item is placed.
				chosen = b.Rate > 0 && !b.Paused && (t.Held() || time.Since(state.QueuedSince(t)) < time.Second)
				break
			}
		}
	}
	if b.Running > 0 && !stalled || chosen {
		v.LimitedBecause = because
	} else {
		v.WaitingBecause = because
	}
}

// onlyProbes reports whether no item of a batch is running and the source of the batch's image has failed. Items that
// are assigned to nodes then only test whether the source works again, so the batch makes no progress.
func onlyProbes(sn *state.Snapshot, b *state.Batch) bool {
	sourceFailed := false
	for t := range sn.OpenItems(b) {
		if t.State == task.Running {
			return false
		}
		sourceFailed = sourceFailed || failedstart.SourceFailedLast(t)
	}
	return sourceFailed
}

// webhookOf returns the state of a batch's webhook, or nil if it has none.
func (h *Resource) webhookOf(ctx context.Context, b *state.Batch) *api.BatchWebhook {
	switch {
	case len(b.Template.Webhook) == 0:
		return nil
	case !b.Finished():
		return &api.BatchWebhook{State: api.WebhookNotDue}
	}
	for d := range h.State.Snapshot().DeliveriesOf(b.Template.Owner, state.DeliveryID{Index: state.AcceptedAt(b.Template)}) {
		if d.Of == string(b.ID()) {
			tries := h.Tries(ctx, []string{d.Of})[d.Of]
			return &api.BatchWebhook{State: api.WebhookCalling, Tries: int(tries.GetCount()), LastError: tries.GetLastError(), NextTryAt: wire.ToTime(tries.GetNext())}
		}
	}
	return &api.BatchWebhook{State: api.WebhookDone}
}
