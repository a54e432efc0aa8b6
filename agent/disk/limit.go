package disk

import (
	"context"
	"fmt"
	"math"
	"time"

	"ecs/proto/api"
)

// A sandbox that writes too much is not ended right away. Instead, the agent interrupts its writing. Each such
// interruption is called a stop. Another stop follows whenever the sandbox's files grow by more than growthTolerance.
// The stops get harsher:
//
//  1. The processes that have written most are killed.
//  2. Writes are blocked as well. The block is not complete: a process can still create small files, or raise its own
//     limit on file size. Under gVisor the block has no effect.
//  3. At the third and every later stop, all processes except PID 1 are killed.
const (
	blockingStop = 2
	killAllStop  = 3
	// maxBlockedGrowth is how many bytes a sandbox may add to its files by getting around the block on writes. A
	// sandbox that adds more is ended.
	maxBlockedGrowth = 1 << 30
)

// Sandbox controls a running sandbox. The agent ends an ordinary task that writes too much. Ending a sandbox would
// destroy its owner's work, so the agent first tries to stop the writing through these methods.
type Sandbox interface {
	// KillWriters kills the processes that have written the most. If all is true, it kills every process except PID 1.
	// The text why is shown to the sandbox's owner.
	KillWriters(ctx context.Context, why string, all bool)
	// BlockWrites keeps the sandbox's files from growing if block is true, and lifts that block otherwise. The files
	// can always be read and deleted.
	BlockWrites(block bool)
	// WasTold reports whether the sandbox's owner has ever been warned that a resource, such as disk space, is short.
	// The result survives restarts of the agent. A block on writes always comes with such a warning. So if WasTold
	// returns false, a restarted agent knows that the sandbox is not blocked.
	WasTold() bool
}

// restriction records what was done to a sandbox because it has written too much. The sizes in this struct add 1 KiB
// for each file to the total bytes of the sandbox's files, so that empty files count too.
type restriction struct {
	stops int
	// stopping is true from the moment the sandbox's processes are killed until its files have been measured again.
	stopping bool
	// lowest is the smallest size that the sandbox's files have had since its processes were last killed.
	lowest int64
	// endAbove is a size limit: the sandbox is ended if its files grow beyond it. It is 0 (no limit) until the
	// sandbox's writes are blocked.
	endAbove int64
	// writable is true if it is certain that the sandbox can write. It starts as false, because the agent may have
	// blocked the sandbox's writes before a restart.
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

// enforcer ends tasks and restricts the writing of sandboxes. It acts when one of them exceeds its own disk limit, or
// when the function Decide picks one to free space on the node's disk.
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

// updateRestriction enforces a sandbox's disk limit. If the sandbox exceeds the limit, its writing processes are
// killed. If its files still keep growing, its writes are blocked, and finally the sandbox is ended. The sandbox may
// write again once it is within its limit and the disk has enough space.
func (e enforcer) updateRestriction(ctx context.Context, t *tracked) {
	r := &t.restriction
	if e.counter.since.IsZero() {
		// The sizes of all tasks are measured only while the disk is low on space, and that has stopped. So forget that
		// this sandbox was asked to delete files.
		t.askedAt = time.Time{}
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
	case r.stops > 0 && size <= r.lowest+growthTolerance:
		// Nothing more is needed, because the files have hardly grown since processes were last killed.
	case t.exceedsLimit():
		e.stop(ctx, t, "this task has "+t.describeExcess())
	default:
		e.blockForNode(ctx, t, t.askedFor)
	}
}

// blockForNode is called when the node's disk is nearly full. It kills the processes that have written most in a
// sandbox, and blocks the sandbox's writes. A sandbox that only exceeds its own limit is not blocked until it is caught
// writing a second time. Here the block comes at once, because further writes could fill the disk.
//
// While the sandbox's files are being measured, blockForNode does nothing. It is called again later.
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
		// Kill all of the sandbox's processes except PID 1. Blocking writes is not enough, because a process could
		// still use up inodes by creating empty files.
		stop = killAllStop
		why = fmt.Sprintf("the disk of the node has nearly no inodes left, and this task has made %d files",
			t.written.Inodes)
	}
	t.restriction.stops = max(t.restriction.stops, stop-1)
	e.stop(ctx, t, why+" and may be ended for that")
}

// stop interrupts a sandbox's writing by killing processes in it. Once the sandbox has been interrupted blockingStop
// times, stop also blocks its writes. Afterwards, stop measures the size of the sandbox's files again.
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

// endForNode ends a task because the node needs the disk space that the task uses.
func (e enforcer) endForNode(t *tracked, why string) {
	t.askedAt = time.Now()
	e.end(t, why)
}

func (e enforcer) end(t *tracked, why string) {
	t.Log.Warn("ending a program because of what it has written",
		"bytes", t.written.Bytes, "inodes", t.written.Inodes, "free", e.counter.free.Bytes)
	t.endedAt = time.Now()
	t.killed = true
	// The task may have written more since its files were last measured. Assume that it wrote everything that was added
	// to the disk since then. With too low an estimate, the agent would expect too little space from ending this task,
	// and might needlessly end a second one.
	t.written = t.written.plus(e.counter.consumed.minus(t.consumedAtCount))
	t.Kill(why)
}
