package codec

import (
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
		"retried":                 {[]task.Attempt{failed, {Number: 2, Outcome: task.Exited, EndedAt: at(80)}}, 9, 80, 10_000, 60_000, 1000},
		"cancelled before it was": {[]task.Attempt{failed}, 0, 30, 10_000, 20_000, 0},
	} {
		ended := &task.Task{SubmittedAt: at(0), FinishedAt: at(c.finished), Attempts: c.attempts,
			Timings: task.Timings{Run: time.Duration(c.ran) * time.Second, LeaderTotal: time.Duration(c.finished) * time.Second}}
		got, _ := StepTimes(ended, nil)
		if *got.Earlier != c.earlier || *got.Backoff != c.backoff || *got.Transfer != c.transfer {
			t.Errorf("%s: got %v ms earlier, %v of backoff and %v of transfer, want %+v", name, *got.Earlier, *got.Backoff, *got.Transfer, c)
		}
	}
}
