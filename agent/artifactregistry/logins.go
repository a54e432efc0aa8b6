package artifactregistry

import (
	"context"
	"time"

	"ecs/internal/gce"
	"ecs/internal/wait"
)

const (
	// renewBefore is how long before a token's end the agent begins to ask for its successor.
	// The metadata server decides when there is one, usually about 5 minutes before the end.
	renewBefore = 15 * time.Minute
	// askEvery is the least time between two requests. It also lets the tasks that have waited
	// for a request share its failure.
	askEvery = 10 * time.Second
)

// login is an access token of the machine's service account.
type login struct {
	account, token string
	expires        time.Time
}

func (l login) valid() bool { return time.Now().Before(l.expires) }

func askMetadata(ctx context.Context) (l login, err error) {
	if l.token, l.expires, err = gce.AccessToken(ctx); err == nil {
		l.account, err = gce.Account(ctx)
	}
	return l, err
}

// logins caches the machine's login. It is safe for concurrent use.
type logins struct {
	ask func(context.Context) (login, error)

	turn   chan struct{} // guards the fields below; unlike with a mutex, a caller can stop waiting
	newest login
	asked  time.Time // when the last request ended
	failed error     // of the last request
}

func newLogins(ask func(context.Context) (login, error)) *logins {
	return &logins{ask: ask, turn: make(chan struct{}, 1)}
}

// get returns the newest login. If the metadata server fails, that is the previous one until it expires.
func (c *logins) get(ctx context.Context) (login, error) {
	if err := wait.Send(ctx, c.turn, struct{}{}); err != nil {
		return login{}, err
	}
	defer func() { <-c.turn }()
	if time.Until(c.newest.expires) < renewBefore && time.Since(c.asked) >= askEvery {
		l, err := c.ask(ctx)
		if ctx.Err() != nil { // That one task has ended must not fail the others.
			return login{}, ctx.Err()
		}
		if c.asked, c.failed = time.Now(), err; err == nil {
			c.newest = l
		}
	}
	if c.failed != nil && !c.newest.valid() {
		return login{}, c.failed
	}
	return c.newest, nil
}
