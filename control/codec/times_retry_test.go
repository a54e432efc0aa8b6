package codec

import (
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
)

func TestTheBackoffAndEarlierAttemptsAreNotTransfer(t *testing.T) {
	at := func(seconds int) time.Time { return time.Unix(1e9+int64(seconds), 0) }
	failed := task.Attempt{Number: 1, Outcome: task.Exited, PlacedAt: at(1), EndedAt: at(10), RetryAt: at(70)}
	for name, c := range map[string]struct {
		attempts                   []task.Attempt
		ran, finished              int
		earlier, backoff, transfer float64
	}{
		"retried": {[]task.Attempt{failed, {Number: 2, Outcome: task.Exited, EndedAt: at(80)}}, 9, 80,
			10_000, 60_000, 1000},
		"cancelled before it was": {[]task.Attempt{failed}, 0, 30, 10_000, 20_000, 0},
	} {
		ended := &task.Task{SubmittedAt: at(0), FinishedAt: at(c.finished), Attempts: c.attempts,
			Timings: task.Timings{Run: time.Duration(c.ran) * time.Second, LeaderTotal: time.Duration(c.finished) * time.Second}}
		got, _ := StepTimes(ended, nil)
		if *got.Earlier != c.earlier || *got.Backoff != c.backoff || *got.Transfer != c.transfer {
			t.Errorf("%s: got %v ms earlier, %v of backoff and %v of transfer, want %+v", name, *got.Earlier, *got.Backoff,
				*got.Transfer, c)
		}
	}
}

func TestTimeThatNoAgentHasReportedIsNotTransfer(t *testing.T) {
	at := func(seconds int) time.Time { return time.Unix(1e9+int64(seconds), 0) }
	ended := func(o task.Outcome, seconds int) []task.Attempt {
		return []task.Attempt{{Number: 1, Outcome: o, PlacedAt: at(1), EndedAt: at(seconds)}}
	}
	for name, c := range map[string]struct {
		attempts []task.Attempt
		want     string
	}{
		"lost":                     {ended(task.NodeLost, 60), "unreported;dur=59000.000"},
		"ended by the leader":      {ended(task.Interrupted, 60), "unreported;dur=59000.000"},
		"lost, and then cancelled": {ended(task.NodeLost, 20), "earlier;dur=20000.000, backoff;dur=0.000, queued;dur=40000.000"},
		"expired in a pause":       {ended(task.Paused, 20), "earlier;dur=60000.000, backoff;dur=0.000, queued;dur=0.000"},
		"never placed":             {nil, "queued;dur=60000.000"},
	} {
		finished := &task.Task{SubmittedAt: at(0), FinishedAt: at(60), Attempts: c.attempts}
		finished.Timings.LeaderTotal = time.Minute
		if c.attempts != nil {
			finished.Timings.Queued = time.Second
		}
		got, _ := StepTimes(finished, nil)
		if text := ServerTiming(got); *got.Transfer != 0 || !strings.Contains(text, c.want) {
			t.Errorf("%s: got %s, want %s and no transfer", name, text, c.want)
		}
	}
}
