package disk

import (
	"context"
	"fmt"
	"math"
	"time"

	"ecs/proto/api"
)

// A sandbox that writes too much is not ended right away. Instead, the agent kills processes in it, and kills again
// whenever the files have grown by another growthTolerance. Each kill is harsher than the one before:
//
//  1. The processes that have written most are killed.
//  2. Writes are blocked as well. The block is not complete: a process can still create small files, or raise its own
//     limit on file size. Under gVisor the block has no effect.
//  3. From the third kill on, all processes except PID 1 are killed.
const (
	blockFromKill   = 2
	killAllFromKill = 3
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
	// WasWarned reports whether the sandbox's owner has ever been warned that a resource, such as disk space, is short.
	// The result survives restarts of the agent. A block on writes always comes with such a warning. So if WasWarned
	// returns false, a restarted agent knows that the sandbox is not blocked.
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

// enforcer ends tasks and restricts the writing of sandboxes. It acts when a task exceeds its own disk limit, or when
// Decide evicts a task.
type enforcer struct {
	scanner *scanner
}

// enforceLimits ends or restricts the attempts that have exceeded their disk limits, and lifts the restrictions that
// are no longer needed. It returns how many more bytes the attempt that is closest to its limit may write.
func (e enforcer) enforceLimits(ctx context.Context) (headroom int64) {
	headroom = math.MaxInt64
	for _, t := range e.scanner.attempts {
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
	if e.scanner.allSince.IsZero() {
		// Nothing lacks space any more, so cancel the sandbox's eviction. A zero allSince shows this, because the
		// scanner scans all tasks only while space is lacking.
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
			"and kept writing although it was stopped %d times", rounded(t.written.Bytes), r.kills))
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
	// killWriters gets harsher with each kill that it has counted. Raise the count to skip the milder stages.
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
func (e enforcer) endForEviction(t *tracked, why string) {
	t.evictionBegan = time.Now()
	e.end(t, why)
}

func (e enforcer) end(t *tracked, why string) {
	t.Log.Warn("ending a program because of what it has written",
		"bytes", t.written.Bytes, "inodes", t.written.Inodes, "free", e.scanner.disk.Free.Bytes)
	t.endedAt = time.Now()
	t.killed = true
	// The task may have written more since its last scan, so add everything that was written to the disk since then.
	// Overestimating is the safer error. If the size were too low, Decide would expect too little space from ending
	// this task, and might needlessly evict a second one.
	t.written = t.written.plus(e.scanner.diskWrites.minus(t.diskWritesAtScan))
	t.Kill(why)
}
