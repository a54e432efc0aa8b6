package api

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"time"
)

// Proxies end answers that take long: after a fixed time, or when nothing was sent for a
// while. This file tells such a cut from a service that has failed.

const (
	// maxBroken is how many connections in a row may break without a sign that the task
	// goes on.
	maxBroken = 5
	// askWithin is how long the service has to say whether a task goes on.
	askWithin = 2 * time.Second
	// idleEvery is the shortest time between two connections that bring nothing.
	idleEvery = 500 * time.Millisecond
)

// Reconnection decides whether a caller that follows a task connects again after its
// connection broke. It is for calls that are made with Reach.
type Reconnection struct {
	client *Client
	task   string
	broken int
}

// Reconnection returns the Reconnection for the connections of one call about a task.
func (c *Client) Reconnection(task string) *Reconnection { return &Reconnection{client: c, task: task} }

// Await returns nil when it is time for the next connection. The last one was opened at began
// and ended with cause; brought says whether it delivered anything new. A silent task is
// followed through any number of connections, as long as the service confirms that it has not
// finished. Otherwise Await returns cause after a few of them.
func (r *Reconnection) Await(ctx context.Context, began time.Time, brought bool, cause error) error {
	if brought || r.broken > 0 && r.goesOn(ctx) {
		r.broken = 0
	}
	if r.broken == maxBroken {
		return cause
	}
	pause := backoff(r.broken)
	if !brought {
		pause = max(pause, idleEvery-time.Since(began))
	}
	r.broken++
	return sleep(ctx, pause)
}

// goesOn reports whether the service answers that the task has not finished.
func (r *Reconnection) goesOn(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	t, err := r.client.Get(ctx, r.task)
	return err == nil && !t.Finished()
}

// waitAtOnce is how long one request of Wait is held at most. It is short enough for common
// proxies.
const waitAtOnce = 50 * time.Second

// Wait returns the task once it has finished, however long that takes; only ctx ends the
// wait, or a service that does not answer any more. It never cancels the task. If a sandbox is paused
// unasked, as at its deadline, Wait returns it together with an error that has CodePaused.
//
// Once the key that has submitted a task has got all its output in this way, the cluster may delete the task early, unless it
// has a Retention, a Webhook or Outputs.
func (c *Client) Wait(ctx context.Context, id string) (t *Task, err error) {
	return c.await(ctx, id, url.Values{})
}

// WaitWithoutOutput is like Wait, but the returned task contains no output. So the result of a detached task stays for
// its retention.
func (c *Client) WaitWithoutOutput(ctx context.Context, id string) (*Task, error) {
	return c.await(ctx, id, url.Values{"max_inline": {"0"}})
}

func (c *Client) await(ctx context.Context, id string, options url.Values) (t *Task, err error) {
	for poll := (longPoll{hold: waitAtOnce}); ; {
		err = poll.ask(ctx, func(wait, patience time.Duration) (news bool, err error) {
			query := maps.Clone(options)
			maps.Copy(query, waiting(wait))
			t, err = fetchOrNil[Task](ctx, c, call{method: http.MethodGet, path: taskPath(id), query: query, wait: wait, timeout: patience})
			return err == nil && (t.Finished() || t.PausedUnasked()), err
		})
		switch {
		case err != nil || t.Finished():
			return t, err
		case t.PausedUnasked():
			return t, errPausedUnasked(t)
		}
	}
}

// longPoll makes requests that the service holds until it has news.
type longPoll struct {
	hold time.Duration // how long the service may hold the next one
}

// ask makes one such request. If that fails, it makes another one that does not wait, and only that
// one uses the client's patience. If the second one brings no news, ask pauses before it returns.
// patience is a value for call.timeout.
func (p *longPoll) ask(ctx context.Context, request func(wait, patience time.Duration) (news bool, err error)) error {
	began := time.Now()
	_, cause := request(p.hold, noTimeout)
	pause, again := worthRepeating(cause)
	if !again {
		return cause
	}
	lasted := time.Since(began)
	if lasted > 2*idleEvery {
		// Stay below the proxy's limit: it may take an answer that it has cut for a
		// failure of the node. The request has lasted longer than hold if it went to several endpoints.
		p.hold = (min(p.hold, lasted) / 2).Truncate(time.Millisecond)
	}
	if news, err := request(0, 0); err != nil || news {
		return err
	}
	return sleep(ctx, max(pause, idleEvery-lasted))
}

// worthRepeating reports whether a request has failed for a reason that may pass, and how long the
// service asks the caller to pause.
func worthRepeating(cause error) (pause time.Duration, ok bool) {
	if refused, is := errors.AsType[*Problem](cause); is {
		return refused.RetryAfter, refused.temporary() || refused.Code == ""
	}
	return 0, cause != nil
}

// sleep returns after d, or with an error when ctx ends.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
