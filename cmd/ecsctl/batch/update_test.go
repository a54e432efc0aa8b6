package batch

import (
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestAScheduledRunIsPausedAndUpdatedWithoutItsSchedule(t *testing.T) {
	w := newTeam(t)
	w.ecsctl(0, "a\nb\nc", "batch run --name crawl --schedule @yearly --rate 1/h i")
	w.ecsctl(0, "", "schedules start crawl")
	says := func(status int, command string, parts ...string) {
		t.Helper()
		stdout, stderr := w.ecsctl(status, "", command)
		mentions(t, stdout+stderr, parts...)
	}
	says(0, "batch pause crawl", "is paused", "ecsctl batch resume 0")
	says(0, "batch ls", " paused ")
	says(0, "batch show crawl", "the batch is paused until")
	says(1, "schedules start crawl", "was paused")
	says(2, "batch update crawl", "nothing to change")
	says(2, "batch update --parallel 0 crawl", "from 1 to")
	says(2, "batch update --rate 0 crawl", "or none")
	says(0, "batch update --parallel 2 --rate none crawl", "is paused", "the schedule crawl is unchanged")
	says(0, "batch resume --api-key bob crawl", "runs at most 2 items at once\n")
	w.prints("a\nb\nc\n", "", "batch results crawl")
	says(1, "batch pause crawl", "starts no more items")
}

func TestTheProgressOfAPausedBatchHasNoEstimate(t *testing.T) {
	b := &api.Batch{Paused: true, Counts: api.BatchCounts{Items: 9, Succeeded: 1}}
	if got := statusLine(b, 1, 80); !strings.HasSuffix(got, ", paused") || strings.Contains(got, "left") {
		t.Errorf("got %q", got)
	}
}
