package session

import (
	"sync"
	"time"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

// resendAfter is how long a status may be unanswered on one session before it is sent
// again.
const resendAfter = 5 * time.Second

// Reporter keeps the statuses that the leader has not acknowledged: only the newest one
// for each attempt. The session takes them as fast as its stream accepts them, so nothing
// else is queued. Its methods are safe for concurrent use.
type Reporter struct {
	ready chan struct{} // one slot: take may have something

	mu struct {
		sync.Mutex
		reports map[task.AttemptID]*report
		queue   []*report // to be sent, oldest first; may contain superseded ones
	}
}

// report is the newest status of one attempt.
type report struct {
	attemptID task.AttemptID
	startedAt time.Time
	result    *task.Result // nil while the program runs
	offline   bool
	timings   task.Timings
	endedAt   time.Time // when the output was complete; Timings.Reported starts then

	sent     bool
	sentAt   time.Time
	answered chan struct{} // closed when the leader has acknowledged the result
}

// NewReporter returns an empty Reporter.
func NewReporter() *Reporter {
	r := &Reporter{ready: make(chan struct{}, 1)}
	r.mu.reports = map[task.AttemptID]*report{}
	return r
}

// Running reports that an attempt's program has been running since startedAt.
func (r *Reporter) Running(id task.AttemptID, startedAt time.Time) {
	r.put(&report{attemptID: id, startedAt: startedAt})
}

// RunningOffline is Running for an attempt whose image has runtime.Image.Offline.
func (r *Reporter) RunningOffline(id task.AttemptID, startedAt time.Time) {
	r.put(&report{attemptID: id, startedAt: startedAt, offline: true})
}

// Finished reports an attempt's end. The returned channel is closed once the leader has
// acknowledged it.
func (r *Reporter) Finished(id task.AttemptID, startedAt time.Time, res *task.Result, timings task.Timings, endedAt time.Time) <-chan struct{} {
	answered := make(chan struct{})
	r.put(&report{attemptID: id, startedAt: startedAt, result: res, timings: timings, endedAt: endedAt, answered: answered})
	return answered
}

func (r *Reporter) put(rep *report) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if old := r.mu.reports[rep.attemptID]; old != nil && old.result != nil {
		return // the end is final
	} else if old != nil && old.offline {
		rep.offline = true
	}
	r.mu.reports[rep.attemptID] = rep
	r.mu.queue = append(r.mu.queue, rep)
	wait.Notify(r.ready)
}

// take returns the oldest status that was not sent on the current session and marks it as
// sent, or returns nil.
func (r *Reporter) take() *report {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.mu.queue) > 0 {
		rep := r.mu.queue[0]
		r.mu.queue = r.mu.queue[1:]
		if r.mu.reports[rep.attemptID] == rep && !rep.sent {
			rep.sent, rep.sentAt = true, time.Now()
			return rep
		}
	}
	return nil
}

// wire returns the message for a status, with the time it took until now.
func (rep *report) wire() *ecsv1.AttemptStatus {
	m := &ecsv1.AttemptStatus{Token: wire.FromAttemptID(rep.attemptID), Offline: rep.offline}
	if !rep.startedAt.IsZero() {
		m.StartedAt = rep.startedAt.UnixNano()
	}
	if rep.result != nil {
		timings := rep.timings
		timings.Reported = max(0, time.Since(rep.endedAt))
		m.Result, m.Bill = wire.FromResult(rep.result), wire.FromTimings(timings)
	}
	return m
}

// resend queues the unacknowledged statuses that were sent at least that long ago. A new
// session passes 0 to queue all of them.
func (r *Reporter) resend(age time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, rep := range r.mu.reports {
		if rep.sent && time.Since(rep.sentAt) >= age {
			rep.sent = false
			r.mu.queue = append(r.mu.queue, rep)
		}
	}
	if len(r.mu.queue) > 0 {
		wait.Notify(r.ready)
	}
}

// Acknowledge removes a status that the leader has acknowledged. It removes an attempt's end
// only if final is set.
func (r *Reporter) Acknowledge(id task.AttemptID, final bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	rep := r.mu.reports[id]
	if rep == nil || rep.result != nil && !final {
		return
	}
	delete(r.mu.reports, id)
	if rep.answered != nil {
		close(rep.answered)
	}
}

// Unacknowledged returns how many ends of attempts the leader has not acknowledged.
func (r *Reporter) Unacknowledged() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for _, rep := range r.mu.reports {
		if rep.result != nil {
			n++
		}
	}
	return n
}
