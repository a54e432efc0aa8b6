package run

import (
	"context"
	"iter"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// events are the events of a task, or the error that ends them.
type events = iter.Seq2[api.Event, error]

// outlastOutages returns the events that follow gets, and resumes them after an outage of the control nodes for
// as long as the task's lease lasts. A task of hours survives such an outage, so the command that waits for it does too.
func outlastOutages(ctx context.Context, follow func(after string) events, say func(format string, args ...any)) events {
	return func(yield func(api.Event, error) bool) {
		var after string
		outage := cli.Outage{Work: "the task", Say: say}
		for {
			var e api.Event
			var err error
			for e, err = range follow(after) {
				if err != nil {
					break
				}
				if e.Task != nil {
					outage.Lasts = time.Duration(e.Task.Spec.Lease)
				}
				outage.Over()
				if after = e.ID; !yield(e, nil) {
					return
				}
			}
			if err == nil {
				return
			}
			if !outage.Outlast(ctx, err) {
				yield(api.Event{}, err)
				return
			}
		}
	}
}
