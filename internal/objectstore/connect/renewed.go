package connect

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
)

const (
	// renewEarly is how long before their end credentials are renewed.
	renewEarly = time.Minute
	// rereadAfter is how often credentials without an end are read again.
	rereadAfter = 10 * time.Second
)

// identityClient asks for temporary credentials. Only metadata servers are asked without TLS, and a
// proxy cannot reach those.
var identityClient = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
	DialContext:       (&net.Dialer{Timeout: 2 * time.Second}).DialContext,
	DisableKeepAlives: true,
	Proxy: func(r *http.Request) (*url.URL, error) {
		if r.URL.Scheme == "http" {
			return nil, nil
		}
		return http.ProxyFromEnvironment(r)
	},
}}

// renewed holds credentials, and fetches new ones when they are due. The libraries do that without a
// context and under a lock, so a metadata server that hangs would hold up all callers.
type renewed[T any] struct {
	fetch  func() (value T, ends time.Time, err error) // must limit its own time; ends may be zero
	flight singleflight.Group
	last   atomic.Pointer[fetched[T]]
}

type fetched[T any] struct {
	value T
	due   time.Time
}

func (r *renewed[T]) get(ctx context.Context) (value T, err error) {
	if last := r.last.Load(); last != nil && time.Now().Before(last.due) {
		return last.value, nil
	}
	select {
	case <-ctx.Done():
		return value, ctx.Err()
	case done := <-r.flight.DoChan("", r.renew):
		if done.Err != nil {
			return value, done.Err
		}
		return r.last.Load().value, nil
	}
}

func (r *renewed[T]) renew() (any, error) {
	value, ends, err := r.fetch()
	if err != nil {
		return nil, err
	}
	due := ends.Add(-renewEarly)
	if ends.IsZero() {
		due = time.Now().Add(rereadAfter)
	}
	r.last.Store(&fetched[T]{value, due})
	return nil, nil
}

// expire makes the next call of get fetch the credentials again.
func (r *renewed[T]) expire() {
	if last := r.last.Load(); last != nil {
		r.last.CompareAndSwap(last, &fetched[T]{value: last.value})
	}
}
