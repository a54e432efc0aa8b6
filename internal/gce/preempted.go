package gce

import (
	"context"
	"time"
)

// PreemptedWithin is the time from the shutdown signal of a preempted instance until it is
// switched off: Scheduling.skipGuestOsShutdown in the description of the Compute API.
const PreemptedWithin = 30 * time.Second

// preemptedAnswer is how long Preempted waits. The server is on this machine's host, and
// usually answers within milliseconds.
const preemptedAnswer = 500 * time.Millisecond

// Preempted reports whether this machine is an instance that is being preempted. It is for a
// process that is about to stop, so it returns false if the metadata server does not answer at once.
func Preempted(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, preemptedAnswer)
	defer cancel()
	value, err := Metadata(ctx, "instance/preempted")
	return err == nil && value == "TRUE"
}
