package disk

import (
	"context"
	"fmt"
	"math"
	"time"

	"ecs/proto/api"
)

// A sandbox that writes too much is stopped, and is stopped again whenever its files grow by more than
// growthTolerance. The measures get harsher with the number of stops:
//
//  1. The processes that have written most are killed.
//  2. Writes are blocked as well.
//  3. From now on, all processes are killed.
const (
	blockingStop = 2
	killAllStop  = 3
	// maxBlockedGrowth is how many bytes a sandbox may write in spite of the block before it is ended.
	maxBlockedGrowth = 1 << 30
)

// Sandbox is a running sandbox. Its files are its owner's work, so it loses processes where another task is ended.
type Sandbox interface {
	// KillWriters kills the processes that have written much, or all but PID 1. It tells the owner why.
	KillWriters(ctx context.Context, why string, all bool)
	// BlockWrites keeps files from growing, or allows that again. The files can still be read and deleted.
	BlockWrites(block bool)
	// WasTold reports whether the owner has ever been told of a shortage, even by an earlier process of the agent.
	WasTold() bool
}

// restriction records what was done to a sandbox because of its files. Its sizes are results of weight.
type restriction struct {
	stops    int
	stopping bool  // see Task.Stopping
	lowest   int64 // the lowest size since the last stop
	endAbove int64 // the size at which the sandbox is ended; 0 until its writes are blocked
	writable bool  // its writes are certainly not blocked, not even by an earlier process of the agent
}

func (r *restriction) recordCount(size int64) {
	if r.stopping || size < r.lowest {
		r.lowest = size
	}
	if r.stopping && r.stops >= blockingStop && r.endAbove == 0 {
		r.endAbove = size + maxBlockedGrowth
	}
	r.stopping = false
}

// enforcer ends and restricts attempts, both for their own disk limits and for the actions of Decide.
type enforcer struct {
	counter *counter
}

// enforceLimits acts on the attempts that have exceeded their limits, and lifts the restrictions that are no longer
// needed. It returns how many bytes can be written before another attempt may reach its limit.
func (e enforcer) enforceLimits(ctx context.Context) (headroom int64) {
	headroom = math.MaxInt64
	for _, t := range e.counter.attempts {
		if !t.isRunning() {
			continue
		}
		if t.Sandbox != nil {
			e.updateRestriction(ctx, t)
		} else if t.exceedsLimit() {
			e.end(t, "it had "+t.describeExcess())
		}
		if t.Limit > 0 {
			headroom = min(headroom, t.Limit-t.written.Bytes)
		}
	}
	return headroom
}

func (t *tracked) exceedsLimit() bool { return t.Limit > 0 && t.written.Bytes > t.Limit }

func (t *tracked) describeExcess() string {
	return fmt.Sprintf("written %s into its container's files, and resources.disk allows %s",
		rounded(t.written.Bytes), api.Size(t.Limit))
}

// updateRestriction stops a sandbox that exceeds its limit or keeps writing, and lets it write again when it may.
func (e enforcer) updateRestriction(ctx context.Context, t *tracked) {
	r := &t.restriction
	if e.counter.since.IsZero() {
		t.askedAt = time.Time{} // Nobody needs its space any more.
	}
	if !r.writable && r.stops == 0 {
		r.writable = !t.Sandbox.WasTold()
	}
	size := weight(t.written)
	switch {
	case t.counting: // The next call acts on the result.
	case !t.exceedsLimit() && t.askedAt.IsZero():
		knownToBeWithinLimit := t.Limit == 0 || !t.countedAt.IsZero()
		if !r.writable && !e.counter.short && knownToBeWithinLimit {
			e.unblock(ctx, t)
		}
	case r.endAbove > 0 && size > r.endAbove:
		e.end(t, fmt.Sprintf("it had written %s into its container's files, "+
			"and kept writing although it was stopped %d times", rounded(t.written.Bytes), r.stops))
	case r.stops > 0 && size <= r.lowest+growthTolerance: // The last stop has worked.
	case t.exceedsLimit():
		e.stop(ctx, t, "this task has "+t.describeExcess())
	default:
		e.blockForNode(ctx, t, t.askedFor)
	}
}

// blockForNode carries out BlockSandbox. It skips the first stop, because the node has no space for a second try.
// It does nothing during a count, and Decide then repeats the action.
func (e enforcer) blockForNode(ctx context.Context, t *tracked, lacking Resource) {
	if t.counting {
		return
	}
	if t.askedAt.IsZero() {
		t.askedAt = time.Now()
	}
	t.askedFor = lacking
	stop := blockingStop
	why := fmt.Sprintf("the disk of the node is nearly full, and this task has written %s", rounded(t.written.Bytes))
	if lacking == Inodes {
		stop = killAllStop // A process can still create empty files while writes are blocked.
		why = fmt.Sprintf("the disk of the node has nearly no inodes left, and this task has made %d files",
			t.written.Inodes)
	}
	t.restriction.stops = max(t.restriction.stops, stop-1)
	e.stop(ctx, t, why+" and may be ended for that")
}

// stop takes the next measure against a sandbox, and then has its files counted.
func (e enforcer) stop(ctx context.Context, t *tracked, why string) {
	t.restriction.stops++
	t.restriction.stopping = true
	t.restriction.writable = false
	sandbox, stops := t.Sandbox, t.restriction.stops
	e.counter.start(ctx, t, func() {
		message := why + ", so processes that write are killed: delete files to write again"
		sandbox.KillWriters(ctx, message, stops >= killAllStop)
		if stops >= blockingStop {
			sandbox.BlockWrites(true)
		}
	})
}

func (e enforcer) unblock(ctx context.Context, t *tracked) {
	t.restriction = restriction{writable: true}
	sandbox := t.Sandbox
	e.counter.start(ctx, t, func() { sandbox.BlockWrites(false) })
}

// endForNode carries out EndTask.
func (e enforcer) endForNode(t *tracked, why string) {
	t.askedAt = time.Now()
	e.end(t, why)
}

func (e enforcer) end(t *tracked, why string) {
	t.Log.Warn("ending a program because of what it has written",
		"bytes", t.written.Bytes, "inodes", t.written.Inodes, "free", e.counter.free.Bytes)
	t.endedAt = time.Now()
	t.killed = true
	// The task may have written everything that was consumed since its last count. Assuming so keeps a second task from
	// being ended for the same files.
	t.written = t.written.plus(e.counter.consumed.minus(t.consumedAtCount))
	t.Kill(why)
}
