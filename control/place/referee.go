package place

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"ecs/control/state"
	"ecs/internal/task"
)

const (
	// maxPassedOn limits how often a task that has failed to start may be tried again without using up one of its
	// retries. The limit applies to the task's whole life.
	maxPassedOn = 2 * (usualTries + panelSize)
	// maxPulling limits how much time a task may lose to image pulls that time out. If at least two pulls have timed
	// out, and their attempts took maxPulling in total, no further node is tried. The image is probably too large.
	maxPulling = 10 * time.Minute
	// A node is not blamed for a failed start if another node had the same failure at about the same time. That points
	// to a common cause, such as a registry outage. "About the same time" is a period that begins sharedWithin before
	// the failed attempt was placed, and lasts until now.
	sharedWithin = 10 * time.Second
	// A batch in which no item has ever started is probably misconfigured. Its failed items are no longer tried on
	// other nodes once one of these conditions holds:
	//   - hopelessItems items have failed on every node that they tried.
	//   - Items have failed on hopelessNodes nodes, and on more than three quarters of the nodes that could run them.
	hopelessItems, hopelessNodes = 8, 20
	// To bound its memory use, a Referee remembers at most this many failed starts, batches, and failure reasons per
	// batch.
	rememberedFailures, rememberedBatches, rememberedReasons = 1 << 15, 1 << 10, 32
)

// Referee makes two decisions for the leader. When a task fails to start, the Referee decides whether another node
// should try. When the task then starts elsewhere, the Referee decides whether the earlier nodes are to blame for their
// failures.
//
// The Referee's records are not replicated, and each leader begins with an empty Referee. That is acceptable, because
// the records only help to avoid needless attempts and wrong blame. A Referee is safe for concurrent use.
type Referee struct {
	mu       sync.Mutex
	failures *simplelru.LRU[failureKey, *failure]
	batches  *simplelru.LRU[task.ID, *batchRecord]
}

// failureKey identifies a kind of failed start: the node, the group of tasks affected (such as one owner's tasks with
// one image), and the outcome. An empty node means that a task has failed in this way on every node that it tried.
type failureKey struct {
	node    task.NodeID
	work    task.Work
	outcome task.Outcome
}

func keyOf(t *task.Task, node task.NodeID, o task.Outcome) failureKey {
	return failureKey{node, task.WorkOf(t, o), o}
}

// failure describes the most recent failed start with a given failureKey.
type failure struct {
	at     time.Time
	start  uint64 // start is a hash of the task's image, program, user and working directory.
	healed bool   // healed means that the node has since started the same program successfully.
	// diskWasShort means that the node was short of disk space. The node is not blamed for such a failure, because it
	// stops taking tasks by itself until it has space again.
	diskWasShort bool
}

// batchRecord records the failed starts of a batch's items.
type batchRecord struct {
	started bool
	nodes   map[task.NodeID]bool
	givenUp int
	// reasons maps an error message to its outcome. It holds the failures of the items that no node could start.
	reasons map[string]task.Outcome
}

// NewReferee returns a Referee with no failures recorded yet.
func NewReferee() *Referee {
	// NewLRU fails only for a size below 1.
	failures, _ := simplelru.NewLRU[failureKey, *failure](rememberedFailures, nil)
	batches, _ := simplelru.NewLRU[task.ID, *batchRecord](rememberedBatches, nil)
	return &Referee{failures: failures, batches: batches}
}

// Complete adds the leader's decisions to an agent's report (a state.Progress or state.Finish), and returns the report.
// If the task has failed to start, Complete sets the report's field PassOn, which says whether another node should try.
// If the task has started, Complete sets the field Disproves, which lists the earlier attempts that failed through the
// fault of their node.
func (f *Referee) Complete(sn *state.Snapshot, report state.Command, now time.Time) state.Command {
	starting := func(id task.AttemptID) *task.Task {
		if t := sn.UnfinishedTask(id.Task); t != nil && t.State == task.Assigned && t.IsLive(id.Attempt) && sn.LogVersion() >= state.LogVersionPassOn {
			return t
		}
		return nil
	}
	switch c := report.(type) {
	case state.Progress:
		if t := starting(c.AttemptID); t != nil {
			c.Disproves = f.started(t)
		}
		return c
	case state.Finish:
		switch t := starting(c.AttemptID); {
		case t == nil, c.Result.Blame == task.BlameTask:
		case c.Result.NeverStarted():
			c.PassOn = f.failed(sn, t, &c.Result, now)
		case !c.StartedAt.IsZero():
			c.Disproves = f.started(t)
		}
		return c
	}
	return report
}

// failed records that the task's current attempt has failed to start. It reports whether another node should try.
func (f *Referee) failed(sn *state.Snapshot, t *task.Task, r *task.Result, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	last := *t.Live()
	last.Outcome, last.Reason, last.EndedAt = r.Outcome, r.Reason, now
	d := detour{task: t, failed: append(slices.Clip(t.PassedOn()), last)}
	f.failures.Add(keyOf(t, last.Node, r.Outcome), &failure{at: now, start: startOf(&t.Spec), diskWasShort: r.Blame == task.BlameDisk})
	batch := f.batchOf(sn, t)
	if !batch.hopeless(sn, d, r) && worthPassingOn(sn, d, r) {
		return true
	}
	if len(d.failed) > 1 {
		f.failures.Add(keyOf(t, "", r.Outcome), &failure{at: now, start: startOf(&t.Spec)})
		batch.giveUp(d)
	}
	return false
}

// worthPassingOn reports whether a further attempt has a chance to start the task. r is the result of the last failed
// attempt.
func worthPassingOn(sn *state.Snapshot, d detour, r *task.Result) bool {
	t, last := d.task, d.failed[len(d.failed)-1]
	free := 0
	for i := range t.Attempts {
		if t.Attempts[i].PassedOn {
			free++
		}
	}
	repeated := slices.ContainsFunc(d.failed[:len(d.failed)-1], func(a task.Attempt) bool { return a.Node == last.Node && a.Outcome == last.Outcome })
	mistake, retried := d.mistake(sn) != nil, !t.RunsOnce() && t.Spec.InfrastructureRetries > 0
	// tookFiles is true if the client may already have sent the task's input files to the failed attempt. The client
	// sends them once the attempt has its image, which a non-empty ImageDigest shows. A new attempt would need the
	// files again. The client does not expect that if the task has no retries, and would not send them twice.
	tookFiles := t.Spec.AwaitFiles && t.Batch == "" && t.StoredFiles == nil && r.ImageDigest != ""
	if len(d.failed) >= usualTries+panelSize || free >= maxPassedOn || mistake && repeated || tookFiles && (mistake || !retried) {
		return false
	}
	if n, took := d.timeOf(task.PullTimedOut); n > 1 && took >= maxPulling {
		return false
	}
	best := d.best(sn)
	if _, took := d.timeOf(task.Interrupted); mistake {
		return best == untried || best == interruptedOnce && took < slowStart
	}
	// Returning true gives the task another attempt without using up a retry. best rates the most promising node:
	//   - If that node is untried, return true.
	//   - If it is ruledOut, then every node has already failed to start the task, so return false.
	//   - Otherwise return true, unless the start was interrupted and the task has retries. Such a task should use a
	//     retry, except with Spec.Exec, because a client's exec call may be waiting for the task to start.
	return best == untried || best != ruledOut && (r.Outcome != task.Interrupted || !retried || t.Spec.Exec)
}

// timeOf returns how many of the failed attempts had outcome o, and how long these attempts have taken together.
func (d detour) timeOf(o task.Outcome) (n int, took time.Duration) {
	for _, a := range d.failed {
		if a.Outcome == o {
			n, took = n+1, took+a.EndedAt.Sub(a.PlacedAt)
		}
	}
	return n, took
}

// StartedOffline records that a node could not reach the registry, but has started an attempt from a cached image. Call
// StartedOffline before passing the report of that start to Complete.
//
// Normally, when a task starts, the nodes that failed to start it earlier are blamed. That would be wrong for nodes
// that could not reach the registry either. StartedOffline therefore records a registry failure for this node too,
// because no node is blamed for a failure that this node shares.
func (f *Referee) StartedOffline(sn *state.Snapshot, id task.AttemptID, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if t := sn.UnfinishedTask(id.Task); t != nil && t.IsLive(id.Attempt) {
		for _, o := range []task.Outcome{task.ImageUnavailable, task.PullTimedOut} {
			f.failures.Add(keyOf(t, t.Live().Node, o), &failure{at: now})
		}
	}
}

// failedStarts lists the outcomes of a failed start after which another node may try the task.
var failedStarts = []task.Outcome{task.ImageNotFound, task.ImageDenied, task.ImageUnavailable, task.ImageInvalid, task.PullTimedOut, task.StartFailed, task.Interrupted}

// started records that the task's current attempt has started. It returns the numbers of the earlier attempts that have
// failed through the fault of their node.
func (f *Referee) started(t *task.Task) (disproved []int32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	live := t.Live()
	if b, ok := f.batches.Peek(t.Batch); ok {
		b.started = true
		// All items of a batch use the same image, and this start shows that the image works. So forget the failures
		// that concern the image. Keep those with outcome StartFailed: items can run different programs, and this start
		// does not show that the other programs work.
		maps.DeleteFunc(b.reasons, func(_ string, o task.Outcome) bool { return o != task.StartFailed })
	}
	if f.failures.Len() > 0 {
		for _, o := range failedStarts {
			if own, ok := f.failures.Peek(keyOf(t, live.Node, o)); ok && live.PlacedAt.After(own.at) && own.start == startOf(&t.Spec) {
				own.healed = true
			}
		}
	}
	for _, a := range t.PassedOn() {
		shared := func(node task.NodeID) bool {
			other, ok := f.failures.Peek(keyOf(t, node, a.Outcome))
			return ok && other.at.After(a.PlacedAt.Add(-sharedWithin)) && (a.Outcome != task.StartFailed || other.start == startOf(&t.Spec))
		}
		own, known := f.failures.Peek(keyOf(t, a.Node, a.Outcome))
		excused := known && (own.healed || own.diskWasShort) || t.Spec.Pull == task.PullNever && a.Outcome == task.ImageNotFound
		if a.Node != live.Node && !excused && !shared(live.Node) && !shared("") {
			disproved = append(disproved, int32(a.Number))
		}
	}
	return disproved
}

// batchOf returns the record of a task's batch, or nil if the task does not belong to a batch.
func (f *Referee) batchOf(sn *state.Snapshot, t *task.Task) *batchRecord {
	batch := sn.Batch(t.Batch)
	if batch == nil {
		return nil
	}
	b, ok := f.batches.Get(t.Batch)
	if !ok {
		b = &batchRecord{started: batch.Succeeded > 0, nodes: map[task.NodeID]bool{}, reasons: map[string]task.Outcome{}}
		f.batches.Add(t.Batch, b)
	}
	return b
}

// hopeless records that an item of the batch has failed to start. It reports whether trying another node is pointless,
// judging by the failures of the batch's other items. b may be nil.
func (b *batchRecord) hopeless(sn *state.Snapshot, d detour, r *task.Result) bool {
	switch {
	case b == nil:
		return false
	case b.reasons[r.Reason] == r.Outcome:
		return true
	case b.started:
		return false
	case b.givenUp >= hopelessItems:
		// Many items have failed, so the batch itself is probably wrong. Give up if this item has the same outcome as
		// one of those items. A different outcome may come from a broken node, so try another node in that case.
		// Otherwise the user would see the node's error instead of the batch's real mistake.
		return slices.Contains(slices.Collect(maps.Values(b.reasons)), r.Outcome)
	}
	if b.nodes[d.task.Live().Node] = true; len(b.nodes) < hopelessNodes {
		return false
	}
	all := 0
	for n := range sn.Nodes() {
		if d.mayWaitFor(n) {
			all++
		}
	}
	return 4*len(b.nodes) > 3*all
}

// giveUp is called when a batch item has failed to start several times and gets no further attempt. It records the
// failure reasons, so that other items with the same failure can be given up sooner. It skips failures that seem to be
// the fault of a single node. b may be nil.
func (b *batchRecord) giveUp(d detour) {
	if b == nil {
		return
	}
	agreed := false
	for i, a := range d.failed {
		confirms := func(other task.Attempt) bool {
			return other.Outcome == a.Outcome && (other.Node != a.Node || !b.started)
		}
		if slices.ContainsFunc(d.failed[:i], confirms) || a.Outcome.LikelyMistake() && !b.started {
			if agreed = true; len(b.reasons) < rememberedReasons {
				b.reasons[a.Reason] = a.Outcome
			}
		}
	}
	if agreed {
		b.givenUp++
	}
}
