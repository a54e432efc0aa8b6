package ports

import (
	"context"
	"time"

	"ecs/control/api/route"
	"ecs/control/cluster/settings"
	"ecs/control/limit"
	"ecs/internal/sandbox"
	"ecs/internal/shares"
)

// The limits of one control node. An open WebSocket counts as a request in progress.
const (
	// burstSeconds is for how many seconds the requests of port_rate may come at once. A development server sends each
	// module of a page by itself, and browsers do not repeat a refused request.
	burstSeconds = 10
	// maxPerAccount is how many requests one account may have in progress while no other has any.
	maxPerAccount = 2000
	// maxPerTask is how many requests one account may have in progress for one task, including those that wait for their turn.
	maxPerTask = 512
	// maxPassed is how many requests reach one task at a time. Five control nodes then still leave it calls for commands.
	maxPassed = sandbox.MaxCalls * 3 / 16
	// maxSecondary is how many of those may be WebSockets or for public ports, so that private pages still load.
	maxSecondary = maxPassed * 5 / 6
	// turnTimeout is how long a request waits for its turn.
	turnTimeout = 30 * time.Second
)

const limitConcurrency = "port_concurrency"

// Traffic limits the requests to ports, apart from those to the API. Each owner has two accounts, so that the visitors of its
// public ports cannot use up that of its private ones. Its methods may be called concurrently.
type Traffic struct {
	policy                  func() *settings.Policy
	rates, tasks            *limit.Limiter
	inProgress              *limit.Budget
	passed, passedSecondary *shares.Turns // by task
}

// NewTraffic returns a Traffic that has counted no request yet. It asks for the policy at each use.
func NewTraffic(policy func() *settings.Policy) *Traffic {
	return &Traffic{policy: policy, rates: limit.New(limit.MaxCallers), tasks: limit.New(limit.MaxCallers),
		inProgress: limit.NewBudget(maxPerAccount), passed: shares.NewTurns(maxPassed), passedSecondary: shares.NewTurns(maxSecondary)}
}

// count implements route.Protocol.Count.
func (t *Traffic) count(r *route.Request) (account string, end func(), err error) {
	v, account, now := visitOf(r), r.Caller.Owner, time.Now()
	if v.permission == byPublicPort {
		account += "\x00public"
	}
	endForTask, err := t.tasks.Take(account+"\x00"+v.Task, limit.Bound{AtOnce: maxPerTask}, [2]string{"", limitConcurrency}, now)
	if err != nil {
		return "", nil, err
	}
	rate := t.policy().Limits.PortRate
	_, err = t.rates.Take(account, limit.Bound{Rate: float64(rate), Burst: burstSeconds * rate}, [2]string{"port_rate"}, now)
	if err == nil && !t.inProgress.Reserve(account, 1) {
		err = t.inProgress.Refusal(account, "connections to ports", "close some pages, or try again")
	}
	if err != nil {
		endForTask()
		return "", nil, err
	}
	return account, func() { t.inProgress.Release(account, 1); endForTask() }, nil
}

// awaitTurn waits until a request may reach its task. Unless there is an error, call leave when the request is done.
func (t *Traffic) awaitTurn(ctx context.Context, r *route.Request) (leave func(), err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, turnTimeout, &limit.Excess{Limit: limitConcurrency, RetryAfter: time.Second})
	defer cancel()
	v, leaveSecondary := visitOf(r), func() {}
	if v.permission == byPublicPort || r.Header.Get("Upgrade") != "" {
		if leaveSecondary, err = t.passedSecondary.Await(ctx, v.Task); err != nil {
			return nil, err
		}
	}
	leavePassed, err := t.passed.Await(ctx, v.Task)
	if err != nil {
		leaveSecondary()
		return nil, err
	}
	return func() { leavePassed(); leaveSecondary() }, nil
}
