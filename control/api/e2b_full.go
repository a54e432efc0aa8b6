package api

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/state"
	"ecs/internal/task"
)

// e2bPatience is how long a new sandbox waits for room. The wait for programs is short, but without it
// a sandbox would never get its turn beside a batch that refills the cluster.
var e2bPatience = map[outlook]time.Duration{
	noHope:         0,
	programMayEnd:  2 * time.Second,
	roomIsComing:   10 * time.Second,
	machineMayCome: 50 * time.Second,
}

const (
	// e2bJudgeEvery is how often the outlook of a waiting sandbox is judged.
	e2bJudgeEvery = time.Second
	// e2bWithdrawn is the reason of a sandbox that is cancelled because it has found no room.
	e2bWithdrawn = "cancelled because there was no room for it"
)

// awaitRoom waits until a new sandbox has left the queue. It returns a refusal that clients repeat
// as soon as more waiting is unlikely to help. It returns nil if the request or this node ends first.
func (c *e2bCluster) awaitRoom(ctx context.Context, t *task.Task) *e2b.Error {
	for began := c.now(); ; {
		sn, waited := c.state.Snapshot(), c.now().Sub(began)
		known, changed := sn.WatchTask(t.ID)
		switch t = cmp.Or(known, t); {
		case endedForLackOfRoom(t):
			return c.noRoom(ctx, t, waited)
		case t.State != task.Pending:
			return nil
		case known == nil && waited < e2bJudgeEvery: // this node is behind, and may not know of a kill either
		case waited >= e2bPatience[c.sandboxes.room.outlook(sn, t)]:
			return c.noRoom(ctx, t, waited)
		}
		select {
		case <-changed:
		case <-time.After(e2bJudgeEvery):
		case <-c.sandboxes.stopping:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

func endedForLackOfRoom(t *task.Task) bool {
	return t.State == task.Finished && len(t.Attempts) == 0 && (t.Result.Outcome != task.Cancelled || t.Result.Reason == e2bWithdrawn)
}

// noRoom says what a sandbox lacks.
func (c *e2bCluster) noRoom(ctx context.Context, t *task.Task, waited time.Duration) *e2b.Error {
	e := &e2b.Error{Status: http.StatusServiceUnavailable, RetryAfter: time.Second}
	switch {
	case !c.sandboxes.room.AllowedWithout(c.state.Snapshot(), t, ended):
		e.Status, e.Message = http.StatusTooManyRequests, "your key has reached a ceiling, so kill a sandbox or try again later"
	case c.sandboxes.room.CanGrow():
		e.Message = "the cluster is full, and no new machine is ready yet, so try again later"
	default:
		e.Message = "the cluster is full, so kill a sandbox, try again later, or ask its operator for more machines or smaller reservations"
	}
	if because, _ := c.state.WhyPending(ctx, t); because != "" {
		e.Message += ": " + because
	}
	if waited >= e2bPatience[machineMayCome] {
		// The SDK has 60 s for all its tries. If it began another, its caller would get a timeout instead of the message.
		e.RetryAfter = 10 * time.Second
	}
	return e
}

// withdraw cancels a sandbox that has found no room, and deletes its record. That frees its idempotency
// key, so that a repeated request starts afresh. It reports whether the request may be repeated.
func (c *e2bCluster) withdraw(r *http.Request, t *task.Task) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), 5*time.Second)
	defer cancel()
	if _, err := c.tasks.Stop(ctx, t.ID, t.Owner, task.Cancelled, e2bWithdrawn, task.NoGrace); err != nil {
		return false
	}
	for { // it may have got a node at the last moment
		now, changed := c.state.Snapshot().WatchTask(t.ID)
		if now == nil || now.State == task.Finished {
			return c.change(ctx, state.Forget{Tasks: []task.ID{t.ID}}, "delete task "+string(t.ID)) == nil || t.Key == ""
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return t.Key == ""
		}
	}
}
