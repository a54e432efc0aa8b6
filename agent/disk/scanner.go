package disk

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// firstScanLimit is the initial time limit for scanning a task's files. The limit doubles after each failed scan,
	// up to maxScanLimit.
	firstScanLimit = time.Second
	maxScanLimit   = time.Minute
	// pauseFactor limits the load that scans put on the disk. If a scan of a task's files takes 1 s, the next scan of
	// those files normally waits at least 20 s.
	pauseFactor = 20
	// rescanAfter is how often a task with a disk limit is scanned even if the disk's free space has hardly shrunk. A
	// task can write a lot without shrinking the free space, if other processes delete files at the same time.
	rescanAfter = 30 * time.Second
	// parallelScans and parallelSlowScans are how many quick scans and how many slow scans may run at the same time. A
	// scan counts as slow if its time limit has grown beyond scanTimeout (10 s).
	parallelScans     = 4
	parallelSlowScans = 2
	// freeSpaceDelay is how long a file system may take to report the space of deleted files as free. For this long
	// after an image or container is removed, Decide assumes that its space is about to become free. Otherwise Decide
	// could evict a task needlessly.
	freeSpaceDelay = 2 * time.Second
)

// Attempt describes an attempt whose container has not been removed yet.
type Attempt struct {
	Owner string
	// Container is nil until the attempt's program runs.
	Container runtime.Container
	// Sandbox is nil unless the task is a running sandbox.
	Sandbox Sandbox
	// Limit is the task's disk limit in bytes, or 0 if the task has no limit.
	Limit int64
	// HasImage is true once the attempt no longer waits for its image.
	HasImage bool
	// Layers lists the layers of the attempt's image with their sizes on disk. It is empty unless this agent has
	// downloaded the image and has added up the sizes of its files.
	Layers []Layer
	Ended  bool
	// Adopted is true if the attempt has been running since before the agent restarted.
	Adopted bool
	// Kill ends the attempt because it takes too much disk space. cause says whether the task itself is to blame.
	Kill func(reason string, cause Cause)
	Log  *slog.Logger
}

// scanner tracks the size of each attempt's files. A scan is expensive, because it reads every directory that the task
// has changed. So all tasks are scanned only when the function Decide asks for their sizes. At other times, a task is
// scanned only in these cases:
//
//   - It has a disk limit.
//   - Its size is unknown, because its last scan timed out, or it has had no scan since the agent restarted.
//   - It may have grown a lot, because over a tenth of the disk has been written since its last scan.
type scanner struct {
	attempts map[task.AttemptID]*tracked
	results  chan scanResult
	slots    chan struct{} // slots limits the parallel scans. It holds one entry for each running scan.
	// slowSlots is a separate limit on parallel slow scans, which are those with a time limit above scanTimeout (10 s).
	// If slow scans shared the channel slots, they could hold up the quick scan of the task that is filling the disk.
	slowSlots chan struct{}
	workers   *sync.WaitGroup

	disk  Sample // disk is the last sample of the disk that holds the containers.
	short bool   // short is true while the disk has too little free space for the node to accept tasks.
	// diskWrites estimates how much has been written to the whole disk so far. It adds up every decrease in free space
	// between two samples, and never shrinks. If diskWrites grows by 1 GiB, no task can have written more than 1 GiB in
	// that time, unless files were deleted meanwhile.
	diskWrites Amount
	// previousDiskWrites is the value that diskWrites had one sample earlier.
	previousDiskWrites Amount

	// allSince is when the scanner began to scan the files of all tasks, or zero if it is not doing so. It scans all
	// tasks while the disk has too little space to accept new tasks or to grant a reservation.
	allSince time.Time
	// lastRemoval is when the scanner last noticed that a container had been removed. The container's image may now be
	// unused, so a change of this time triggers a new search for unused images.
	//
	// A busy node removes containers all the time. To avoid constant searches, a removal is recorded only during a
	// shortage, or if the attempt was ended for its disk use.
	lastRemoval time.Time
}

// tracked is an attempt together with the results of scanning its files.
type tracked struct {
	*Attempt
	id      task.AttemptID
	written Amount // written is the size of the attempt's files at their last scan.
	// growth is how much the attempt's files have grown during the current search for the task that fills the disk.
	// During that search, all tasks are scanned repeatedly. The attempt's first complete scan in the search is the
	// baseline.
	growth Amount

	scanning   bool
	cancelScan context.CancelFunc // cancelScan stops the running scan, whose result is then ignored.
	scannedAt  time.Time          // scannedAt is when the files were last scanned, or zero if they never were.
	nextScan   time.Time          // nextScan is the earliest time at which the files are scanned again.
	scanLimit  time.Duration      // scanLimit is the time limit for the next scan.
	timedOut   bool               // timedOut is true if the last scan ran out of time.
	// foundNothing is true if the last scan found no files, as happens after the program has exited.
	foundNothing bool

	// diskWritesAtStart is the value of scanner.diskWrites just before the attempt appeared. So the attempt has written
	// at most scanner.diskWrites - diskWritesAtStart.
	diskWritesAtStart Amount
	// diskWritesAtScan is the value that scanner.diskWrites had when the last scan of the attempt's files began.
	diskWritesAtScan Amount

	// evictionBegan is when the agent began to evict the attempt, or zero if it is not being evicted. To evict an
	// attempt is to end it or to block its writes, because the node needs disk space.
	evictionBegan time.Time
	// evictedFor is the resource (bytes or inodes) that the disk lacked when this sandbox was blocked from writing.
	evictedFor Resource
	// endedAt is when the attempt's program ended or was told to end. It is zero before that.
	endedAt time.Time
	// removedAt is when the scanner noticed that the attempt's container had been removed. It is zero before that.
	removedAt time.Time
	// killed is true if this package has ended the attempt for its disk use.
	killed      bool
	restriction restriction
	reported    reportedSize
}

func (t *tracked) isRunning() bool { return t.Container != nil && t.endedAt.IsZero() }

// scanResult is the result of scanning the files of an attempt. The size may be too low if err is not nil.
type scanResult struct {
	of        *tracked
	size      Amount
	took      time.Duration
	err       error
	cancelled bool
}

// observe records the free space of the disk that holds the containers.
func (sc *scanner) observe(s Sample) {
	sc.previousDiskWrites = sc.diskWrites
	sc.diskWrites = sc.diskWrites.plus(sc.disk.Free.minus(s.Free))
	sc.disk = s
}

// update replaces the list of tracked attempts. Attempts that were already on the list keep their measured sizes.
func (sc *scanner) update(attempts map[task.AttemptID]*Attempt) {
	for id, t := range sc.attempts {
		if attempts[id] != nil {
			continue
		}
		if t.removedAt.IsZero() {
			sc.recordRemoval(t)
		}
		if t.written.isZero() || time.Since(t.removedAt) > freeSpaceDelay {
			delete(sc.attempts, id)
		}
	}
	for id, a := range attempts {
		t := sc.attempts[id]
		if t == nil {
			t = &tracked{id: id, scanLimit: firstScanLimit}
			t.diskWritesAtStart = sc.previousDiskWrites
			t.diskWritesAtScan = t.diskWritesAtStart
			sc.attempts[id] = t
		}
		t.Attempt = a
		if a.Ended && t.endedAt.IsZero() {
			t.endedAt = time.Now()
		}
	}
}

func (sc *scanner) recordRemoval(t *tracked) {
	t.removedAt = time.Now()
	if t.endedAt.IsZero() {
		t.endedAt = t.removedAt
	}
	if sc.short || t.killed {
		sc.lastRemoval = t.removedAt
	}
}

// setShort records whether the disk has too little free space for the node to accept tasks.
//
// When a shortage begins, an eviction must wait for new scans, because the task that caused the shortage has written
// more since its last scan. So setShort turns off the scanning of all tasks, which makes their known sizes count as
// stale. The Manager's loop then turns the scanning on again.
func (sc *scanner) setShort(short bool) {
	if short && !sc.short {
		sc.setScanAll(false)
	}
	sc.short = short
}

// setScanAll turns the repeated scanning of all tasks' files on or off.
func (sc *scanner) setScanAll(on bool) {
	if on == !sc.allSince.IsZero() {
		return
	}
	sc.allSince = time.Time{}
	if on {
		sc.allSince = time.Now()
	}
	for _, t := range sc.attempts {
		t.growth = Amount{}
	}
}

// sizeIsStale reports whether the known size of a running attempt's files is unreliable. The size is reliable only if
// all of these hold:
//
//   - The scanner is repeatedly scanning all tasks, which it does only while disk space is short.
//   - The attempt's last scan finished after the scanner began to do that (sc.allSince).
//   - That scan did not time out.
func (sc *scanner) sizeIsStale(t *tracked) bool {
	return t.isRunning() && (sc.allSince.IsZero() || t.scannedAt.Before(sc.allSince) || t.timedOut)
}

// isBusy reports whether the tasks' files are still being scanned to find out who has filled the disk. It returns false
// once the scanning has gone on for scanTimeout.
func (sc *scanner) isBusy() bool {
	if sc.allSince.IsZero() || time.Since(sc.allSince) >= scanTimeout {
		return false
	}
	for _, t := range sc.attempts {
		if sc.sizeIsStale(t) || t.isRunning() && t.restriction.awaitsRescan {
			return true
		}
	}
	return false
}

// describe converts a tracked attempt to the Task that Decide takes as input.
func (sc *scanner) describe(t *tracked) Task {
	described := Task{
		ID:            t.id,
		Owner:         t.Owner,
		WithinLimit:   t.Limit > 0 && !t.exceedsLimit(),
		HasImage:      t.HasImage,
		IsSandbox:     t.Sandbox != nil,
		Layers:        t.Layers,
		Written:       t.written,
		SizeIsStale:   sc.sizeIsStale(t),
		Growth:        t.growth,
		EvictionBegan: t.evictionBegan,
		AwaitsRescan:  t.restriction.awaitsRescan,
		EndedAt:       t.endedAt,
	}
	exited := t.Container != nil && (!t.endedAt.IsZero() || t.foundNothing)
	fullyScanned := t.killed && !t.timedOut
	if exited && !fullyScanned && t.removedAt.IsZero() {
		described.MaxUnscanned = sc.diskWrites.minus(t.diskWritesAtStart)
	}
	return described
}

// startDueScans starts a scan for each running attempt whose files are due for one.
func (sc *scanner) startDueScans(ctx context.Context) {
	for _, t := range sc.attempts {
		if t.isRunning() && !t.scanning && sc.isDue(t) {
			sc.start(ctx, t, func() {})
		}
	}
}

func (sc *scanner) isDue(t *tracked) bool {
	all := !sc.allSince.IsZero()
	if all && sc.sizeIsStale(t) && time.Since(sc.allSince) < slowScanTimeout {
		// Scan at once, without the usual pause. The disk is low on space, and a stale size could get the wrong task
		// evicted.
		return true
	}
	diskWrites := sc.diskWrites.minus(t.diskWritesAtScan)
	switch {
	case time.Now().Before(t.nextScan), t.Limit == 0 && !all && !sc.needsAdvanceScan(t):
		return false
	case all && !diskWrites.isZero():
		return true
	case t.restriction.kills > 0:
		// Processes of this sandbox were killed for writing too much. Scan often, so that the sandbox may write again
		// soon after it has deleted files.
		return diskWrites.Bytes > growthTolerance || time.Since(t.scannedAt) > time.Second
	case t.Limit > 0 && diskWrites.Bytes > (t.Limit-t.written.Bytes)/2:
		return true
	}
	return time.Since(t.nextScan) > rescanAfter
}

// needsAdvanceScan reports whether an attempt's files should be scanned even while the disk has enough space. That is
// the case if the files could be much larger than their known size. Once the disk is almost full, there may be no time
// to scan so many files. The agent would then underestimate this task, and could evict a smaller one instead.
func (sc *scanner) needsAdvanceScan(t *tracked) bool {
	sizeIsUnknown := t.timedOut || t.Adopted && t.scannedAt.IsZero()
	return sizeIsUnknown || sc.disk.exceeds(sc.diskWrites.minus(t.diskWritesAtScan), blameShare)
}

// start calls prepare and then scans the files of an attempt, both in the background. The caller must receive the
// result from sc.results and pass it to finish.
func (sc *scanner) start(ctx context.Context, t *tracked, prepare func()) {
	scanCtx, cancel := context.WithCancel(ctx)
	t.scanning = true
	t.cancelScan = cancel
	t.diskWritesAtScan = sc.diskWrites
	container, limit := t.Container, t.scanLimit
	sc.workers.Go(func() {
		defer cancel()
		prepare()
		result := sc.scan(scanCtx, container, limit)
		result.of = t
		result.cancelled = scanCtx.Err() != nil
		_ = wait.Send(ctx, sc.results, result) // Send fails only when the agent stops.
	})
}

// scan measures how much disk space a container's files occupy. Only a few scans may run in parallel, so scan first
// waits for its turn. The argument "limit" is the timeout for the measurement, and does not include that wait.
func (sc *scanner) scan(ctx context.Context, container runtime.Container, limit time.Duration) scanResult {
	slots := sc.slots
	if limit > scanTimeout {
		slots = sc.slowSlots
	}
	if err := wait.Send(ctx, slots, struct{}{}); err != nil {
		return scanResult{err: err}
	}
	defer func() { <-slots }()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	began := time.Now()
	written, err := container.Written(ctx)
	return scanResult{size: Amount(written), took: time.Since(began), err: err}
}

// finish records the result of a scan. It reports whether the new size may change what has to be done about the disk or
// about this attempt.
func (sc *scanner) finish(result scanResult) (matters bool) {
	t, size := result.of, result.size
	t.scanning = false
	if result.cancelled {
		return true
	}
	if !t.endedAt.IsZero() {
		// The program ended while the scan was running, so discard the result. A scan reaches the files through the
		// container's processes. Once those are gone, it misses files that are still on disk.
		return false
	}
	// In three cases the new size may be too low, so keep the previous size if it is larger:
	//   - The scan found no files, because the program has just exited. The files are still on the disk.
	//   - The scan ran out of time.
	//   - The scan failed, and the task is a sandbox that has written too much. With too low a size, the sandbox would
	//     seem to have deleted files, and could be allowed to write again.
	t.foundNothing = size.isZero()
	timedOut := result.err != nil && result.took >= t.scanLimit/2
	if t.foundNothing && t.written.Inodes > 0 || timedOut || result.err != nil && t.restriction.kills > 0 {
		size = size.atLeast(t.written)
	}
	if !sc.sizeIsStale(t) {
		t.growth = t.growth.plus(size).minus(t.written)
	}
	matters = size != t.written || t.restriction.kills > 0 || !sc.allSince.IsZero()

	t.written = size
	t.restriction.recordScan(weightedSize(size))
	t.scannedAt = time.Now()
	t.nextScan = t.scannedAt.Add(pauseFactor * result.took)
	t.timedOut = timedOut
	if result.err != nil {
		t.scanLimit = min(2*t.scanLimit, maxScanLimit)
		t.Log.Warn("could not count all that a program has written", "bytes", size.Bytes, "err", result.err)
	}
	return matters
}
