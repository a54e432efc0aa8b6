package disk

import (
	"context"
	"fmt"
	"math"
	"time"

	"ecs/proto/api"
)

// A sandbox that writes too much is not ended right away. Instead, the agent kills processes in it. The agent does so
// again whenever the files have grown by more than growthTolerance (1 MiB). Each round is harsher than the one before:
//
//  1. The first round kills the processes that have written most.
//  2. From the second round on (blockFromKill), writes are blocked as well. The block is not complete: a
//     process can still create small files, or raise its own limit on file size. Under gVisor the block has no
//     effect.
//  3. From the third round on (killAllFromKill), all processes except PID 1 are killed.
const (
	blockFromKill   = 2
	killAllFromKill = 3
	// maxBlockedGrowth is how many bytes a sandbox's files may still grow after its writes have been blocked. If they
	// grow more, the sandbox is ended.
	maxBlockedGrowth = 1 << 30
)

// Sandbox controls a running sandbox. The agent ends an ordinary task that writes too much. Ending a sandbox would
// destroy its owner's work, so the agent first tries to stop the writing through these methods.
type Sandbox interface {
	// KillWriters kills the processes that have written the most. If the argument "all" is true, it kills every process
	// except PID 1. The argument "why" is an explanation that is shown to the sandbox's owner.
	KillWriters(ctx context.Context, why string, all bool)
	// BlockWrites keeps the sandbox's files from growing if block is true, and lifts that block otherwise. The files
	// can always be read and deleted.
	BlockWrites(block bool)
	// WasWarned reports whether this sandbox has ever received a warning about a lack of disk space or another
	// resource, even before a restart of the agent. A restarted agent uses it to find out whether writes may still be
	// blocked. The agent always warns before it blocks writes, so a sandbox without a warning is not blocked.
	WasWarned() bool
}

// restriction records what was done to a sandbox because it has written too much. Its sizes are results of
// weightedSize: the files' bytes plus 1 KiB for each file.
type restriction struct {
	kills int
	// awaitsRescan is true from the moment the sandbox's processes are killed until its files have been scanned again.
	awaitsRescan bool
	// lowest is the smallest size that the sandbox's files have had since its processes were last killed.
	lowest int64
	// endAbove is a size limit: the sandbox is ended if its files grow beyond it. It is 0 (no limit) until the
	// sandbox's writes are blocked.
	endAbove int64
	// writable is true if it is certain that the sandbox can write. It starts as false, because the agent may have
	// blocked the sandbox's writes before a restart.
	writable bool
}

func (r *restriction) recordScan(size int64) {
	if r.awaitsRescan || size < r.lowest {
		r.lowest = size
	}
	if r.awaitsRescan && r.kills >= blockFromKill && r.endAbove == 0 {
		r.endAbove = size + maxBlockedGrowth
	}
	r.awaitsRescan = false
}

// enforcer stops a task that exceeds its own disk limit, or that is being evicted to free disk space. It ends an
// ordinary task. For a sandbox, it first tries to stop only the writes.
type enforcer struct {
	scanner *scanner
}

// enforceLimits enforces each attempt's own disk limit. An ordinary task that exceeds its limit is ended. A sandbox is
// first stopped from writing, and may write again once that restriction is no longer needed.
//
// The result is the smallest number of bytes that any running attempt has left before it reaches its limit.
func (e enforcer) enforceLimits(ctx context.Context) (headroom int64) {
	headroom = math.MaxInt64
	for _, t := range e.scanner.attempts {
		if !t.isRunning() {
			continue
		}
		if t.Sandbox != nil {
			e.updateRestriction(ctx, t)
		} else if t.exceedsLimit() {
			e.end(t, "it had "+t.describeExcess(), OwnFiles)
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
	if e.scanner.allSince.IsZero() {
		// There is enough disk space again, so cancel the sandbox's eviction. (allSince is when the scanner began to
		// scan all tasks. It does so only while space is short, and allSince is zero at other times.)
		t.evictionBegan = time.Time{}
	}
	if !r.writable && r.kills == 0 {
		r.writable = !t.Sandbox.WasWarned()
	}
	size := weightedSize(t.written)
	switch {
	case t.scanning: // The files are being scanned, and a later call acts on the result.
	case !t.exceedsLimit() && t.evictionBegan.IsZero():
		knownToBeWithinLimit := t.Limit == 0 || !t.scannedAt.IsZero()
		if !r.writable && !e.scanner.short && knownToBeWithinLimit {
			e.unblock(ctx, t)
		}
	case r.endAbove > 0 && size > r.endAbove:
		e.end(t, fmt.Sprintf("it had written %s into its container's files, "+
			"and kept writing although it was stopped %d times", rounded(t.written.Bytes), r.kills), OwnFiles)
	case r.kills > 0 && size <= r.lowest+growthTolerance:
		// Nothing more is needed, because the files have hardly grown since processes were last killed.
	case t.exceedsLimit():
		e.killWriters(ctx, t, "this task has "+t.describeExcess())
	default:
		e.blockForEviction(ctx, t, t.evictedFor)
	}
}

// blockForEviction begins to evict a sandbox. It kills the processes that have written most, and blocks the sandbox's
// writes at once, because further writes could fill the disk.
//
// If the sandbox's files are being scanned, which can take a minute, blockForEviction only cancels that scan. It is
// called again once the scan has stopped.
func (e enforcer) blockForEviction(ctx context.Context, t *tracked, lacking Resource) {
	if t.scanning {
		t.cancelScan()
		return
	}
	if t.evictionBegan.IsZero() {
		t.evictionBegan = time.Now()
	}
	t.evictedFor = lacking
	kills := blockFromKill
	why := fmt.Sprintf("the disk of the node is nearly full, and this task has written %s", rounded(t.written.Bytes))
	if lacking == Inodes {
		// Kill all of the sandbox's processes except PID 1. Blocking writes is not enough, because a process could
		// still use up inodes by creating empty files.
		kills = killAllFromKill
		why = fmt.Sprintf("the disk of the node has nearly no inodes left, and this task has made %d files",
			t.written.Inodes)
	}
	// killWriters adds 1 to the count of kills, and the new count decides what it does. From the second kill on it also
	// blocks writes, and from the third it kills every process except PID 1. Raise the count so that the next call
	// already takes the measure chosen above.
	t.restriction.kills = max(t.restriction.kills, kills-1)
	e.killWriters(ctx, t, why+" and may be ended for that")
}

// killWriters kills processes in a sandbox to interrupt its writing, and then scans the sandbox's files again. From the
// second kill on, it also blocks further writes.
func (e enforcer) killWriters(ctx context.Context, t *tracked, why string) {
	t.restriction.kills++
	t.restriction.awaitsRescan = true
	t.restriction.writable = false
	sandbox, kills := t.Sandbox, t.restriction.kills
	e.scanner.start(ctx, t, func() {
		message := why + ", so processes that write are killed: delete files to write again"
		sandbox.KillWriters(ctx, message, kills >= killAllFromKill)
		if kills >= blockFromKill {
			sandbox.BlockWrites(true)
		}
	})
}

func (e enforcer) unblock(ctx context.Context, t *tracked) {
	t.restriction = restriction{writable: true}
	sandbox := t.Sandbox
	e.scanner.start(ctx, t, func() { sandbox.BlockWrites(false) })
}

// endForEviction ends a task because the node needs the disk space that the task uses.
func (e enforcer) endForEviction(t *tracked, why string, cause Cause) {
	t.evictionBegan = time.Now()
	e.end(t, why, cause)
}

func (e enforcer) end(t *tracked, why string, cause Cause) {
	t.Log.Warn("ending a program because of what it has written",
		"bytes", t.written.Bytes, "inodes", t.written.Inodes, "free", e.scanner.disk.Free.Bytes)
	t.endedAt = time.Now()
	t.killed = true
	// The task may have written more since its files were last scanned. Assume that it wrote everything that has been
	// added to the disk since then. Overestimating is safer: if the size were too low, the agent would expect this kill
	// to free too little space, and might needlessly evict a second task.
	t.written = t.written.plus(e.scanner.diskWrites.minus(t.diskWritesAtScan))
	t.Kill(why, cause)
}
