package state

import (
	"iter"
	"time"

	"ecs/control/state/tree"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// Snapshot is the whole replicated state at one index of the log. It never changes and
// may be read by any number of goroutines.
type Snapshot struct {
	pendingChanged, nodesChanged, settingsChanged treeWatch

	index        uint64
	counts       Counts
	justFinished []*task.Task
	departed     []Departures
	forgotten    []task.ID
	history      []*ecsv1.OwnerHistory

	cluster     string
	incarnation uint64
	recovery    string
	recoveredAt uint64
	inUse       logVersionInUse
	copyOf      string
	storeNotes  NoteStore
	settings    *Settings
	pools       task.Pools
	signingKeys *SigningKeys // nil: see signingKeysOf

	tasks    tree.Radix[*task.Task] // unfinished tasks by ID
	on       tree.Radix[*task.Task] // live tasks by node, zero byte, task ID; nil at every node's prefix
	prewarms []Prewarm              // prewarm requests by image; immutable
	batches  tree.Radix[*Batch]     // by ID

	packed   tree.Sorted[packedTask]
	accepted tree.Sorted[seqEntry]
	pending  tree.Sorted[pendingEntry]
	owners   tree.Sorted[ownerEntry]
	keys     tree.Sorted[keyEntry]
	ended    tree.Sorted[endedEntry]
	spooled  tree.Sorted[timeEntry]
	due      tree.Sorted[timeEntry]
	nodes    tree.Sorted[nodeEntry]
	touched  tree.Sorted[nodeEntry]
	waiting  tree.Sorted[waitingEntry]

	recordTotals tree.Sorted[Records]
	openBatches  tree.Sorted[task.ID]
	batchKeys    tree.Sorted[batchKey]
	batchNames   tree.Sorted[batchName]
	batchMemory  int64
	stored       tree.Sorted[Stored]
	usage        tree.Sorted[*Usage]
	images       Images
	secrets      Secrets
	schedules    Schedules
	backups      Backups
	held         tree.Sorted[heldFolder]

	unsupplied        tree.Sorted[pendingEntry]
	unsuppliedChanged treeWatch

	deliveries        deliveries
	deliveriesChanged treeWatch

	queues queues
	accessRecord
	gossipRecord
}

// Counts are totals of the tasks in a snapshot.
type Counts struct {
	Pending, Live, Finished     int
	PendingBytes, FinishedBytes int64 // approximate, in memory
	// Tasks that back off are in the state Pending, but are not counted in Pending,
	// because they can't be placed yet.
	BackingOff      int
	BackingOffBytes int64
	Paused          int // these are not counted in Pending either
}

func emptySnapshot(x *indexes) *Snapshot {
	sn := &Snapshot{
		tasks:        tree.NewRadix[*task.Task](),
		on:           tree.NewRadix[*task.Task](),
		batches:      tree.NewRadix[*Batch](),
		accessRecord: emptyAccess(),
		gossipRecord: emptyGossip(),

		pendingChanged: make(treeWatch),
		nodesChanged:   make(treeWatch),

		settings:        new(Settings),
		settingsChanged: make(treeWatch),

		unsuppliedChanged: make(treeWatch),

		deliveries:        noDeliveries(),
		deliveriesChanged: make(treeWatch),

		secrets: Secrets{changed: make(treeWatch)},
	}
	sn.publish(x)
	return sn
}

func (sn *Snapshot) publish(x *indexes) {
	sn.packed = x.packed.Publish()
	sn.secrets.byName = x.secrets.Publish()
	sn.schedules.byName, sn.schedules.inputs = x.schedules.byName.Publish(), x.schedules.inputs.Publish()
	sn.accepted = x.accepted.Publish()
	sn.pending = x.pending.Publish()
	sn.owners = x.owners.Publish()
	sn.keys = x.keys.Publish()
	sn.ended = x.ended.Publish()
	sn.spooled = x.spooled.Publish()
	sn.due = x.due.Publish()
	sn.nodes = x.nodes.Publish()
	sn.waiting = x.waiting.Publish()
	sn.touched = x.touched.Publish()
	sn.unsupplied = x.unsupplied.Publish()
	sn.recordTotals = x.recordTotals.Publish()
	sn.openBatches = x.batchIndex.open.Publish()
	sn.batchKeys = x.batchIndex.keys.Publish()
	sn.batchNames = x.batchIndex.names.Publish()
	sn.batchMemory = x.batchIndex.memory
	sn.stored = x.stored.Publish()
	sn.usage = x.usage.Publish()
	sn.images = x.images.publish()
	sn.backups, sn.held = x.backups.Backups, x.backups.held.Publish()
	sn.queues.byNeed = x.byNeed.Publish()
	sn.queues.lines = x.lines.Publish()
}

// Index is the index of the last log entry applied, 0 before the first.
func (sn *Snapshot) Index() uint64 { return sn.index }

// AcceptedAt returns the index of the log entry that accepted the task.
func AcceptedAt(t *task.Task) uint64 { return t.Seq >> ordinalBits }

// Cluster is the identity that Found set, or empty.
func (sn *Snapshot) Cluster() string { return sn.cluster }

// Incarnation counts how often the cluster was recovered from one survivor. The current
// state may not contain everything that a node knows of an earlier incarnation.
func (sn *Snapshot) Incarnation() uint64 { return sn.incarnation }

// Recovery identifies the recovery that began this incarnation; empty for the first. Two
// recoveries from the same state have the same incarnation, but nothing else in common.
func (sn *Snapshot) Recovery() string { return sn.recovery }

// RecoveredAt is the index at which this incarnation began, 0 for the first.
func (sn *Snapshot) RecoveredAt() uint64 { return sn.recoveredAt }

// Uncertain reports whether a task may be running although it is pending. That is so if it was
// unfinished when the cluster was recovered and has not been placed since. The lost control
// nodes may have placed it without the survivor's knowledge, or its agent may not yet have
// ended the attempt from before the recovery.
func (sn *Snapshot) Uncertain(t *task.Task) bool {
	return !isNewCopy(sn.copyOf, sn.incarnation) && uncertainSince(sn.recoveredAt, t)
}

func uncertainSince(recoveredAt uint64, t *task.Task) bool {
	if t.State != task.Pending || t.Seq >= recoveredAt<<ordinalBits {
		return false
	}
	if t.Recovery != "" {
		return t.Recovery != task.RecoverySaved
	}
	n := len(t.Attempts)
	return n == 0 || t.Attempts[n-1].Epoch>>ordinalBits <= recoveredAt // Recovered sets this epoch on live attempts
}

// Counts returns the totals.
func (sn *Snapshot) Counts() Counts { return sn.counts }

// Over returns the tasks that the last log entry finished, including those that it also
// removed.
func (sn *Snapshot) Over() []*task.Task { return sn.justFinished }

// Task finds a task, or returns nil. A finished task is unmarshalled on every call, which
// takes some microseconds.
func (sn *Snapshot) Task(id task.ID) *task.Task {
	return sn.byFixedID(toFixedID(id))
}

func (sn *Snapshot) byFixedID(id fixedID) *task.Task {
	if t, ok := sn.tasks.Get(id[:]); ok {
		return t
	}
	if p, ok := sn.packed.Get(packedTask{id: id}); ok {
		return p.unpack()
	}
	return nil
}

// bySeq finds a task by its Seq, or returns nil.
func (sn *Snapshot) bySeq(seq uint64) *task.Task {
	a, ok := sn.accepted.Get(seqEntry{seq: seq})
	if !ok {
		return nil
	}
	return sn.byFixedID(a.id)
}

// WatchTask returns a task and a channel that closes when it changes. While the task is
// unknown, or after it has finished, the channel also closes for other tasks, perhaps
// many times a second.
func (sn *Snapshot) WatchTask(id task.ID) (*task.Task, <-chan struct{}) {
	n := toFixedID(id)
	t, changed := sn.tasks.Watch(n[:])
	if t == nil {
		t = sn.Task(id)
	}
	return t, changed
}

// Watch returns a channel that closes when any task changes.
func (sn *Snapshot) Watch() <-chan struct{} { return sn.tasks.WatchPrefix(nil) }

// ByKey finds an owner's task by its idempotency key, or returns nil.
func (sn *Snapshot) ByKey(owner, key string) *task.Task {
	k, ok := sn.keys.Get(keyOf(owner, key))
	if !ok {
		return nil
	}
	return sn.byFixedID(k.id)
}

// Newest iterates over the tasks accepted before the given Seq, latest first; 0 starts
// with the latest of all. It skips most finished tasks that lack one of the traits. Every other one
// is unmarshalled, see Task.
func (sn *Snapshot) Newest(before uint64, traits ...Traits) iter.Seq[*task.Task] {
	return func(yield func(*task.Task) bool) {
		// For 0 this wraps around to the greatest possible Seq.
		sn.accepted.Descend(seqEntry{seq: before - 1}, func(a seqEntry) bool {
			return a.traits.lack(traits) || yield(sn.byFixedID(a.id))
		})
	}
}

// NewestOf is Newest for the tasks of one owner. Its cost does not depend on the number
// of other owners' tasks.
func (sn *Snapshot) NewestOf(owner string, before uint64, traits ...Traits) iter.Seq[*task.Task] {
	return func(yield func(*task.Task) bool) {
		last := ownedBy(owner, before-1)
		sn.owners.Descend(last, func(o ownerEntry) bool {
			if o.owner != last.owner {
				return false
			}
			if o.traits.lack(traits) {
				return true
			}
			t := sn.bySeq(o.seq)
			return t.Owner != owner || yield(t)
		})
	}
}

// Unfinished iterates over the tasks that have not finished, in no particular order.
func (sn *Snapshot) Unfinished() iter.Seq[*task.Task] { return sn.tasks.Values(nil) }

// UnfinishedTask is Task, but returns nil for a finished one, which would have to be decoded.
func (sn *Snapshot) UnfinishedTask(id task.ID) *task.Task {
	key := toFixedID(id)
	t, _ := sn.tasks.Get(key[:])
	return t
}

// Pending iterates over the tasks that wait for a node, first accepted first. Those that
// back off are not among them.
func (sn *Snapshot) Pending() iter.Seq[*task.Task] {
	return func(yield func(*task.Task) bool) {
		sn.pending.Scan(func(p pendingEntry) bool { return yield(p.task) })
	}
}

// WatchPending returns a channel that closes when the set of pending tasks changes, or the result of CeilingsOf.
func (sn *Snapshot) WatchPending() <-chan struct{} { return sn.pendingChanged }

// Spooled iterates over those results of task.Task.AllOutput that are partly or wholly on an agent. The task that
// has finished last comes first, and unfinished tasks come last.
func (sn *Snapshot) Spooled() iter.Seq[*task.Task] {
	return func(yield func(*task.Task) bool) {
		sn.spooled.Reverse(func(p timeEntry) bool {
			for held := range sn.bySeq(p.seq).AllOutput() {
				if held.Result.OutputAddr != "" && !yield(held) {
					return false
				}
			}
			return true
		})
	}
}

// Deadlines iterates over the tasks that have a Deadline, the earliest first.
func (sn *Snapshot) Deadlines() iter.Seq2[time.Time, *task.Task] {
	return func(yield func(time.Time, *task.Task) bool) {
		sn.due.Scan(func(p timeEntry) bool {
			return yield(time.Unix(0, p.at).UTC(), sn.bySeq(p.seq))
		})
	}
}

// Node finds a node, or returns nil.
func (sn *Snapshot) Node(id task.NodeID) *task.Node {
	e, _ := sn.nodes.Get(nodeEntry{id: id})
	return e.node
}

// Nodes iterates over the known nodes, by ID.
func (sn *Snapshot) Nodes() iter.Seq[*task.Node] { return nodesIn(sn.nodes) }

// NodesSince iterates over the nodes that changed after the log entry with the given
// index, including changes of their reserved resources. Its cost depends only on the
// number of changed nodes. Removed nodes are not reported, because they had already stopped
// accepting tasks. A Restore changes all nodes.
func (sn *Snapshot) NodesSince(index uint64) iter.Seq[*task.Node] {
	return func(yield func(*task.Node) bool) {
		sn.touched.Ascend(nodeEntry{index: index + 1}, func(e nodeEntry) bool { return yield(e.node) })
	}
}

// WatchNodes returns a channel that closes when any node changes, including its reserved
// resources.
func (sn *Snapshot) WatchNodes() <-chan struct{} { return sn.nodesChanged }

// On iterates over the tasks whose live attempt is on the node, by ID.
func (sn *Snapshot) On(node task.NodeID) iter.Seq[*task.Task] { return sn.liveBelow(nodePrefix(node)) }

// Live iterates over the tasks that are assigned or running, by node and ID.
func (sn *Snapshot) Live() iter.Seq[*task.Task] { return sn.liveBelow(nil) }

func (sn *Snapshot) liveBelow(prefix []byte) iter.Seq[*task.Task] {
	return func(yield func(*task.Task) bool) {
		for t := range sn.on.Values(prefix) {
			if t != nil && !yield(t) { // nil is the node's own entry
				return
			}
		}
	}
}

// WatchOn returns a channel that closes when the tasks On a node change. While the node
// is unknown it may also close for other nodes.
func (sn *Snapshot) WatchOn(node task.NodeID) <-chan struct{} {
	return sn.on.WatchPrefix(nodePrefix(node))
}

// treeWatch is closed when a B-tree changes.
type treeWatch chan struct{}

// follow sets w, the watch of a new snapshot. It is the previous snapshot's watch unless the
// tree has changed. The returned function wakes the watchers of the previous snapshot.
func (w *treeWatch) follow(before treeWatch, changed bool) (wake func()) {
	if *w = before; !changed {
		return func() {}
	}
	*w = make(treeWatch)
	return func() { close(before) }
}
