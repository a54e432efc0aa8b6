package simulation_test

import (
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/simulation"
)

func (b batchRun) until(what string, ok func(*api.Batch) bool) {
	b.T.Helper()
	b.Until(time.Minute, what, func() bool {
		got, err := b.client.Batch(b.T.Context(), b.id, 0)
		return err == nil && ok(got)
	})
}

// The batches fill the cluster, and then the quota.
func TestABatchSaysWhyItsItemsWait(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1, KeyQuota: 20}, func(c *simulation.Cluster) {
		long := simulation.Script("sleep", "50s")
		for _, want := range []struct {
			request api.BatchRequest
			reason  string
			stuck   bool
		}{
			{api.BatchRequest{Task: simulation.Script("exit", "0"), Rate: 0.01}, "at most 0.01 per second", false},
			{api.BatchRequest{Task: long, Parallel: 2}, "as parallel allows, which is 2", false},
			{api.BatchRequest{Task: long}, "CPU", false},
			{api.BatchRequest{Task: long}, "half of its quota", true},
		} {
			startBatch(c, want.request, make([]api.BatchItem, 50)).until("it says "+want.reason, func(b *api.Batch) bool {
				return strings.Contains(b.WaitingBecause+b.LimitedBecause, want.reason) && (b.WaitingBecause != "") == want.stuck
			})
		}
	})
}

func TestABatchSaysHowFarItsWebhookIs(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		b := startBatch(c, api.BatchRequest{Task: simulation.Script("sleep", "2s"), Webhook: aWebhook}, make([]api.BatchItem, 1))
		b.until("it is not due", func(b *api.Batch) bool { return b.Webhook.State == api.WebhookNotDue })
		b.until("a call has failed", func(b *api.Batch) bool { return b.Webhook.State == api.WebhookCalling && b.Webhook.LastError != "" })
		if _, err := b.client.RemoveWebhooks(c.T.Context(), ""); err != nil {
			c.T.Fatal(err)
		}
		b.until("no call follows", func(b *api.Batch) bool { return b.Webhook.State == api.WebhookDone })
	})
}
