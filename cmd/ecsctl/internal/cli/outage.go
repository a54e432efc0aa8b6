package cli

import (
	"context"
	"errors"
	"net/http"
	"time"

	"ecs/internal/wait"
	"ecs/proto/api"
)

// usualPatience is how long api.Client keeps retrying a call before it returns an error.
const usualPatience = 20 * time.Second

// IsRefusal reports whether a working cluster has refused a request, so that the same request may succeed for another
// name. After any other error, a command with several names should give up, because each would wait and fail alike.
func IsRefusal(err error) bool {
	refusal, answered := errors.AsType[*api.Problem](err)
	return answered && refusal.Status < http.StatusInternalServerError
}

// Outage lets a command wait for work that survives an outage of the control nodes.
type Outage struct {
	Work  string        // names the work in a message, as in "the task"
	Lasts time.Duration // how long the work can go on without the control nodes
	Say   func(format string, args ...any)

	giveUp, tried time.Time
}

// Over records that the cluster has answered, which ends the outage.
func (o *Outage) Over() { o.giveUp = time.Time{} }

// Outlast is called with the error of a call. It reports whether the call should be repeated, and then pauses before it returns.
func (o *Outage) Outlast(ctx context.Context, err error) bool {
	if refusal, answered := errors.AsType[*api.Problem](err); answered && refusal.Status < http.StatusBadGateway || o.Lasts <= usualPatience || ctx.Err() != nil {
		return false
	}
	// If the call lasted this long, the cluster was back for a while and the work merely sent nothing, so this is a new outage.
	if o.giveUp.IsZero() || time.Since(o.tried) > 3*usualPatience {
		o.giveUp = time.Now().Add(o.Lasts)
		o.Say("the cluster does not respond; %s can continue without it for %s, so this command keeps trying: %s", o.Work, api.Duration(o.Lasts), Printable(err.Error()))
	}
	o.tried = time.Now()
	return time.Now().Before(o.giveUp) && wait.Sleep(ctx, time.Second) == nil
}
