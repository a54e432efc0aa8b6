package codec

import (
	"math"
	"slices"
	"strconv"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

// NodeTimes has the times of the node that answers. They are known only if the request
// that submitted the task also gets the answer.
type NodeTimes struct {
	Start     time.Time     // when the request arrived
	Committed time.Duration // time from proposing the task until it was committed, measured on this node
	Finished  time.Time     // when this node saw that the task had finished
	Answered  time.Time     // when the answer is written
}

// StepTimes computes how long each step of a finished task took, and the overhead: the
// total time without the run time of the program.
//
// Each step is measured with the clock of one machine. committed is measured on this
// node, queued and placed on the leader, and all start when the task is proposed. So the
// time in committed is subtracted from queued and placed; both are 0 for a task that was
// placed as soon as it was accepted. Time that belongs to no step is transfer, unless the
// task ended while it waited, or no agent has reported the steps of its last attempt.
func StepTimes(t *task.Task, own *NodeTimes) (api.Times, time.Duration) {
	b := t.Timings
	parts := []time.Duration{b.Accepted, b.Queued, b.Placed, b.Assigned, b.Image, b.Create, b.Start, b.Run, b.Output, b.Reported}
	total := b.Accepted + b.LeaderTotal
	var times api.Times
	queued, placed := b.Queued, b.Placed
	if own != nil {
		total = own.Answered.Sub(own.Start)
		answered := own.Answered.Sub(own.Finished)
		queued = max(0, b.Queued-own.Committed)
		placed = max(0, b.Placed-max(0, own.Committed-b.Queued))
		parts = append(parts, queued-b.Queued, placed-b.Placed, own.Committed, answered)
		times.Committed, times.Answered = Millis(own.Committed), Millis(answered)
	}
	if earlier, backoff := beforeLastAttempt(t); earlier > 0 {
		parts = append(parts, earlier, backoff)
		times.Earlier, times.Backoff = Millis(earlier), Millis(backoff)
	}
	transfer := total
	for _, part := range parts {
		transfer -= part
	}
	var unreported time.Duration
	switch {
	case endedWaiting(t):
		queued = max(0, queued+transfer)
		transfer = 0
	case b.Image+b.Create+b.Start+b.Run+b.Output+b.Reported == 0:
		unreported = max(0, transfer)
		times.Unreported = Millis(unreported)
		transfer = 0
	}
	times.Accepted, times.Queued = Millis(b.Accepted), Millis(queued)
	times.Transfer, times.Total = Millis(max(0, transfer)), Millis(total)
	if len(t.Attempts) > 0 {
		times.Placed, times.Assigned = Millis(placed), Millis(b.Assigned)
		times.Image, times.Create, times.Start = Millis(b.Image), Millis(b.Create), Millis(b.Start)
		times.Run, times.Output, times.Reported = Millis(b.Run), Millis(b.Output), Millis(b.Reported)
	}
	return times, max(0, total-b.Run-unreported)
}

// endedWaiting reports whether a finished task had no node when it ended.
func endedWaiting(t *task.Task) bool {
	if len(t.Attempts) == 0 {
		return true
	}
	last := &t.Attempts[len(t.Attempts)-1]
	return !last.RetryAt.IsZero() || last.EndedAt.Before(t.FinishedAt)
}

// beforeLastAttempt divides the time until a finished task was queued for the last time into the pauses before its
// retries and the rest. The other steps describe only the last attempt.
func beforeLastAttempt(t *task.Task) (earlier, backoff time.Duration) {
	queuedAt := t.SubmittedAt
	for _, a := range t.Attempts {
		last := a.Number == t.LastAttempt()
		if last && !endedWaiting(t) {
			break
		}
		queuedAt = a.EndedAt
		if last && a.Outcome == task.Paused {
			queuedAt = t.FinishedAt // it has waited for a resume
		}
		if a.RetryAt.After(a.EndedAt) {
			queuedAt = slices.MinFunc([]time.Time{a.RetryAt, t.FinishedAt}, time.Time.Compare) // it may have been cancelled
		}
		if a.Outcome != task.Paused {
			backoff += max(0, queuedAt.Sub(a.EndedAt))
		}
	}
	return queuedAt.Sub(t.SubmittedAt) - backoff, backoff
}

// Millis converts to milliseconds, with three decimal places.
func Millis(d time.Duration) *float64 {
	return new(math.Round(float64(d)/float64(time.Microsecond)) / 1000)
}

// ServerTiming returns the value of the Server-Timing header: the known steps in chronological order.
func ServerTiming(t api.Times) string {
	header := make([]byte, 0, 512) // enough for all steps
	for _, step := range []struct {
		name string
		ms   *float64
	}{
		{"accepted", t.Accepted}, {"committed", t.Committed}, {"earlier", t.Earlier}, {"backoff", t.Backoff},
		{"queued", t.Queued}, {"placed", t.Placed},
		{"assigned", t.Assigned}, {"image", t.Image}, {"create", t.Create}, {"start", t.Start}, {"run", t.Run},
		{"output", t.Output}, {"reported", t.Reported}, {"unreported", t.Unreported}, {"recorded", t.Recorded},
		{"transfer", t.Transfer}, {"answered", t.Answered}, {"total", t.Total},
	} {
		if step.ms == nil {
			continue
		}
		if len(header) > 0 {
			header = append(header, ", "...)
		}
		header = append(append(header, step.name...), ";dur="...)
		header = strconv.AppendFloat(header, *step.ms, 'f', 3, 64)
	}
	return string(header)
}
