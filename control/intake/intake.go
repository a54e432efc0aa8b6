// Package intake is where work enters the cluster, on every control node. Admission turns what a caller asks for
// into a task or a batch. Intake commits tasks. If a task can't run or the queue is full, it refuses the task early
// and tells the caller when to try again.
package intake

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"ecs/control/limit"
	"ecs/control/peer"
	"ecs/control/place"
	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/task"
)

const (
	// maxQueues limits the number of owners for whom this node measures how fast their tasks
	// leave the queue.
	maxQueues = 10_000
	// maxSilence is how recently this node must have heard from the leader to decide by
	// itself that the queue is full.
	maxSilence = time.Second
)

// Intake accepts and stops tasks on behalf of callers. Its methods may be called concurrently.
type Intake struct {
	peers *peer.Client
	raft  *replica.Node
	store *state.Store
	log   *slog.Logger

	// These measure how fast tasks leave the queue. Every control node does that by itself,
	// from the log entries that it applies.
	pending, retrying limit.RetryTimes
	byOwner           *lru.Cache[ownQueue, *limit.RetryTimes]
	backlog           backlog
}

// ownQueue identifies the tasks of one owner that wait for a node, or those that wait for a retry.
type ownQueue struct {
	owner   string
	retries bool
}

// New returns an Intake.
func New(peers *peer.Client, raft *replica.Node, store *state.Store, log *slog.Logger) *Intake {
	byOwner, _ := lru.New[ownQueue, *limit.RetryTimes](maxQueues) // fails only for a size that is not positive
	return &Intake{peers: peers, raft: raft, store: store, log: log, byOwner: byOwner}
}

// Submit commits a task. The task already has its ID, so that a repeated proposal does
// not create a second task.
func (in *Intake) Submit(ctx context.Context, t *task.Task, quota int) (*task.Task, bool, error) {
	if known, err := in.possible(ctx, t); known != nil || err != nil {
		return known, known != nil, err
	}
	defer in.backlog.leave(t.Owner, in.backlog.enter(t.Owner, time.Now()))
	d, err := in.peers.Commit(ctx, state.Submit{Task: t, Quota: quota}, "submit task "+string(t.ID))
	if err != nil {
		return nil, false, err
	}
	// If our own proposal was repeated, the task exists, but is new to the caller.
	existed := d.Existed && d.Task.ID != t.ID
	in.log.Debug("task accepted", "task", d.Task.ID, "cid", t.CID, "owner", t.Owner, "existed", existed)
	return d.Task, existed, nil
}

// possible refuses a task that no node could ever run. If such a task repeats a request that was
// accepted earlier, it returns the task of that request. Before it does either, it makes sure that
// this node's state is up to date.
func (in *Intake) possible(ctx context.Context, t *task.Task) (known *task.Task, err error) {
	if ok, _ := place.Possible(in.store.Snapshot(), t); ok {
		return nil, nil
	}
	if err := in.peers.Sync(ctx); err != nil {
		return nil, fmt.Errorf("look for a node that can run task %s: %w", t.ID, err)
	}
	sn := in.store.Snapshot()
	if known, err := sn.Repeated(t); known != nil || err != nil {
		return known, err
	}
	if ok, because := place.Possible(sn, t); !ok {
		return nil, &task.Error{Code: task.CodeUnschedulable, Message: because}
	}
	return nil, nil
}

// Stop requests that a task ends. An empty owner means an operator. Older log versions ignore grace, and use the
// grace period from the task's spec.
func (in *Intake) Stop(ctx context.Context, id task.ID, owner string, outcome task.Outcome, reason string, grace time.Duration) (*task.Task, error) {
	d, err := in.peers.Commit(ctx, state.Stop{Task: id, Outcome: outcome, Reason: reason, Owner: owner, Grace: grace}, "stop task "+string(id))
	if err != nil {
		return nil, err
	}
	in.log.Info("task stop requested", "task", id, "outcome", outcome)
	return d.Task, in.peers.Applied(ctx, d)
}

// MoveDeadline moves the deadline of a task, and returns the task.
func (in *Intake) MoveDeadline(ctx context.Context, move state.MoveDeadline) (*task.Task, error) {
	if in.store.Snapshot().LogVersion() < state.LogVersionExec {
		if err := in.peers.Sync(ctx); err != nil { // this node's log version may just be stale
			return nil, fmt.Errorf("move the deadline of task %s: %w", move.Task, err)
		}
		if in.store.Snapshot().LogVersion() < state.LogVersionExec { // an older control node could not read the command
			return nil, state.ErrLogVersionPending("moving a deadline")
		}
	}
	d, err := in.peers.Commit(ctx, move, "move the deadline of task "+string(move.Task))
	if err != nil {
		return nil, err
	}
	return d.Task, in.peers.Applied(ctx, d)
}

// Refuse returns an error if this node already knows that a new task of the owner would be refused. Refusing here is much
// cheaper than committing a log entry, and callers that keep retrying could cause thousands of entries a second. key is
// the request's idempotency key: a retry is not refused for a full queue if its task already exists.
func (in *Intake) Refuse(owner, key string, quota int) error {
	if in.backlog.full(owner, time.Now()) {
		return errBacklog
	}
	if in.raft.LastContact() > maxSilence || !in.peers.CaughtUp() {
		return nil
	}
	err := in.store.Full(&task.Task{Owner: owner}, quota)
	if err != nil && key != "" && in.store.Snapshot().ByKey(owner, key) != nil {
		return nil
	}
	return err
}

// RetryAfter returns when a caller whose task was refused with the code should try again.
// Tasks that wait for a node and tasks that wait for a retry have equal limits, so the group
// that uses more memory is taken to be the full one.
func (in *Intake) RetryAfter(owner string, code task.Code) time.Duration {
	sn, now := in.store.Snapshot(), time.Now()
	if code == task.CodeBusy {
		return in.backlog.retryAfter(owner, now)
	}
	if code == task.CodeQuota {
		w := sn.WaitingOf(owner)
		if w.FailedBytes > w.Bytes {
			return in.of(ownQueue{owner, true}).Next(owner, w.Failed, now)
		}
		return in.of(ownQueue{owner, false}).Next(owner, w.Tasks, now)
	}
	c := sn.Counts()
	if c.BackingOffBytes > c.PendingBytes {
		return in.retrying.Next(owner, c.BackingOff, now)
	}
	return in.pending.Next(owner, c.Pending, now)
}

// Applied counts the tasks that have left the queue with the log entry that produced sn.
func (in *Intake) Applied(sn *state.Snapshot) {
	if !in.peers.CaughtUp() {
		return // a node that catches up applies entries much faster than they were made
	}
	now := time.Now()
	for _, d := range sn.Departed() {
		all := &in.pending
		if d.Retries {
			all = &in.retrying
		}
		all.Freed(d.Tasks, now)
		in.of(ownQueue{d.Owner, d.Retries}).Freed(d.Tasks, now)
	}
}

func (in *Intake) of(own ownQueue) *limit.RetryTimes {
	if times, ok := in.byOwner.Get(own); ok {
		return times
	}
	times := new(limit.RetryTimes)
	if earlier, ok, _ := in.byOwner.PeekOrAdd(own, times); ok {
		return earlier
	}
	return times
}
