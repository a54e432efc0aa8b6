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
	// firstCountLimit is the initial time limit for measuring a task's files. The limit doubles after each failed
	// measurement, up to lastCountLimit.
	firstCountLimit = time.Second
	lastCountLimit  = time.Minute
	// pauseFactor limits the load that measuring a task's files puts on the disk. The pause after a measurement is
	// pauseFactor times as long as the measurement took.
	pauseFactor = 20
	// recountAfter is how often a task's files are measured even if the disk's free space has hardly shrunk. A task can
	// write a lot without shrinking the free space, if other processes delete files at the same time.
	recountAfter = 30 * time.Second
	// parallelCounts is the maximum number of tasks whose files are measured at the same time.
	parallelCounts = 4
	// freeingDelay is how long the counter remembers an attempt after its container was removed, because a file system
	// may take a moment to report the freed space. Meanwhile, Decide treats the attempt's files as about to be freed.
	// Without the delay, Decide would only see a full disk, and could end another task needlessly.
	freeingDelay = 2 * time.Second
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
	// Kill ends the attempt because it takes too much disk space.
	Kill func(reason string)
	Log  *slog.Logger
}

// counter tracks the size of each attempt's files. A measurement of that size is called a count. A count is expensive,
// because it reads every directory that the task has changed. The counter therefore measures only tasks with a disk
// limit, unless Decide asks for the sizes of all tasks.
type counter struct {
	attempts map[task.AttemptID]*tracked
	results  chan count
	slots    chan struct{} // slots limits the parallel counts. It holds one entry for each running count.
	workers  *sync.WaitGroup

	free  Amount // free is the disk's free space at the last sample.
	short bool   // short is true while the disk has too little free space for the node to accept tasks.
	// consumed is a running total of the decreases in the disk's free space. Increases are ignored. If consumed grows
	// by N during some period, then no task has written more than N in that period. This bound holds only if nothing
	// was deleted at the same time.
	consumed Amount
	// consumedBefore is the value that consumed had one sample earlier.
	consumedBefore Amount

	// since is when the counter began to measure the files of all tasks. Decide asks for these measurements when the
	// disk is low on space. The field is zero while only the tasks with a disk limit are measured.
	since time.Time
	// lastRemoval is when the counter last noticed that a container had been removed. A removal can leave an image
	// unused, so each change of lastRemoval allows a new search for images to delete. A busy node removes containers
	// all the time. A removal is therefore recorded only while the disk is short of space, or if the attempt was ended
	// for its disk use.
	lastRemoval time.Time
}

// tracked is an attempt together with the measurements of its files.
type tracked struct {
	*Attempt
	id      task.AttemptID
	written Amount // written is the size of the attempt's files when they were last measured.
	// growth is how much the files have grown since the counter began to measure all tasks (see counter.since). The
	// first complete measurement after that time is the baseline.
	growth Amount

	counting   bool
	countedAt  time.Time     // countedAt is when the files were last measured, or zero if they never were.
	nextCount  time.Time     // nextCount is the earliest time at which the files are measured again.
	countLimit time.Duration // countLimit is the time limit for the next measurement of the files.
	timedOut   bool          // timedOut is true if the last measurement ran out of time.
	// foundNothing is true if the last measurement found no files, as happens after the program has exited.
	foundNothing bool

	// consumedAtStart and consumedAtCount are earlier values of counter.consumed, the running total of lost free space.
	// consumedAtStart was taken just before the attempt appeared, and consumedAtCount when the last measurement of its
	// files began. Subtracting either from the current total gives the most that the attempt can have written since.
	consumedAtStart Amount
	consumedAtCount Amount

	// askedAt is when the attempt was ended or blocked from writing because the node needed disk space. It is zero if
	// neither has happened.
	askedAt time.Time
	// askedFor is the resource that the disk lacked, bytes or inodes, when this sandbox was stopped from writing.
	askedFor Resource
	// endedAt is when the attempt's program ended or was told to end. It is zero before that.
	endedAt time.Time
	// removedAt is when the counter noticed that the attempt's container had been removed. It is zero before that.
	removedAt time.Time
	// killed is true if this package has ended the attempt for its disk use.
	killed      bool
	restriction restriction
	reported    reportedSize
}

func (t *tracked) isRunning() bool { return t.Container != nil && t.endedAt.IsZero() }

// count is the result of measuring the files of an attempt. The size may be too low if err is not nil.
type count struct {
	of   *tracked
	size Amount
	took time.Duration
	err  error
}

// observe records the free space of the disk that holds the containers.
func (c *counter) observe(s Sample) {
	c.consumedBefore = c.consumed
	c.consumed = c.consumed.plus(c.free.minus(s.Free))
	c.free = s.Free
}

// update replaces the list of tracked attempts. Attempts that were already on the list keep their measured sizes.
func (c *counter) update(attempts map[task.AttemptID]*Attempt) {
	for id, t := range c.attempts {
		if attempts[id] != nil {
			continue
		}
		if t.removedAt.IsZero() {
			c.recordRemoval(t)
		}
		if t.written.isZero() || time.Since(t.removedAt) > freeingDelay {
			delete(c.attempts, id)
		}
	}
	for id, a := range attempts {
		t := c.attempts[id]
		if t == nil {
			t = &tracked{id: id, countLimit: firstCountLimit}
			t.consumedAtStart = c.consumedBefore
			t.consumedAtCount = c.consumed
			c.attempts[id] = t
		}
		t.Attempt = a
		if a.Ended && t.endedAt.IsZero() {
			t.endedAt = time.Now()
		}
	}
}

func (c *counter) recordRemoval(t *tracked) {
	t.removedAt = time.Now()
	if t.endedAt.IsZero() {
		t.endedAt = t.removedAt
	}
	if c.short || t.killed {
		c.lastRemoval = t.removedAt
	}
}

// setShort records whether the disk has too little free space for the node to accept tasks.
//
// When such a shortage begins, the tasks' files must be measured again, because the task that caused the shortage has
// written more since its last measurement. The call keepUpToDate(false) marks all measurements as outdated. New ones
// are made as soon as Decide asks for the sizes of the tasks' files.
func (c *counter) setShort(short bool) {
	if short && !c.short {
		c.keepUpToDate(false)
	}
	c.short = short
}

// keepUpToDate turns the repeated measuring of all tasks' files on or off.
func (c *counter) keepUpToDate(on bool) {
	if on == !c.since.IsZero() {
		return
	}
	c.since = time.Time{}
	if on {
		c.since = time.Now()
	}
	for _, t := range c.attempts {
		t.growth = Amount{}
	}
}

// isOutdated reports whether the recorded size of a running attempt's files is unreliable. The size is reliable only
// while the counter measures all tasks. It must also come from a measurement that ended after c.since and did not time
// out.
func (c *counter) isOutdated(t *tracked) bool {
	return t.isRunning() && (c.since.IsZero() || t.countedAt.Before(c.since) || t.timedOut)
}

// isBusy reports whether the counter is still measuring the tasks' files to find out who has filled the disk. It
// returns false once countTimeout has passed since these measurements began.
func (c *counter) isBusy() bool {
	if c.since.IsZero() || time.Since(c.since) >= countTimeout {
		return false
	}
	for _, t := range c.attempts {
		if c.isOutdated(t) || t.isRunning() && t.restriction.stopping {
			return true
		}
	}
	return false
}

// describe converts a tracked attempt to the Task that Decide takes as input.
func (c *counter) describe(t *tracked) Task {
	described := Task{
		ID:        t.id,
		Owner:     t.Owner,
		HasLimit:  t.Limit > 0,
		HasImage:  t.HasImage,
		IsSandbox: t.Sandbox != nil,
		Layers:    t.Layers,
		Written:   t.written,
		Outdated:  c.isOutdated(t),
		Growth:    t.growth,
		AskedAt:   t.askedAt,
		Stopping:  t.restriction.stopping,
		EndedAt:   t.endedAt,
	}
	exited := t.Container != nil && (!t.endedAt.IsZero() || t.foundNothing)
	countedInFull := t.killed && !t.timedOut
	if exited && !countedInFull && t.removedAt.IsZero() {
		described.Uncounted = c.consumed.minus(t.consumedAtStart)
	}
	return described
}

// startDueCounts starts measuring the files of each running attempt that is due for a measurement.
func (c *counter) startDueCounts(ctx context.Context) {
	for _, t := range c.attempts {
		if t.isRunning() && !t.counting && c.isDue(t) {
			c.start(ctx, t, func() {})
		}
	}
}

func (c *counter) isDue(t *tracked) bool {
	all := !c.since.IsZero()
	if all && c.isOutdated(t) && time.Since(c.since) < countTimeout {
		// Measure at once, without the usual pause. The disk is low on space, and the size of each task's files decides
		// which task is ended. With an outdated size, the wrong task could be ended.
		return true
	}
	consumed := c.consumed.minus(t.consumedAtCount)
	switch {
	case time.Now().Before(t.nextCount), t.Limit == 0 && !all:
		return false
	case all && !consumed.isZero():
		return true
	case t.restriction.stops > 0:
		// Processes of this sandbox were killed for writing too much. Measure often, so that the sandbox may write
		// again soon after it has deleted files.
		return consumed.Bytes > growthTolerance || time.Since(t.countedAt) > time.Second
	case t.Limit > 0 && consumed.Bytes > (t.Limit-t.written.Bytes)/2:
		return true
	}
	return time.Since(t.nextCount) > recountAfter
}

// start calls prepare and then measures the files of an attempt, both in the background. The caller must receive the
// result from c.results and pass it to finish.
func (c *counter) start(ctx context.Context, t *tracked, prepare func()) {
	t.counting = true
	t.consumedAtCount = c.consumed
	container, limit := t.Container, t.countLimit
	c.workers.Go(func() {
		prepare()
		if wait.Send(ctx, c.slots, struct{}{}) != nil {
			return
		}
		defer func() { <-c.slots }()
		limited, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		began := time.Now()
		written, err := container.Written(limited)
		result := count{of: t, size: Amount(written), took: time.Since(began), err: err}
		_ = wait.Send(ctx, c.results, result) // Send fails only when the agent stops.
	})
}

// finish records the measured size of an attempt's files. It reports whether the new size may change what has to be
// done about the disk or about this attempt.
func (c *counter) finish(result count) (matters bool) {
	t, size := result.of, result.size
	t.counting = false
	if !t.endedAt.IsZero() {
		// Discard the result. A measurement finds the files through the container's processes. The program has ended
		// meanwhile, so the measurement may have missed files that are still on disk.
		return false
	}
	// Keep the previous size if the new one is too low for either of these reasons:
	//   - The measurement found no files, because the program has just exited. The files are still on the disk.
	//   - The measurement is incomplete, and the task is a sandbox that has written too much. A size that is too low
	//     could allow the sandbox to write again.
	t.foundNothing = size.isZero()
	if t.foundNothing && t.written.Inodes > 0 || result.err != nil && t.restriction.stops > 0 {
		size = size.atLeast(t.written)
	}
	if !c.isOutdated(t) {
		t.growth = t.growth.plus(size).minus(t.written)
	}
	matters = size != t.written || t.restriction.stops > 0 || !c.since.IsZero()

	t.written = size
	t.restriction.recordCount(weight(size))
	t.countedAt = time.Now()
	t.nextCount = t.countedAt.Add(pauseFactor * result.took)
	t.timedOut = result.err != nil && result.took >= t.countLimit/2
	if result.err != nil {
		t.countLimit = min(2*t.countLimit, lastCountLimit)
		t.Log.Warn("could not count all that a program has written", "bytes", size.Bytes, "err", result.err)
	}
	return matters
}
