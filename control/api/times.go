package api

import (
	"math"
	"net/http"
	"strconv"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

// nodeTimes has the times of the node that answers. They are known only if the request
// that submitted the task also gets the answer.
type nodeTimes struct {
	start     time.Time     // when the request arrived
	committed time.Duration // time from proposing the task until it was committed, measured on this node
	finished  time.Time     // when this node saw that the task had finished
	answered  time.Time     // when the answer is written
}

// stepTimes computes how long each step of a finished task took, and the overhead: the
// total time without the run time of the program.
//
// Each step is measured with the clock of one machine. committed is measured on this
// node, queued and placed on the leader, and all start when the task is proposed. So the
// time in committed is subtracted from queued and placed; both are 0 for a task that was
// placed as soon as it was accepted. Time that belongs to no step is transfer.
func stepTimes(t *task.Task, own *nodeTimes) (api.Times, time.Duration) {
	b := t.Timings
	parts := []time.Duration{b.Accepted, b.Queued, b.Placed, b.Assigned, b.Image, b.Create, b.Start, b.Run, b.Output, b.Reported}
	total := b.Accepted + b.LeaderTotal
	var times api.Times
	queued, placed := b.Queued, b.Placed
	if own != nil {
		total = own.answered.Sub(own.start)
		answered := own.answered.Sub(own.finished)
		queued = max(0, b.Queued-own.committed)
		placed = max(0, b.Placed-max(0, own.committed-b.Queued))
		parts = append(parts, queued-b.Queued, placed-b.Placed, own.committed, answered)
		times.Committed, times.Answered = ms(own.committed), ms(answered)
	}
	transfer := total
	for _, part := range parts {
		transfer -= part
	}
	times.Accepted, times.Queued = ms(b.Accepted), ms(queued)
	times.Transfer, times.Total = ms(max(0, transfer)), ms(total)
	if len(t.Attempts) > 0 {
		times.Placed, times.Assigned = ms(placed), ms(b.Assigned)
		times.Image, times.Create, times.Start = ms(b.Image), ms(b.Create), ms(b.Start)
		times.Run, times.Output, times.Reported = ms(b.Run), ms(b.Output), ms(b.Reported)
	}
	return times, max(0, total-b.Run)
}

// ms converts to milliseconds, with three decimal places.
func ms(d time.Duration) *float64 {
	f := math.Round(float64(d)/float64(time.Microsecond)) / 1000
	return &f
}

// stepTime is one field of api.Times.
type stepTime struct {
	name string
	ms   *float64 // nil if unknown
}

// stepsOf returns the fields of t in chronological order.
func stepsOf(t *api.Times) [15]stepTime {
	return [...]stepTime{
		{"accepted", t.Accepted}, {"committed", t.Committed}, {"queued", t.Queued}, {"placed", t.Placed},
		{"assigned", t.Assigned}, {"image", t.Image}, {"create", t.Create}, {"start", t.Start}, {"run", t.Run},
		{"output", t.Output}, {"reported", t.Reported}, {"recorded", t.Recorded}, {"transfer", t.Transfer},
		{"answered", t.Answered}, {"total", t.Total},
	}
}

// serverTiming sets the Server-Timing header.
func serverTiming(w http.ResponseWriter, t api.Times) {
	header := make([]byte, 0, 512) // enough for all steps
	for _, part := range stepsOf(&t) {
		if part.ms == nil {
			continue
		}
		if len(header) > 0 {
			header = append(header, ", "...)
		}
		header = append(append(header, part.name...), ";dur="...)
		header = strconv.AppendFloat(header, *part.ms, 'f', 3, 64)
	}
	w.Header().Set("Server-Timing", string(header))
}
