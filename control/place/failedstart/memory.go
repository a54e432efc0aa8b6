package failedstart

import (
	"cmp"
	"hash/maphash"
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"ecs/control/state"
	"ecs/internal/task"
)

const (
	// maxRecords limits each kind of record in a Memory, because callers choose the keys.
	maxRecords = 1 << 14
	// relevantFor is how long a failed start affects other tasks. While an image registry or the object store is
	// failing, the leader retries a waiting task at intervals of up to a minute. relevantFor is longer, so that a
	// failure is not forgotten between two retries.
	relevantFor = 3 * time.Minute
	// A node is not blamed for a failed start if the cause seems to lie outside that node, for example because the
	// registry fails on other nodes too. Such evidence counts only if it is recent: it may be at most sharedWithin
	// older than the assignment of the failed attempt to the node.
	sharedWithin = 10 * time.Second
	// aloneAfter applies when downloads from a registry or object store fail on several nodes, but work on others. It
	// is how long that must last before the failing nodes are blamed. At first, a registry that throttles looks the
	// same as broken nodes.
	aloneAfter = time.Minute
	// If a start fails through the node's fault after 5 s or more (slowStart), similar tasks avoid that node for 20 s
	// (slowAvoided). The failure has just freed capacity on the node, which would otherwise be filled with more tasks
	// that hang just as long.
	slowStart, slowAvoided = 5 * time.Second, 20 * time.Second
)

// Memory remembers which nodes have recently failed to start which tasks. It groups similar tasks, such as those with
// the same image. All tasks of a group have the same owner. A Memory is safe for concurrent use.
//
// The records are not replicated, because losing them does limited harm: the leader may make needless attempts, or
// blame a node for a failure that is not its fault. A new leader calls Restore to rebuild the records of outages, such
// as a failing registry.
type Memory struct {
	suits func(*state.Snapshot, *task.Node, *task.Task) bool

	mu       sync.Mutex
	failures *simplelru.LRU[failureKey, *failures]
	outages  *simplelru.LRU[source, outage]
	triedAt  time.Time // triedAt is the latest outage.triedAt.
}

// NewMemory returns an empty Memory. The function passed as "suits" must report whether a node could run a task,
// ignoring the tasks that are already on that node.
func NewMemory(suits func(*state.Snapshot, *task.Node, *task.Task) bool) *Memory {
	m := &Memory{suits: suits}
	// NewLRU fails only for a size below 1.
	m.failures, _ = simplelru.NewLRU[failureKey, *failures](maxRecords, nil)
	m.outages, _ = simplelru.NewLRU[source, outage](maxRecords, nil)
	return m
}

// nodeTimes maps nodes to times. It is immutable, so that it can be read without a lock.
type nodeTimes map[task.NodeID]time.Time

func (all nodeTimes) has(node task.NodeID) bool {
	_, found := all[node]
	return found
}

func (all nodeTimes) with(node task.NodeID, at time.Time) nodeTimes {
	next := make(nodeTimes, len(all)+1)
	maps.Copy(next, all)
	next[node] = at
	return next
}

func (all nodeTimes) without(node task.NodeID) nodeTimes {
	if !all.has(node) {
		return all
	}
	next := maps.Clone(all)
	delete(next, node)
	return next
}

// failureKey identifies the tasks that are likely to fail on a node in the same way.
type failureKey struct {
	work    task.Work
	outcome task.Outcome
	program uint64 // program is set only for task.StartFailed; see programOf.
	// batch is usually empty. It is set in the keys that remember that no node could start an item of this batch.
	batch task.ID
}

// outcomes has every outcome that a failureKey can have.
var outcomes = []task.Outcome{
	task.ImageNotFound, task.ImageDenied, task.ImageUnavailable, task.ImageInvalid, task.StartFailed, task.Interrupted,
}

func keyOf(t *task.Task, o task.Outcome) failureKey {
	key := failureKey{work: task.WorkOf(t, o), outcome: o}
	switch o {
	case task.PullTimedOut:
		key.outcome = task.ImageUnavailable
	case task.StartFailed:
		key.program = programOf(&t.Spec)
	}
	return key
}

func batchKeyOf(t *task.Task, o task.Outcome) failureKey {
	key := keyOf(t, o)
	key.batch = t.Batch
	return key
}

var seed = maphash.MakeSeed()

// programOf returns a hash that identifies the program that a task starts. The hash covers the image, the user, the
// working directory, and the first word of both the entrypoint and the command. Further arguments are ignored.
func programOf(s *task.Spec) uint64 {
	parts := [...]string{s.PinnedImage(), cmp.Or(s.Entrypoint...), cmp.Or(s.Command...), s.User, s.Workdir}
	return maphash.Comparable(seed, parts)
}

// failures describes the failed starts with one failureKey.
type failures struct {
	// nodes has the nodes that have failed, and have started no such task since.
	nodes map[task.NodeID]period
	// slow holds the nodes on which a start took at least 5 s (slowStart) and then failed, each with the time of that
	// failure. Similar tasks avoid these nodes for a while.
	slow nodeTimes
	// sharedAt is when something last suggested that these failures are not the fault of a single node. For example, a
	// task failed on several nodes, or a node that had just failed started one of the tasks.
	//
	// startedAt is when a task with this failureKey last started successfully on any node.
	sharedAt, startedAt time.Time
	// registryExists is true once a task with this key has started, or an agent has reported an outage of the task's
	// registry. From then on, a registry that does not respond counts as an outage, and not as a wrong host in the
	// image's name.
	registryExists bool

	// reason is set only in the record of a batch. When no node can start one of the batch's items, reason stores that
	// item's failure message, replacing any earlier one. Other items that fail with the same message are not tried on
	// further nodes.
	reason string
}

// period is the time from a node's first to its last failure.
type period struct{ first, last time.Time }

// record returns the record for a key, and creates it if necessary. The caller must hold m.mu.
func (m *Memory) record(key failureKey) *failures {
	f, found := m.failures.Get(key)
	if !found {
		f = &failures{nodes: make(map[task.NodeID]period)}
		m.failures.Add(key, f)
	}
	return f
}

// noteFailure records a failed attempt.
func (f *failures) noteFailure(a task.Attempt, blame task.Blame) {
	now := a.EndedAt
	own, known := f.nodes[a.Node]
	if !known || !within(now, own.last, relevantFor) {
		own.first = now
	}
	own.last = now
	// A full disk does not count as a failure of the node, because another owner may have filled it. The leader should
	// not keep this owner's tasks off the node for that reason.
	if blame != task.BlameDisk {
		f.nodes[a.Node] = own
	}
	took := now.Sub(a.PlacedAt)
	switch cause := CauseOf(a); {
	case cause == NodeFault && took >= slowStart:
		f.slow = f.slow.with(a.Node, now)
	case cause == Outage:
		worksElsewhere := now.Sub(own.first) >= aloneAfter && within(now, f.startedAt, aloneAfter)
		if !worksElsewhere && f.failsBesides(a.Node, now) {
			f.sharedAt = now
		}
	}
}

// failsBesides reports whether another node has failed recently.
func (f *failures) failsBesides(node task.NodeID, now time.Time) bool {
	for other, p := range f.nodes {
		if other != node && within(now, p.last, relevantFor) {
			return true
		}
	}
	return false
}

// noteStart records an attempt that has started.
func (f *failures) noteStart(a *task.Attempt, now time.Time) {
	f.startedAt = now
	own, failed := f.nodes[a.Node]
	if !failed {
		return
	}
	// If this node failed only recently and works now, the cause was temporary, and may have hit other nodes too.
	// Record the time, so that no node is blamed for a similar start that has failed up to now.
	if within(now, own.last, relevantFor) {
		f.sharedAt = now
	}
	if a.PlacedAt.After(own.last) {
		delete(f.nodes, a.Node)
	}
}

// blames reports whether a failed attempt was its node's fault. It is called once the same task has started on another
// node. The node is blamed only if both conditions hold:
//   - The node has not started a similar task since it failed.
//   - There has been no sign of a cause that affects several nodes, such as a registry outage. Signs count from
//     10 s (sharedWithin) before the attempt was placed.
func (f *failures) blames(a task.Attempt) bool {
	_, stillFails := f.nodes[a.Node]
	return stillFails && !f.sharedAt.After(a.PlacedAt.Add(-sharedWithin))
}

// slowNodes returns the nodes that t should avoid, because its start would probably hang there. On each of them, a
// similar task has failed to start within the last 20 seconds, and took at least 5 seconds to fail.
func (m *Memory) slowNodes(t *task.Task, now time.Time) (slow nodeTimes) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, o := range []task.Outcome{task.ImageUnavailable, task.Interrupted} {
		f, found := m.failures.Peek(keyOf(t, o))
		if !found {
			continue
		}
		for node, at := range f.slow {
			if within(now, at, slowAvoided) {
				slow = slow.with(node, at)
			} else {
				f.slow = f.slow.without(node)
			}
		}
	}
	return slow
}
