package api

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
)

// Keep says which sandboxes Client.CleanUp leaves alone.
type Keep string

// The values of Keep.
const (
	// KeepPaused keeps a sandbox that is paused for any cause, is being paused, or has not started since its resume.
	KeepPaused Keep = "paused"
	// KeepResumed also keeps a sandbox that runs again after a requested pause. The cluster pauses it again.
	KeepResumed Keep = "resumed"
)

// CleanUp kills a task that its caller no longer needs, unless it is a sandbox that keep describes. It returns the
// task, which has been kept if it is neither finished nor Stopping.
func (c *Client) CleanUp(ctx context.Context, id string, keep Keep) (*Task, error) {
	query := url.Values{"grace": {"0s"}, "keep": {string(keep)}}
	t, err := fetchOrNil[Task](ctx, c, call{method: http.MethodPost, path: taskPath(id) + "/cancel", query: query})
	if !isUnknownParameter(err, "keep") {
		return t, err
	}
	// A control node of release 1.5.0 cannot decide this.
	if t, err = c.Get(ctx, id); err != nil || t.Paused != nil {
		return t, err
	}
	return c.Stop(ctx, id, 0)
}

func isUnknownParameter(err error, name string) bool {
	p, ok := errors.AsType[*Problem](err)
	return ok && slices.Contains(p.Errors, Fault{Parameter: name, Detail: "is not a query parameter of this request"})
}
