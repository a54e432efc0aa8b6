package intake

import (
	"sync"
	"time"

	"ecs/control/limit"
	"ecs/internal/shares"
	"ecs/internal/task"
)

// A node that gets more tasks than the cluster can commit has to refuse the rest early. Otherwise
// the requests delay Raft's and the agents' heartbeats, the cluster loses its leader and its sessions,
// and hardly any task finishes. A short burst or an election should not cause refusals. So the node
// first allows a large backlog, and switches to a small one once it is overloaded.
const (
	// The node is overloaded if it has maxBurst uncommitted tasks, or if it has maxOverloaded
	// of them and commits lag by more than maxBehind. An election takes less than maxBehind.
	maxBurst  = 1024
	maxBehind = 3 * time.Second
	// maxOverloaded is how many uncommitted tasks an overloaded node allows. That many still
	// fill log entries of an efficient size.
	maxOverloaded = 384
	// spare is the number of extra slots above maxBurst and maxOverloaded. shares.Allows gives them only to owners with
	// few tasks in the backlog, so the owners who cause an overload are the ones that are refused.
	spare = 128
	// An owner with fewer than fewTasks uncommitted tasks keeps the larger limit, so it need not wait for another
	// owner's burst to be committed.
	fewTasks = 8
	// calmAfter is how long after its last refusal the node is no longer overloaded.
	calmAfter = time.Second
)

var errBacklog = &task.Error{Code: task.CodeBusy, Message: "more tasks arrive than the cluster can store; try again after the time in Retry-After"}

// backlog counts the tasks that this node is trying to commit. The zero value is ready for use.
type backlog struct {
	mu    sync.Mutex
	tasks int
	held  map[string]int // the tasks by owner
	// reached is the arrival time of the newest task that has left the backlog, or of the
	// task that entered an empty backlog. Its age is how far commits lag.
	reached time.Time
	refused time.Time // when full last returned true
	times   limit.RetryTimes
}

// enter counts a task. Its result is the argument of leave.
func (b *backlog) enter(owner string, now time.Time) (arrived time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tasks == 0 {
		b.reached = now
	}
	if b.held == nil {
		b.held = make(map[string]int)
	}
	b.tasks++
	b.held[owner]++
	return now
}

// leave stops counting a task, which was committed or has failed.
func (b *backlog) leave(owner string, arrived time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tasks--
	if b.held[owner]--; b.held[owner] == 0 {
		delete(b.held, owner)
	}
	if arrived.After(b.reached) {
		b.reached = arrived
	}
	b.times.Freed(1, time.Now())
}

// full reports whether a new task of the owner has to be refused.
func (b *backlog) full(owner string, now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	overloaded := b.tasks >= maxBurst || now.Sub(b.reached) > maxBehind || now.Sub(b.refused) < calmAfter
	if !overloaded || b.tasks < maxOverloaded {
		return false
	}
	size, held := int64(maxOverloaded+spare), int64(b.held[owner])
	if held < fewTasks {
		size = maxBurst + spare
	}
	if shares.Allows(size, int64(b.tasks), held, 1) {
		return false
	}
	b.refused = now
	return true
}

// retryAfter returns when a refused caller should try again.
func (b *backlog) retryAfter(owner string, now time.Time) time.Duration {
	b.mu.Lock()
	tasks := b.tasks
	b.mu.Unlock()
	return b.times.Next(owner, tasks, now)
}
