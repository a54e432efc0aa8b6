package disk

import (
	"context"
	"fmt"
	"math"
	"time"

	"ecs/proto/api"
)

// A sandbox that writes too much is stopped from writing, but keeps running. It is stopped again whenever its files
// grow by more than growthTolerance. Each stop is harsher than the one before:
//
//  1. The processes that have written most are killed.
//  2. Writes are blocked as well.
//  3. At the third and every later stop, all processes except PID 1 are killed.
const (
	blockingStop = 2
	killAllStop  = 3
	// maxBlockedGrowth is how many bytes a sandbox's files may still grow after its writes were blocked. If they grow
	// more, the sandbox is ended.
	maxBlockedGrowth = 1 << 30
)

// Sandbox controls a running sandbox. An ordinary task that writes too much is ended. In a sandbox, processes are
// killed first instead, because ending the sandbox would destroy its owner's work.
type Sandbox interface {
	// KillWriters kills the processes that have written the most. If all is true, it kills every process except PID 1.
	// The text why is shown to the sandbox's owner.
	KillWriters(ctx context.Context, why string, all bool)
	// BlockWrites keeps the sandbox's files from growing if block is true, and lifts that block otherwise. The files
	// can always be read and deleted.
	BlockWrites(block bool)
	// WasTold reports whether the sandbox's owner has ever been told that a resource ran short, even before a restart
	// of the agent. If so, the sandbox's writes may still be blocked.
	WasTold() bool
}

// restriction records what was done to a sandbox because it has written too much. Its sizes come from the function
// weight, so they are bytes plus 1 KiB for each file.
type restriction struct {
	stops int
	// stopping is true from the moment the sandbox's processes are killed until its files have been measured again.
	stopping bool
	// lowest is the smallest size that the sandbox's files have had since its processes were last killed.
	lowest int64
	// endAbove is the size of the files above which the sandbox is ended. It is 0 until the sandbox's writes are
	// blocked.
	endAbove int64
	// writable is true if the sandbox's writes are known not to be blocked. It starts as false, because the agent's
	// previous process may have blocked them.
	writable bool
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

// enforcer ends and restricts attempts. It does so when an attempt exceeds its own disk limit, and when Decide asks for
// it.
type enforcer struct {
	counter *counter
}

// enforceLimits ends or restricts the attempts that have exceeded their disk limits, and lifts the restrictions that
// are no longer needed. It returns how many more bytes the attempt that is closest to its limit may write.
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

// updateRestriction restricts a sandbox that exceeds its disk limit, or that keeps writing after it was blocked. It
// lifts the restriction once the sandbox is within its limit and the disk has enough space.
func (e enforcer) updateRestriction(ctx context.Context, t *tracked) {
	r := &t.restriction
	if e.counter.since.IsZero() {
		t.askedAt = time.Time{} // The node no longer needs the sandbox to free space.
	}
	if !r.writable && r.stops == 0 {
		r.writable = !t.Sandbox.WasTold()
	}
	size := weight(t.written)
	switch {
	case t.counting: // The files are being measured, and a later call acts on the result.
	case !t.exceedsLimit() && t.askedAt.IsZero():
		knownToBeWithinLimit := t.Limit == 0 || !t.countedAt.IsZero()
		if !r.writable && !e.counter.short && knownToBeWithinLimit {
			e.unblock(ctx, t)
		}
	case r.endAbove > 0 && size > r.endAbove:
		e.end(t, fmt.Sprintf("it had written %s into its container's files, "+
			"and kept writing although it was stopped %d times", rounded(t.written.Bytes), r.stops))
	case r.stops > 0 && size <= r.lowest+growthTolerance: // The files have hardly grown since the last stop.
	case t.exceedsLimit():
		e.stop(ctx, t, "this task has "+t.describeExcess())
	default:
		e.blockForNode(ctx, t, t.askedFor)
	}
}

// blockForNode carries out the action BlockSandbox. It skips the mildest measure, which only kills processes, because
// the disk is too full to risk more writes. It does nothing while the sandbox's files are being measured. Decide then
// repeats the action later.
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

// stop kills processes of a sandbox, and from the second stop on also blocks its writes. The sandbox's files are then
// measured again.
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

// endForNode carries out the action EndTask: it ends a task because the node needs the task's disk space.
func (e enforcer) endForNode(t *tracked, why string) {
	t.askedAt = time.Now()
	e.end(t, why)
}

func (e enforcer) end(t *tracked, why string) {
	t.Log.Warn("ending a program because of what it has written",
		"bytes", t.written.Bytes, "inodes", t.written.Inodes, "free", e.counter.free.Bytes)
	t.endedAt = time.Now()
	t.killed = true
	// All disk space that was used up since the task's files were last measured is attributed to this task. Otherwise a
	// second task could be ended for space that ending this one will free.
	t.written = t.written.plus(e.counter.consumed.minus(t.consumedAtCount))
	t.Kill(why)
}
