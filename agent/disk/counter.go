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
	// A count of a task's files may take firstCountLimit. The limit doubles after each count that fails, up to
	// lastCountLimit.
	firstCountLimit = time.Second
	lastCountLimit  = time.Minute
	// The pause after a count is pauseFactor times as long as the count took, which limits the load on the disk.
	pauseFactor = 20
	// recountAfter is how often files are counted although the free space has hardly shrunk. Others may have freed as
	// much as the task has written.
	recountAfter = 30 * time.Second
	// parallelCounts is how many tasks' files are counted at the same time.
	parallelCounts = 4
	// freeingDelay is how long an attempt stays on the list after its container was removed. A file system may report
	// the space as free only a moment later, and no other task must be ended for those files meanwhile.
	freeingDelay = 2 * time.Second
)

// Attempt describes an attempt whose container has not been removed yet.
type Attempt struct {
	Owner     string
	Container runtime.Container // nil until the program runs
	Sandbox   Sandbox           // nil unless the task is a running sandbox
	Limit     int64             // the task's disk limit in bytes; 0 means no limit
	HasImage  bool              // it no longer waits for its image
	Layers    []Layer           // of that image, if the agent has fetched and measured it
	Ended     bool
	Kill      func(reason string) // ends the attempt because of what it has written
	Log       *slog.Logger
}

// counter tracks the size of each attempt's files. Counting reads every directory that a task has changed, so the
// counter does it only for a task with a disk limit, or while Decide asks for it.
type counter struct {
	attempts map[task.AttemptID]*tracked
	results  chan count
	slots    chan struct{} // has one entry for each count in progress
	workers  *sync.WaitGroup

	free  Amount // the free space at the last sample
	short bool   // the disk is short
	// consumed is the sum of all decreases of the free space. No task can have written more than its growth, unless
	// others have freed space at the same time.
	consumed       Amount
	consumedBefore Amount // the value of consumed at the sample before the last one

	since time.Time // see State.CountingSince
	// lastRemoval is when the container of an attempt was last seen to be gone. Outside a shortage, only attempts that
	// were ended for their files count, because a busy node removes containers all the time.
	lastRemoval time.Time
}

// tracked is an attempt with what the counter knows about its files.
type tracked struct {
	*Attempt
	id      task.AttemptID
	written Amount // at the last count
	growth  Amount // see Task.Growth

	counting     bool
	countedAt    time.Time     // when the last count ended; zero if there was none
	nextCount    time.Time     // the earliest time of the next count
	countLimit   time.Duration // the time limit of the next count
	timedOut     bool          // the last count did not reach all files
	foundNothing bool          // the last count found no files, as happens after the program has exited

	consumedAtStart Amount // the value of counter.consumed before the attempt appeared
	consumedAtCount Amount // the value of counter.consumed when the last count began

	askedAt     time.Time // see Task.AskedAt
	askedFor    Resource  // what the disk lacked at askedAt
	endedAt     time.Time // see Task.EndedAt
	removedAt   time.Time // when its container was seen to be gone; zero before that
	killed      bool      // this package has ended it
	restriction restriction
	reported    reportedSize
}

func (t *tracked) isRunning() bool { return t.Container != nil && t.endedAt.IsZero() }

// count is the result of counting the files of an attempt. The size may be too low if err is not nil.
type count struct {
	of   *tracked
	size Amount
	took time.Duration
	err  error
}

// observe records a sample of the disk of the containers.
func (c *counter) observe(s Sample) {
	c.consumedBefore = c.consumed
	c.consumed = c.consumed.plus(c.free.minus(s.Free))
	c.free = s.Free
}

// update replaces the list of the attempts, and keeps the counts of those that are still there.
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

// setShort records whether the disk is short. A new shortage makes all counts outdated, even if a reservation has
// already had them counted, because the task that has caused the shortage has written since.
func (c *counter) setShort(short bool) {
	if short && !c.short {
		c.keepUpToDate(false)
	}
	c.short = short
}

// keepUpToDate turns the counting of all tasks on or off.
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

// isOutdated implements Task.Outdated. While counting is off, every count is outdated.
func (c *counter) isOutdated(t *tracked) bool {
	return t.isRunning() && (c.since.IsZero() || t.countedAt.Before(c.since) || t.timedOut)
}

// isBusy reports whether the next decision waits for a count.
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

// describe returns an attempt as Decide sees it.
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

// startDueCounts begins the counts that are due.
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
		return true // An old count could make the wrong owner give way, so the pause after it does not apply.
	}
	consumed := c.consumed.minus(t.consumedAtCount)
	switch {
	case time.Now().Before(t.nextCount), t.Limit == 0 && !all:
		return false
	case all && !consumed.isZero():
		return true
	case t.restriction.stops > 0: // Its owner may have deleted files.
		return consumed.Bytes > growthTolerance || time.Since(t.countedAt) > time.Second
	case t.Limit > 0 && consumed.Bytes > (t.Limit-t.written.Bytes)/2:
		return true
	}
	return time.Since(t.nextCount) > recountAfter
}

// start calls prepare and then counts the files of an attempt, both in the background. The result has to be passed to
// finish.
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
		_ = wait.Send(ctx, c.results, result) // It fails only when the agent stops.
	})
}

// finish records the result of a count, and reports whether a decision may depend on it.
func (c *counter) finish(result count) (matters bool) {
	t, size := result.of, result.size
	t.counting = false
	if !t.endedAt.IsZero() {
		return false // The count may have missed files that are still on the disk.
	}
	// The earlier size stays if the program has exited, because its files are still on the disk. It also stays if the
	// count of a restricted sandbox is incomplete, because the sandbox could otherwise write again.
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
