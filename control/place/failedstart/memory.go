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
	// relevantFor is how long a failed start affects other tasks. It exceeds the longest time between two probes.
	relevantFor = 3 * time.Minute
	// A node is not blamed for a failed attempt if there was a sign of a shared cause after the attempt was placed, or
	// up to sharedWithin before that.
	sharedWithin = 10 * time.Second
	// aloneAfter applies when downloads from a registry or object store fail on several nodes, but work on others. It
	// is how long that must last before the failing nodes are blamed. At first, a registry that throttles looks the
	// same as broken nodes.
	aloneAfter = time.Minute
	// A node is avoided for slowAvoided after a failed start that has taken slowStart or more. The node has just become
	// empty, and would otherwise be filled with tasks that hang as long.
	slowStart, slowAvoided = 5 * time.Second, 20 * time.Second
)

// Memory holds the recent failed starts of groups of similar tasks. No group spans owners. The records are not
// replicated, because they only prevent needless attempts and wrong blame. After a change of leader, Restore rebuilds
// the records of outages. A Memory is safe for concurrent use.
type Memory struct {
	suits func(*state.Snapshot, *task.Node, *task.Task) bool

	mu       sync.Mutex
	failures *simplelru.LRU[failureKey, *failures]
	outages  *simplelru.LRU[source, outage]
	triedAt  time.Time // triedAt is the latest outage.triedAt.
}

// NewMemory returns an empty Memory. suits reports whether a node could run a task if the node were empty.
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
	program uint64  // program is set only for task.StartFailed; see programOf.
	batch   task.ID // batch is set only in the key of a record about items that have ended.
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

// programOf returns a hash that is equal for tasks which start the same program of the same image in the same way.
func programOf(s *task.Spec) uint64 {
	parts := [...]string{s.PinnedImage(), cmp.Or(s.Entrypoint...), cmp.Or(s.Command...), s.User, s.Workdir}
	return maphash.Comparable(seed, parts)
}

// failures describes the failed starts with one failureKey.
type failures struct {
	// nodes has the nodes that have failed, and have started no such task since.
	nodes map[task.NodeID]period
	// slow has the nodes that are avoided after a slow failure, each with the time of its failure.
	slow nodeTimes
	// sharedAt is the time of the last sign that the cause is not in a single node. startedAt is when such a task last
	// started.
	sharedAt, startedAt time.Time
	// registryExists means that the registry of these tasks is known to exist, so its address is not a mistake.
	registryExists bool

	// reason is set only in the record of a batch. It says why the last item that no node could start has failed.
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
	// Another owner may have filled the node's disk, so the node is not set aside for the owner of this task.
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
	// This node has failed recently and works now, so the cause was temporary. Other nodes that failed at the same time
	// are not blamed either.
	if within(now, own.last, relevantFor) {
		f.sharedAt = now
	}
	if a.PlacedAt.After(own.last) {
		delete(f.nodes, a.Node)
	}
}

// blames reports whether the node of a failed attempt is at fault, now that its task has started on another node.
func (f *failures) blames(a task.Attempt) bool {
	_, stillFails := f.nodes[a.Node]
	return stillFails && !f.sharedAt.After(a.PlacedAt.Add(-sharedWithin))
}

// slowNodes returns the nodes that a new task avoids, because a similar task has just hung there.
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
