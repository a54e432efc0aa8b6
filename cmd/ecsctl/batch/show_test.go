package batch

import (
	"encoding/json"
	"net/http"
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

func TestShowHasTheReasonForTheLastBatchToo(t *testing.T) {
	s := newService(t, 1)
	s.intercept(t, func(w http.ResponseWriter, r *http.Request) bool {
		return r.URL.Path == "/v2/batches/"+id && json.NewEncoder(w).Encode(api.Batch{ID: id, WaitingBecause: "no node has room"}) == nil
	})
	stdout, _, _ := s.run("", "show", "--last")
	mentions(t, stdout, "no node has room")
}
