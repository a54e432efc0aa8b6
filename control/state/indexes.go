package state

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash/maphash"
	"time"

	"ecs/control/state/tree"
	"ecs/internal/task"
)

// An index whose entries are not watched one by one is a copy-on-write B-tree. An entry takes
// about 50 bytes there, but 450 in a radix tree, which allocates two channels for each entry.
// Finished tasks are in B-trees too; change.removeUnfinished explains how they are watched.
// Entries refer to finished tasks by number or ID, so that the garbage collector need not scan them.

// timeEntry is a task's entry in an index by time.
type timeEntry struct {
	at  int64
	seq uint64
}

func (a timeEntry) less(b timeEntry) bool {
	if a.at != b.at {
		return a.at < b.at
	}
	return a.seq < b.seq
}

// seqEntry finds a task by its Seq.
type seqEntry struct {
	seq    uint64
	id     fixedID
	traits Traits // zero until the task has finished
}

func (a seqEntry) less(b seqEntry) bool { return a.seq < b.seq }

// pendingEntry is a task that waits for a node, or for its files.
type pendingEntry struct {
	seq  uint64
	task *task.Task
}

func (a pendingEntry) less(b pendingEntry) bool { return a.seq < b.seq }

// ownerEntry is a task's entry in the index by owner. owner is a hash that is only valid
// in this process, and two owners may have the same one.
type ownerEntry struct {
	owner, seq uint64
	traits     Traits // as in seqEntry
}

var ownerSeed = maphash.MakeSeed()

func ownedBy(owner string, seq uint64) ownerEntry {
	return ownerEntry{owner: maphash.String(ownerSeed, owner), seq: seq}
}

func (a ownerEntry) less(b ownerEntry) bool {
	if a.owner != b.owner {
		return a.owner < b.owner
	}
	return a.seq < b.seq
}

// keyEntry finds a task by its owner and idempotency key.
type keyEntry struct {
	sum [16]byte
	id  fixedID
}

// keyOf hashes an owner and an idempotency key. All control nodes must compute the same
// hash, because it decides what is a repeated request. Half of a SHA-256 is enough
// against collisions.
func keyOf(owner, key string) keyEntry {
	text := binary.LittleEndian.AppendUint64(make([]byte, 0, 512), uint64(len(owner)))
	sum := sha256.Sum256(append(append(text, owner...), key...))
	return keyEntry{sum: [16]byte(sum[:])}
}

func (a keyEntry) less(b keyEntry) bool { return bytes.Compare(a.sum[:], b.sum[:]) < 0 }

// indexes are the indexes as the writer sees them. Readers use the published copies in a
// snapshot.
type indexes struct {
	packed   tree.Index[packedTask]    // finished tasks by ID
	accepted tree.Index[seqEntry]      // by Seq
	owners   tree.Index[ownerEntry]    // by owner and Seq
	keys     tree.Index[keyEntry]      // by owner and idempotency key
	ended    tree.Index[endedEntry]    // finished tasks by Records and UnusedSince
	spooled  tree.Index[timeEntry]     // finished tasks with output on an agent, by FinishedAt
	due      tree.Index[timeEntry]     // by Deadline
	pending  tree.Index[pendingEntry]  // waiting tasks by Seq
	byNeed   tree.Index[queueEntry]    // waiting tasks and stale entries by owner, need, priority and Seq
	lines    tree.Index[queueEntry]    // the same by owner, priority and Seq
	touched  tree.Index[nodeEntry]     // nodes by the log entry that last changed them
	nodes    tree.Index[nodeEntry]     // by ID; gets new reservations only in commit
	nodeByID map[task.NodeID]nodeEntry // the same, for quicker reading
	waiting  tree.Index[waitingEntry]  // records of the owners with unfinished tasks, by name

	unsupplied tree.Index[pendingEntry] // see Snapshot.Unsupplied

	recordTotals tree.Index[Records] // by owner
	stored       tree.Index[Stored]  // by owner
	usage        tree.Index[*Usage]  // by day and owner; it is no index of other data, so snapshots contain it

	images    imageIndexes  // snapshots contain these too
	backups   backupIndexes // and these
	secrets   tree.Index[*Secret]
	schedules scheduleIndexes

	batchIndex batchIndexes
}

func newIndexes() *indexes {
	return &indexes{
		secrets:  tree.NewIndex(degree, (*Secret).isBefore),
		packed:   tree.NewIndex(degree, packedTask.less),
		accepted: tree.NewIndex(degree, seqEntry.less),
		owners:   tree.NewIndex(degree, ownerEntry.less),
		keys:     tree.NewIndex(degree, keyEntry.less),
		ended:    tree.NewIndex(degree, endedEntry.less),
		spooled:  tree.NewIndex(degree, timeEntry.less),
		due:      tree.NewIndex(degree, timeEntry.less),
		pending:  tree.NewIndex(degree, pendingEntry.less),
		byNeed:   tree.NewIndex(smallDegree, queueEntry.less),
		lines:    tree.NewIndex(smallDegree, queueEntry.before),
		touched:  tree.NewIndex(smallDegree, nodeEntry.changedBefore),
		nodes:    tree.NewIndex(smallDegree, nodeEntry.less),
		nodeByID: make(map[task.NodeID]nodeEntry),
		waiting:  tree.NewIndex(degree, waitingEntry.less),

		unsupplied: tree.NewIndex(degree, pendingEntry.less),

		recordTotals: tree.NewIndex(smallDegree, Records.less),
		batchIndex:   newBatchIndexes(),
		stored:       tree.NewIndex(smallDegree, Stored.less),
		usage:        tree.NewIndex(smallDegree, (*Usage).less),

		images:    newImageIndexes(),
		schedules: newScheduleIndexes(),
		backups:   backupIndexes{held: tree.NewIndex(degree, heldFolder.less)},
	}
}

// A degree of 16 makes the B-tree nodes that a change copies about 1 KiB large.
const degree = 16

// smallDegree is for the trees of the cluster's nodes and of the queues. Their changes are
// scattered, so nearly every change copies a leaf.
const smallDegree = 6

// Deadline returns when the leader next has to act on a task, if ever:
//   - A pending task reaches its queue limit or its total limit.
//   - A task that backs off returns to the queue.
//   - A running task reaches its total limit.
//   - A paused task expires.
//   - A finished task may be forgotten.
func Deadline(t *task.Task) (time.Time, bool) {
	limits := t.Spec.Timeouts
	var at time.Time
	switch {
	case t.State == task.Finished:
		return t.FinishedAt.Add(t.Spec.Retention), t.Spec.Retention > 0
	case t.StopAs != "":
		return at, false // it was asked to stop already
	case t.Paused != nil:
		return t.Expires(), true
	case t.Held():
		return at, false
	}
	at = t.Deadline()
	if t.BackingOff {
		if again := t.RetryAt(); at.IsZero() || again.Before(at) {
			at = again
		}
		return at, true
	}
	if t.State == task.Pending && limits.Queue > 0 && !t.Moving() {
		if queue := QueuedSince(t).Add(limits.Queue); at.IsZero() || queue.Before(at) {
			at = queue
		}
	}
	return at, !at.IsZero()
}

// QueuedSince returns when a pending task was last queued: when it was accepted, when its
// last attempt was lost, when its backoff ended, or when it was resumed or released.
func QueuedSince(t *task.Task) time.Time {
	since := t.SubmittedAt
	if n := len(t.Attempts); n > 0 {
		last := &t.Attempts[n-1]
		since = last.EndedAt
		if last.RetryAt.After(since) {
			since = last.RetryAt
		}
	}
	if t.Hold.ReleasedAt.After(since) {
		return t.Hold.ReleasedAt
	}
	return since
}
