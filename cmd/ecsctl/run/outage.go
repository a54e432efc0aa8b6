package run

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"time"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/wait"
	"ecs/proto/api"
)

// usualPatience is how long the client repeats a call by itself.
const usualPatience = 20 * time.Second

// events are the events of a task, or the error that ends them.
type events = iter.Seq2[api.Event, error]

// outlastOutages returns the events that follow gets, and resumes them after an outage of the control nodes for
// as long as the task's lease lasts. A task of hours survives such an outage, so the command that waits for it does too.
func outlastOutages(ctx context.Context, follow func(after string) events, say func(format string, args ...any)) events {
	return func(yield func(api.Event, error) bool) {
		var after string
		var lease time.Duration
		var giveUp time.Time // zero while events arrive
		for {
			var e api.Event
			var err error
			began := time.Now()
			for e, err = range follow(after) {
				if err != nil {
					break
				}
				if e.Task != nil {
					lease = time.Duration(e.Task.Spec.Lease)
				}
				if after, giveUp = e.ID, (time.Time{}); !yield(e, nil) {
					return
				}
			}
			if err == nil {
				return
			}
			if time.Since(began) > 3*usualPatience {
				giveUp = time.Time{} // the cluster was back in between, and the task is just silent
			}
			passes := lease > usualPatience && ctx.Err() == nil && isOutage(err)
			if passes && giveUp.IsZero() {
				giveUp = time.Now().Add(lease)
				say("the cluster does not answer; the task can go on without it for %s, so this command keeps trying: %s", api.Duration(lease), cli.Printable(err.Error()))
			}
			if !passes || time.Now().After(giveUp) || wait.Sleep(ctx, time.Second) != nil {
				yield(api.Event{}, err)
				return
			}
		}
	}
}

// isOutage reports whether no control node could serve a request, as opposed to one having refused it.
func isOutage(err error) bool {
	refusal, answered := errors.AsType[*api.Problem](err)
	return !answered || refusal.Status >= http.StatusBadGateway
}
