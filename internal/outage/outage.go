// Package outage tells those who wait for a download that its source has stopped working.
//
// A download retries by itself, in the background. A task should not occupy its node during that time, because another
// node may reach the source. So the download's requests report their state to a Monitor, and each waiting task asks the
// Monitor whether to give up.
package outage

import (
	"context"
	"sync"
	"time"
)

const (
	// FailingFor is how long requests may fail before their source counts as down.
	FailingFor = 4 * time.Second
	// SilentFor is how long a request for a small document, such as a manifest, may get no response before its source
	// counts as down.
	SilentFor = 10 * time.Second
	// StalledFor is how long a request for a layer may get no data before its source counts as down. It is longer than
	// SilentFor, because a mirror may fetch the whole layer before it responds.
	StalledFor = time.Minute

	// suspectAfter is how long a request may get no data before Monitor.Suspect blames its source.
	suspectAfter = 900 * time.Millisecond
)

// Monitor watches the requests of one download. The zero value is ready to use, and is safe for concurrent use.
type Monitor struct {
	mu       sync.Mutex
	requests map[*Request]struct{}
	// received is the last time at which any of the requests got data.
	received time.Time
}

type monitorKey struct{}

// With returns a context whose requests report to m.
func With(ctx context.Context, m *Monitor) context.Context {
	return context.WithValue(ctx, monitorKey{}, m)
}

// Request is a request to a source, including its retries. Its fields are guarded by the mutex of its Monitor.
type Request struct {
	monitor *Monitor
	limit   time.Duration
	silent  func(time.Duration) error

	// waiting is the time since which the request has waited for the source. It is zero while the request is busy with
	// data, so that a slow disk does not count as a silent source.
	waiting time.Time
	// failure is the error of the last try, or nil if data has arrived since.
	failure error
	// failing is the time of the first failure since data last arrived.
	failing time.Time
	retryAt time.Time
}

// Begin registers a request, which now waits for its source, with the Monitor of ctx. ctx need not have a Monitor.
// limit is SilentFor or StalledFor. silent returns the error for a silence of the given length. The caller must call
// End.
func Begin(ctx context.Context, limit time.Duration, silent func(time.Duration) error) *Request {
	m, ok := ctx.Value(monitorKey{}).(*Monitor)
	if !ok {
		m = new(Monitor)
	}
	r := &Request{monitor: m, limit: limit, silent: silent, waiting: time.Now()}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.requests == nil {
		m.requests = make(map[*Request]struct{})
	}
	m.requests[r] = struct{}{}
	return r
}

// Received records that data has arrived. The request does not count as waiting until Await is called.
func (r *Request) Received() {
	r.monitor.mu.Lock()
	defer r.monitor.mu.Unlock()
	r.monitor.received = time.Now()
	r.waiting = time.Time{}
	r.failure = nil
}

// Await records that the request waits for more data.
func (r *Request) Await() {
	r.monitor.mu.Lock()
	defer r.monitor.mu.Unlock()
	if r.waiting.IsZero() {
		r.waiting = time.Now()
	}
}

// Failed records that a try has failed with err, and that the next try begins at retryAt.
func (r *Request) Failed(err error, retryAt time.Time) {
	r.monitor.mu.Lock()
	defer r.monitor.mu.Unlock()
	if r.failure == nil {
		r.failing = time.Now()
	}
	r.failure = err
	r.retryAt = retryAt
}

// End removes the request from its Monitor.
func (r *Request) End() {
	r.monitor.mu.Lock()
	defer r.monitor.mu.Unlock()
	delete(r.monitor.requests, r)
}

// Check returns the error of a request whose source is down, or nil. It returns nil while other requests of the
// download still get data.
//
// patientSince is zero for most callers. A caller that has given up on the source before passes the time at which it
// began to wait again. It then tolerates silence for StalledFor from that time, because the source may just be slow.
func (m *Monitor) Check(patientSince time.Time) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	quiet := time.Since(m.received)
	patient := time.Since(patientSince) < StalledFor
	for r := range m.requests {
		// There is no point in waiting for FailingFor to pass if the next try comes even later.
		failed := r.failure != nil && max(time.Since(r.failing), r.retryAt.Sub(r.failing)) >= FailingFor
		if failed && quiet >= FailingFor {
			return r.failure
		}
		silent := !r.waiting.IsZero() && min(quiet, time.Since(r.waiting)) >= r.limit
		if silent && !patient {
			return r.silent(r.limit)
		}
	}
	return nil
}

// Suspect is like Check, but for a caller whose deadline has passed before Check could detect an outage. It returns an
// error if a request is failing, or if the download has waited for its source for suspectAfter without getting data.
func (m *Monitor) Suspect() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for r := range m.requests {
		if r.failure != nil {
			return r.failure
		}
		silence := min(time.Since(m.received), time.Since(r.waiting))
		if !r.waiting.IsZero() && silence >= suspectAfter {
			return r.silent(silence.Round(time.Second))
		}
	}
	return nil
}
