package batch

import (
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
)

func TestShowSaysWhatHoldsABatchBack(t *testing.T) {
	for want, b := range map[string]api.Batch{
		"no node has room":       {LimitedBecause: "no node has room"},
		"at most 0.5 per second": {Rate: 0.5},
		"when 2.5% of the items have failed; running items are cancelled": {Halt: &api.BatchHalt{Percent: 2.5, Now: true}},
		"halted":                  {State: api.BatchFinished, Halted: true},
		"ecsctl batch retry b1":   {ID: "b1", ResultsGone: 3},
		"stored for 2 of 5 items": {ItemFiles: true, ItemFilesStored: 2, Counts: api.BatchCounts{Items: 5}},
		"call 3 failed: refused":  {Webhook: &api.BatchWebhook{State: api.WebhookCalling, Tries: 3, LastError: "refused"}},
	} {
		var out strings.Builder
		if err := showBatch(&out, &b, time.Now()); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("got %v and\n%s\nwant %q", err, &out, want)
		}
	}
}
