package state

import (
	"time"

	"ecs/control/state/tree"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// stamped is a command with the time and the log version that its proposer gave it.
type stamped struct {
	Command
	now        time.Time
	logVersion uint32
}

// change collects what the commands of one log entry do to the previous snapshot. Its
// methods keep the indexes consistent with the tasks and nodes.
type change struct {
	before       *Snapshot
	limits       Limits
	index        uint64
	ordinal      uint64 // of the command that is being applied
	spare        int    // how many ordinals the commands leave for the items of batches
	now          time.Time
	logVersion   uint32 // of that command
	counts       Counts
	justFinished []*task.Task // by this entry, like departed
	departed     []Departures
	forgotten    []task.ID                  // see Snapshot.Forgotten
	history      []*ecsv1.OwnerHistory      // see Snapshot.History
	recounted    map[string]*OwnerRecord    // see changeWaiting
	reserved     map[task.NodeID]*task.Node // see reserve
	lastUsage    *Usage                     // the last result of usageOn, which no snapshot shares yet

	cluster     string
	incarnation uint64
	recovery    string
	recoveredAt uint64
	inUse       logVersionInUse
	copyOf      string
	storeNotes  NoteStore
	settings    *Settings
	pools       task.Pools
	signingKeys *SigningKeys
	lastQueued  uint64
	recent      *ownerChange
	deliveries  deliveries

	tasks    tree.Txn[*task.Task]
	on       tree.Txn[*task.Task]
	prewarms []Prewarm
	access   accessChange
	gossip   gossipChange
	batches  batchChange
	*indexes
}

func newChange(before *Snapshot, x *indexes, lim Limits, index uint64) *change {
	return &change{
		before:    before,
		limits:    lim,
		index:     index,
		counts:    before.counts,
		recounted: make(map[string]*OwnerRecord),
		reserved:  make(map[task.NodeID]*task.Node),

		cluster:     before.cluster,
		incarnation: before.incarnation,
		recovery:    before.recovery,
		recoveredAt: before.recoveredAt,
		inUse:       before.inUse,
		copyOf:      before.copyOf,
		storeNotes:  before.storeNotes,
		settings:    before.settings,
		pools:       before.pools,
		signingKeys: before.signingKeys,
		lastQueued:  before.queues.lastQueued,
		recent:      before.queues.recent,
		deliveries:  before.deliveries,

		tasks:    before.tasks.Txn(),
		on:       before.on.Txn(),
		prewarms: before.prewarms,
		access:   before.accessRecord.change(),
		gossip:   before.gossipRecord.change(),
		batches:  batchChange{byID: before.batches.Txn()},
		indexes:  x,
	}
}

// commit returns the next snapshot, and a function that wakes the watchers of the
// previous one. Call that function after publishing the snapshot.
func (c *change) commit() (*Snapshot, func()) {
	c.storeWaiting()
	c.storeReserved()
	sn := &Snapshot{
		index:  c.index,
		counts: c.counts,

		cluster:     c.cluster,
		incarnation: c.incarnation,
		recovery:    c.recovery,
		recoveredAt: c.recoveredAt,
		inUse:       c.inUse,
		copyOf:      c.copyOf,
		storeNotes:  c.storeNotes,
		settings:    c.settings,
		pools:       c.pools,
		signingKeys: c.signingKeys,

		justFinished: c.justFinished,
		departed:     c.departed,
		forgotten:    c.forgotten,
		history:      c.history,
		deliveries:   c.deliveries,

		tasks:    c.tasks.Commit(),
		on:       c.on.Commit(),
		prewarms: c.prewarms,
		batches:  c.batches.byID.Commit(),

		accessRecord: c.access.commit(),
		gossipRecord: c.gossip.commit(),
	}
	sn.publish(c.indexes)
	sn.queues.lastQueued, sn.queues.recent = c.lastQueued, c.recent
	wakePending := sn.pendingChanged.follow(c.before.pendingChanged, sn.pending != c.before.pending || sn.ceilings != c.before.ceilings)
	wakeUnsupplied := sn.unsuppliedChanged.follow(c.before.unsuppliedChanged, sn.unsupplied != c.before.unsupplied)
	wakeNodes := sn.nodesChanged.follow(c.before.nodesChanged, sn.nodes != c.before.nodes || !identical(sn.pools, c.before.pools))
	wakeDeliveries := sn.deliveriesChanged.follow(c.before.deliveriesChanged, sn.deliveries != c.before.deliveries)
	sameSettings := sn.settings == c.before.settings && sn.inUse == c.before.inUse && sn.signingKeys == c.before.signingKeys
	wakeSettings := sn.settingsChanged.follow(c.before.settingsChanged, !sameSettings)
	wakeSecrets := sn.secrets.changed.follow(c.before.secrets.changed, sn.secrets.byName != c.before.secrets.byName)
	return sn, func() {
		wakeSecrets()
		wakeSettings()
		wakeDeliveries()
		c.tasks.Notify()
		wakePending()
		wakeUnsupplied()
		c.on.Notify()
		wakeNodes()
		c.access.notify()
		c.gossip.notify()
		c.batches.byID.Notify()
	}
}

// nextSeq returns a number that is greater for every later command of the log.
func (c *change) nextSeq() uint64 { return c.index<<ordinalBits | c.ordinal }

func (c *change) task(id task.ID) *task.Task { return c.byFixedID(toFixedID(id)) }

func (c *change) byFixedID(id fixedID) *task.Task {
	if t, ok := c.tasks.Get(id[:]); ok {
		return t
	}
	if p, ok := c.packed.Current().Get(packedTask{id: id}); ok {
		return p.unpack()
	}
	return nil
}

func (c *change) byKey(owner, key string) *task.Task {
	k, ok := c.keys.Current().Get(keyOf(owner, key))
	if !ok {
		return nil
	}
	return c.byFixedID(k.id)
}

// liveOn lists the tasks whose live attempt is on the node, by ID. The caller may change
// them during the iteration.
func (c *change) liveOn(node task.NodeID) []*task.Task {
	var live []*task.Task
	for t := range c.on.Values(nodePrefix(node)) {
		if t != nil { // nil is the node's own entry, see putNode
			live = append(live, t)
		}
	}
	return live
}

// liveTask returns the task whose live attempt has this ID, or nil.
func (c *change) liveTask(id task.AttemptID) *task.Task {
	t := c.task(id.Task)
	if t == nil {
		return nil
	}
	if live := t.Live(); live == nil || live.AttemptID(t.ID) != id {
		return nil
	}
	return t
}

// add inserts a new task.
func (c *change) add(t *task.Task) {
	c.list(t)
	c.countStored(t.Owner, StoredBytes(t))
	c.countComing(nil, t)
	if t.State != task.Finished {
		c.useImage(t, 1)
		c.useSaved(t, 1)
	}
	if t.Key != "" {
		k := keyOf(t.Owner, t.Key)
		k.id = toFixedID(t.ID)
		c.keys.Insert(k)
	}
	c.store(t)
	c.addToIndexes(t)
	c.indexSpooled(nil, t)
}

// list enters a task into the indexes by Seq, or updates its entries.
func (c *change) list(t *task.Task) {
	owned := ownedBy(t.Owner, t.Seq)
	if t.State == task.Finished {
		owned.traits = traitsOf(t)
	}
	c.owners.Insert(owned)
	c.accepted.Insert(seqEntry{seq: t.Seq, id: toFixedID(t.ID), traits: owned.traits})
}

// put replaces a task by its changed copy.
func (c *change) put(old, t *task.Task) {
	c.isolate(t)
	c.countStored(t.Owner, StoredBytes(t)-StoredBytes(old))
	c.countComing(old, t)
	c.indexSpooled(old, t)
	if a, b := old.Live(), t.Live(); a != nil && b != nil && a.Node == b.Node {
		c.on.Insert(liveKey(b.Node, t.ID), t) // no other index changes
		c.moveDeadline(old, t)
	} else {
		c.removeFromIndexes(old)
		c.addToIndexes(t)
	}
	if t.State == task.Finished {
		c.removeUnfinished(t)
		c.list(t)
	}
	c.store(t)
}

// indexSpooled updates the index for Snapshot.Spooled. Either task may be nil.
func (c *change) indexSpooled(old, t *task.Task) {
	if old != nil && isSpooled(old) {
		c.spooled.Remove(timeEntry{at: wire.FromTime(old.FinishedAt), seq: old.Seq})
	}
	if t != nil && isSpooled(t) {
		c.spooled.Insert(timeEntry{at: wire.FromTime(t.FinishedAt), seq: t.Seq})
	}
}

// store makes a task available by its ID.
func (c *change) store(t *task.Task) {
	c.trackUnsupplied(t)
	if t.State == task.Finished {
		c.packed.Insert(pack(t))
	} else {
		n := toFixedID(t.ID)
		c.tasks.Insert(n[:], t)
	}
}

// removeUnfinished removes a finished task from the tree of unfinished ones, and wakes
// its watchers. A reader that began to watch after the task had finished watches the place
// in that tree where the task would be. Inserting and deleting the task wakes that reader.
func (c *change) removeUnfinished(t *task.Task) {
	n := toFixedID(t.ID)
	if _, was := c.tasks.Delete(n[:]); !was {
		c.tasks.Insert(n[:], t)
		c.tasks.Delete(n[:])
	}
}

// removeTask removes a task, and gives up its output and files.
func (c *change) removeTask(t *task.Task) {
	if mayHaveObjects(t) {
		c.giveUp(folderOf(t.ID, t))
	}
	c.countStored(t.Owner, -StoredBytes(t))
	c.removeRecord(t)
}

// removeRecord removes a task from all indexes.
func (c *change) removeRecord(t *task.Task) {
	c.removeFromIndexes(t)
	c.indexSpooled(t, nil)
	c.accepted.Remove(seqEntry{seq: t.Seq})
	c.owners.Remove(ownedBy(t.Owner, t.Seq))
	if t.Key != "" {
		c.keys.Remove(keyOf(t.Owner, t.Key))
	}
	c.removeUnfinished(t)
	c.packed.Remove(packedTask{id: toFixedID(t.ID)})
}

// addToIndexes adds a task to the counts and indexes of its state.
func (c *change) addToIndexes(t *task.Task) {
	c.countItem(t, 1)
	switch {
	case t.Paused != nil:
		c.counts.Paused++
	case t.Deferred():
		c.counts.BackingOff++
		c.counts.BackingOffBytes += Size(t)
		c.countWaiting(t, 1)
	case t.State == task.Pending:
		c.counts.Pending++
		c.counts.PendingBytes += Size(t)
		c.countWaiting(t, 1)
		c.enqueue(t)
	case t.State == task.Finished:
		c.countRecord(t, 1)
	default:
		live := t.Live()
		c.counts.Live++
		c.on.Insert(liveKey(live.Node, t.ID), t)
		c.reserve(live.Node, t.Spec.Resources, 1)
		c.countRunning(t, 1)
	}
	c.addDeadline(t)
}

// addDeadline enters a task into the index of deadlines, if it has one.
func (c *change) addDeadline(t *task.Task) {
	if at, ok := Deadline(t); ok && !c.livesWithBatch(t) {
		c.due.Insert(timeEntry{at: at.UnixNano(), seq: t.Seq})
	}
}

// removeFromIndexes is the inverse of addToIndexes.
func (c *change) removeFromIndexes(t *task.Task) {
	c.countItem(t, -1)
	switch {
	case t.Paused != nil:
		c.counts.Paused--
	case t.Deferred():
		c.counts.BackingOff--
		c.counts.BackingOffBytes -= Size(t)
		c.countWaiting(t, -1)
	case t.State == task.Pending:
		c.counts.Pending--
		c.counts.PendingBytes -= Size(t)
		c.countWaiting(t, -1)
		c.dequeue(t)
	case t.State == task.Finished:
		c.countRecord(t, -1)
	default:
		live := t.Live()
		c.counts.Live--
		c.on.Delete(liveKey(live.Node, t.ID))
		c.reserve(live.Node, t.Spec.Resources, -1)
		c.countRunning(t, -1)
	}
	if at, ok := Deadline(t); ok {
		c.due.Remove(timeEntry{at: at.UnixNano(), seq: t.Seq})
	}
}

// moveDeadline updates the deadline of a task that stays live.
func (c *change) moveDeadline(old, t *task.Task) {
	before, had := Deadline(old)
	after, has := Deadline(t)
	if had == has && before.Equal(after) {
		return
	}
	if had {
		c.due.Remove(timeEntry{at: before.UnixNano(), seq: old.Seq})
	}
	if has {
		c.due.Insert(timeEntry{at: after.UnixNano(), seq: t.Seq})
	}
}

// Size estimates the memory that an unfinished task uses, in bytes; a finished one uses
// less. It need not be exact, but must be the same on every control node and grow with
// the task.
func Size(t *task.Task) int64 {
	const fixed = 2 << 10 // structs, indexes, short strings
	n := fixed + len(t.CID) + len(t.Owner) + len(t.SubmittedBy) + len(t.Key) + len(t.BodyMAC) + 256*len(t.Attempts) + 8*len(t.Spec.RetryExitCodes)
	s := &t.Spec
	n += 8*len(s.PublicPorts) + len(s.PortHost) + secretUsesSize(s)
	n += len(s.Image) + len(s.Workdir) + len(s.User) + len(s.Secrets) + len(s.Stdin) + len(s.FilesTar) + len(t.Webhook)
	for i := range s.Files {
		n += 64 + len(s.Files[i].Path) + len(s.Files[i].Content)
	}
	for _, list := range [][]string{s.Command, s.Entrypoint, s.Env, s.CapAdd, s.Placement.Zones, s.SecretEnvNames, s.Outputs, s.AllowHosts} {
		for _, v := range list {
			n += 16 + len(v)
		}
	}
	for _, m := range s.Datasets {
		n += 32 + len(m.Name) + len(m.Path)
	}
	for _, c := range s.Placement.Constraints {
		n += 48 + 16*len(c.Values) + len(c.String())
	}
	for k, v := range s.Labels { // the order does not matter to a sum
		n += 48 + len(k) + len(v)
	}
	for i := range t.Attempts {
		if o := t.Attempts[i].Output; o != nil {
			n += 256 + len(o.Stdout.Tail) + len(o.Stderr.Tail)
		}
	}
	if r := t.Result; r != nil {
		n += 256 + len(r.Reason) + len(r.Stdout.Head) + len(r.Stderr.Head) + len(r.Stdout.Tail) + len(r.Stderr.Tail)
		for _, h := range r.RefusedHosts {
			n += 64 + len(h.Host) + len(h.Reason)
		}
		if r.Outputs != nil {
			n += 128 + 8*len(r.Outputs.Missing) + len(r.Outputs.Lost)
		}
	}
	return int64(n)
}
