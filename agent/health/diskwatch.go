package health

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// The free space is checked every diskEvery. It is checked sooner if a program that writes
	// diskSpeed bytes a second could fill the disk or reach its limit before then. The shortest
	// interval is diskSoonest for the disk, and diskSoon for a limit.
	diskEvery    = time.Second
	diskSoon     = 100 * time.Millisecond
	diskSoonest  = 20 * time.Millisecond
	diskSpeed    = 4 << 30
	diskEndsPart = 2 // see endsBelow
	// A program is not ended for lack of space on the node if its owner's programs have written less than
	// endsBelow divided by worthwhile.
	worthwhile = 4
	// Counting a program's files may take firstCount. If that was not enough, the time limit
	// grows up to longestCount.
	firstCount   = time.Second
	longestCount = time.Minute
	// countEvery is how often the files of a program with a limit are counted although the free
	// space has hardly shrunk: others may have freed what it wrote. The pause after a
	// count is countShare times as long as the count took.
	countEvery = 30 * time.Second
	countShare = 20
	// chooseAfter is how long endLargest waits for a new count of every program.
	chooseAfter = 200 * time.Millisecond
	// countSlots is how many programs' files are counted at the same time.
	countSlots = 4
	// removedWithin is how long endLargest expects an ended program's files to be removed soon.
	removedWithin = 30 * time.Second
)

// endsBelow is the free space below which the program that wrote most is ended. It is less than
// shortOfDisk wants, so a node that barely accepts a task has space for it.
func endsBelow(d Disk) int64 { return min(leastFree, d.Size/smallDisk) / diskEndsPart }

// Attempts is the supervisor of the node's attempts.
type Attempts interface {
	// Running returns how many attempts have not ended. It is cheaper than Programs.
	Running() int
	// Programs returns the attempts whose containers have not been removed yet.
	Programs() (map[task.AttemptID]*Program, error)
}

// Program describes an attempt at one moment.
type Program struct {
	Owner     string
	Container runtime.Container // nil until the program runs
	Sandbox   Sandbox           // nil unless the task is idle and runs
	DiskLimit int64             // in bytes; 0 means no limit
	Ended     bool
	Kill      func(reason string) // kills the program because of what it has written
	Log       *slog.Logger
}

// diskWatch is the state of WatchDisk. As long as the free space does not shrink, it makes one
// system call a second, and counts the files of programs with a limit every countEvery.
type diskWatch struct {
	attempts Attempts
	disk     func() (Disk, bool) // measures the disk of the containers

	free    int64     // the free space at the last check
	shrunk  int64     // the sum of all decreases of the free space
	short   time.Time // since when the disk is nearly full; zero: it is not
	writers map[task.AttemptID]*writer
	counts  chan counted
	slots   chan struct{} // one for each count in progress
	showing sync.Mutex    // held during a count for DiskUse
	running sync.WaitGroup
}

// writer is an attempt whose program runs, or has run and still has its files.
type writer struct {
	*Program
	bytes     int64 // the size of its files at the last count
	growing   bool  // that count was higher than the one before
	restraint restraint
	shown     shownSize
	counting  bool
	counted   time.Time     // when the last count ended; zero: there was none
	at        int64         // the value of diskWatch.shrunk when the last count began
	next      time.Time     // the earliest time of the next count
	timeout   time.Duration // for the next count
	over      time.Time     // since when it has ended, or is being ended; zero: it runs
}

// counted is the result of a count. It may be too low if err is not nil.
type counted struct {
	writer *writer
	bytes  int64
	took   time.Duration
	err    error
}

// WatchDisk stops programs that write more than they may, and those that fill the node's disk,
// until ctx ends.
func (h *Monitor) WatchDisk(ctx context.Context, attempts Attempts) {
	w := &diskWatch{attempts: attempts, disk: h.containerDisk, writers: map[task.AttemptID]*writer{},
		counts: make(chan counted), slots: make(chan struct{}, countSlots)}
	defer w.running.Wait()
	look := time.NewTimer(diskEvery)
	defer look.Stop()
	for {
		select {
		case <-look.C:
			look.Reset(w.look(ctx))
		case q := <-h.questions:
			w.answer(ctx, q)
		case c := <-w.counts:
			// look reads all programs, which is too much for each count of a thousand idle ones.
			same := c.writer.bytes == c.bytes && c.writer.restraint.strikes == 0
			if w.note(c); !same || !w.short.IsZero() {
				look.Reset(w.look(ctx))
			}
		case <-ctx.Done():
			return
		}
	}
}

// look measures the free space and acts on it. It returns the pause before the next check.
func (w *diskWatch) look(ctx context.Context) time.Duration {
	d, ok := w.disk()
	if !ok {
		return diskEvery
	}
	w.shrunk += max(0, w.free-d.Free)
	w.free = d.Free
	space := d.Free - endsBelow(d)
	if space >= 0 {
		w.short = time.Time{}
	} else if w.short.IsZero() {
		w.short = time.Now()
	}
	if w.attempts.Running() == 0 && len(w.writers) == 0 {
		return timeToFill(space, diskSoon)
	}
	return min(timeToFill(w.judge(ctx, d), diskSoon), timeToFill(space, diskSoonest))
}

// timeToFill returns how long a fast program needs to write so many bytes, but at least soonest
// and at most diskEvery.
func timeToFill(space int64, soonest time.Duration) time.Duration {
	return min(max(time.Duration(float64(space)/diskSpeed*float64(time.Second)), soonest), diskEvery)
}

// judge ends programs that have written too much. It returns how much the others may still write
// before one of them reaches its limit.
func (w *diskWatch) judge(ctx context.Context, d Disk) int64 {
	space := int64(math.MaxInt64)
	if w.update() != nil {
		return space // the supervisor has stopped
	}
	for _, t := range w.writers {
		if !t.over.IsZero() || t.Container == nil {
			continue
		}
		if t.Sandbox != nil {
			w.judgeSandbox(ctx, t)
		}
		if limit := t.DiskLimit; limit > 0 {
			if t.bytes > limit && t.Sandbox == nil {
				w.end(t, fmt.Sprintf("it had written %s into its container's files, and resources.disk allows %s", rounded(t.bytes), api.Size(limit)))
				continue
			}
			space = min(space, limit-t.bytes)
		}
		if w.isDue(t) {
			w.count(ctx, t, func() {})
		}
	}
	if !w.short.IsZero() {
		w.endLargest(ctx, d)
	}
	return space
}

// update makes the writers match the attempts whose files are still on the disk.
func (w *diskWatch) update() error {
	programs, err := w.attempts.Programs()
	if err != nil {
		return err
	}
	maps.DeleteFunc(w.writers, func(id task.AttemptID, _ *writer) bool { return programs[id] == nil })
	for id, p := range programs {
		if w.writers[id] == nil {
			w.writers[id] = &writer{at: w.shrunk, timeout: firstCount}
		}
		t := w.writers[id]
		t.Program = p
		if p.Ended && t.over.IsZero() {
			t.over = time.Now()
		}
	}
	return nil
}

// isDue reports whether the files of a program are to be counted.
func (w *diskWatch) isDue(t *writer) bool {
	limit, short := t.DiskLimit, !w.short.IsZero()
	switch {
	case t.counting || time.Now().Before(t.next) || limit == 0 && !short:
		return false
	case t.counted.IsZero() && short, short && w.shrunk > t.at:
		return true
	case t.restraint.strikes > 0: // its owner may have deleted files
		return w.shrunk-t.at > diskSlack || time.Since(t.counted) > diskEvery
	case limit == 0:
		return false
	}
	return w.shrunk-t.at > (limit-t.bytes)/2 || time.Since(t.next) > countEvery
}

// count counts the files of a program in the background, after calling before there.
func (w *diskWatch) count(ctx context.Context, t *writer, before func()) {
	t.counting, t.at = true, w.shrunk
	container, timeout := t.Container, t.timeout
	w.running.Go(func() {
		before()
		select {
		case w.slots <- struct{}{}:
			defer func() { <-w.slots }()
		case <-ctx.Done():
			return
		}
		limited, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		began := time.Now()
		n, err := container.Written(limited)
		select {
		case w.counts <- counted{t, n, time.Since(began), err}:
		case <-ctx.Done():
		}
	})
}

func (w *diskWatch) note(c counted) {
	t := c.writer
	if c.err != nil && t.restraint.strikes > 0 {
		c.bytes = max(c.bytes, t.bytes) // an incomplete count must not free it
	}
	t.growing = !t.counted.IsZero() && c.bytes > t.bytes+diskSlack
	t.restraint.counted(c.bytes)
	t.counting, t.counted, t.bytes = false, time.Now(), c.bytes
	t.next = time.Now().Add(countShare * c.took)
	if c.err != nil {
		t.timeout = min(2*t.timeout, longestCount)
		t.Log.Warn("could not count all that a program has written", "bytes", c.bytes, "err", c.err)
	}
}

// endLargest ends a program of the owner whose programs have written most, if that helps.
func (w *diskWatch) endLargest(ctx context.Context, d Disk) {
	var running []*writer
	written := make(map[string]int64) // by owner
	freed := int64(0)                 // what the programs that have ended will free soon
	for _, t := range w.writers {
		switch {
		case !t.over.IsZero():
			if time.Since(t.over) < removedWithin {
				freed += t.bytes
			}
		case t.counting && t.counted.Before(w.short) && time.Since(w.short) < chooseAfter:
			return
		default:
			running = append(running, t)
			written[t.Owner] += t.bytes
		}
	}
	if len(running) == 0 || d.Free+freed >= endsBelow(d) {
		return
	}
	least := endsBelow(d) / worthwhile
	largest := slices.MaxFunc(running, func(a, b *writer) int {
		return cmp.Or(cmp.Compare(written[a.Owner], written[b.Owner]), cmp.Compare(a.unbounded(least), b.unbounded(least)), cmp.Compare(a.bytes, b.bytes))
	})
	if all := written[largest.Owner]; all >= least && !w.spare(ctx, largest, running, d) {
		w.end(largest, fmt.Sprintf("the disk of its node was nearly full, and it had written most: %s of the %s of its key or team", rounded(largest.bytes), rounded(all)))
	}
}

// unbounded returns what a program without a disk limit has written, or 0 if that is less than least. Such
// programs are ended before the others of their owner, which stay within what they asked for.
func (t *writer) unbounded(least int64) int64 {
	if t.DiskLimit > 0 || t.bytes < least {
		return 0
	}
	return t.bytes
}

// end kills a program at once.
func (w *diskWatch) end(t *writer, why string) {
	t.Log.Warn("ending a program because of what it has written", "bytes", t.bytes, "free", w.free)
	t.over = time.Now()
	t.bytes += w.shrunk - t.at // it may have written that since its files were counted
	t.Kill("the program was killed: " + why)
}

// rounded returns a size for display.
func rounded(bytes int64) api.Size {
	if bytes >= 10<<20 {
		bytes = bytes >> 20 << 20
	}
	return api.Size(bytes)
}
