package agent

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// The free space is examined every diskEvery, and more often if a program that writes
	// diskSpeed bytes a second could fill the disk or reach its limit before that: down to every
	// diskSoonest for the disk, and diskSoon for a limit.
	diskEvery    = time.Second
	diskSoon     = 100 * time.Millisecond
	diskSoonest  = 20 * time.Millisecond
	diskSpeed    = 4 << 30
	diskEndsPart = 2 // see endsBelow
	// A program is not ended for lack of space on the node if it has written less than a
	// worthwhile-th part of what should be free.
	worthwhile = 4
	// A program's files are counted for firstCount at first, and for longer if that was not
	// enough, up to longestCount.
	firstCount   = time.Second
	longestCount = time.Minute
	// countEvery is how often the files of a program with a limit are counted although the free
	// space has hardly shrunk: others may have freed what it wrote. countShare limits the part
	// of the time that is spent on it.
	countEvery = 30 * time.Second
	countShare = 20
	// chooseAfter is how long the choice of a program waits for the files of the others.
	chooseAfter = 200 * time.Millisecond
	// countSlots is how many programs' files are counted at the same time.
	countSlots = 4
	// removedWithin is how long the next choice waits for the files of programs that have ended.
	removedWithin = 30 * time.Second
)

// endsBelow is the free space below which the program that wrote most is ended. It is less than
// shortOfDisk wants, so a node that just accepts a task has room for it.
func endsBelow(d disk) int64 { return min(leastFree, d.size/smallDisk) / diskEndsPart }

// diskWatch ends programs that write more than they may, and those that fill the node's disk.
// As long as the free space does not shrink, it costs a system call a second, and a look at the
// files of programs with a limit every half a minute.
type diskWatch struct {
	supervisor *supervisor
	disk       func() (disk, bool) // that of the containers
	log        *slog.Logger

	free    int64     // at the last look
	shrunk  int64     // by how much the free space has shrunk in all, without what was freed
	short   time.Time // since when the disk is nearly full; zero: it is not
	writers map[task.AttemptID]*writer
	counts  chan counted
	slots   chan struct{} // one for each count in progress
	running sync.WaitGroup
}

// writer is an attempt whose program runs, or has run and still has its files.
type writer struct {
	m        *attempt
	bytes    int64 // that it had written when they were counted last
	counting bool
	counted  bool          // at least once
	at       int64         // shrunk when that began
	next     time.Time     // not before that
	timeout  time.Duration // for the next count
	over     time.Time     // since when it has ended, or is being ended; zero: it runs
}

// counted is the result of a count. It may be too low if err is not nil.
type counted struct {
	attemptID task.AttemptID
	bytes     int64
	took      time.Duration
	err       error
}

func newDiskWatch(s *supervisor) *diskWatch {
	return &diskWatch{supervisor: s, disk: s.health.containerDisk, log: s.log, writers: map[task.AttemptID]*writer{}, counts: make(chan counted), slots: make(chan struct{}, countSlots)}
}

// containerDisk returns the file system with the engine's files; false: it is unknown.
func (h *health) containerDisk() (disk, bool) {
	h.mu.Lock()
	dir, disks := cmp.Or(h.mu.engine.Layers, h.mu.engine.Dir), h.mu.disks
	h.mu.Unlock()
	all := disks(dir)
	if len(all) == 0 {
		return disk{}, false
	}
	return all[0], true
}

// run watches until ctx ends.
func (w *diskWatch) run(ctx context.Context) {
	defer w.running.Wait()
	look := time.NewTimer(diskEvery)
	defer look.Stop()
	for {
		select {
		case <-look.C:
			look.Reset(w.look(ctx))
		case c := <-w.counts:
			w.note(c)
			look.Reset(w.look(ctx))
		case <-ctx.Done():
			return
		}
	}
}

// look examines the free space, and what follows from it. It returns when to look again.
func (w *diskWatch) look(ctx context.Context) time.Duration {
	d, ok := w.disk()
	if !ok {
		return diskEvery
	}
	w.shrunk += max(0, w.free-d.free)
	w.free = d.free
	room := d.free - endsBelow(d)
	if room >= 0 {
		w.short = time.Time{}
	} else if w.short.IsZero() {
		w.short = time.Now()
	}
	if w.supervisor.running.Load() == 0 && len(w.writers) == 0 {
		return timeToFill(room, diskSoon)
	}
	return min(timeToFill(w.judge(ctx, d), diskSoon), timeToFill(room, diskSoonest))
}

// timeToFill returns how long a fast program needs to write so many bytes, but at least soonest
// and at most diskEvery.
func timeToFill(room int64, soonest time.Duration) time.Duration {
	return min(max(time.Duration(float64(room)/diskSpeed*float64(time.Second)), soonest), diskEvery)
}

// judge ends programs that have written too much. It returns how much the others may still write
// before one of them reaches its limit.
func (w *diskWatch) judge(ctx context.Context, d disk) int64 {
	room := int64(math.MaxInt64)
	if w.update() != nil {
		return room // the supervisor has stopped
	}
	for attemptID, t := range w.writers {
		if !t.over.IsZero() || t.m.live.Load() == nil {
			continue
		}
		if limit := t.m.spec.Resources.Disk; limit > 0 {
			if t.bytes > limit {
				w.end(t, fmt.Sprintf("it had written %s into its container's files, and resources.disk allows %s", rounded(t.bytes), api.Size(limit)))
				continue
			}
			room = min(room, limit-t.bytes)
		}
		if w.isDue(t) {
			w.count(ctx, attemptID, t)
		}
	}
	if !w.short.IsZero() {
		w.endLargest(d)
	}
	return room
}

// update takes over the attempts of the supervisor whose files are there.
func (w *diskWatch) update() error {
	return w.supervisor.do(func() {
		for attemptID, m := range w.supervisor.attempts {
			if !m.done && w.writers[attemptID] == nil {
				w.writers[attemptID] = &writer{m: m, at: w.shrunk, timeout: firstCount}
			}
		}
		for attemptID, t := range w.writers {
			if t.m.ended && t.over.IsZero() {
				t.over = time.Now()
			}
			if t.m.done {
				delete(w.writers, attemptID)
			}
		}
	})
}

// isDue reports whether the files of a program are to be counted.
func (w *diskWatch) isDue(t *writer) bool {
	limit, short := t.m.spec.Resources.Disk, !w.short.IsZero()
	switch {
	case t.counting || time.Now().Before(t.next) || limit == 0 && !short:
		return false
	case !t.counted && short, short && w.shrunk > t.at:
		return true
	case limit == 0:
		return false
	}
	return w.shrunk-t.at > (limit-t.bytes)/2 || time.Since(t.next) > countEvery
}

// count counts the files of a program in the background.
func (w *diskWatch) count(ctx context.Context, attemptID task.AttemptID, t *writer) {
	t.counting, t.at = true, w.shrunk
	container, timeout := *t.m.live.Load(), t.timeout
	w.running.Go(func() {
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
		case w.counts <- counted{attemptID, n, time.Since(began), err}:
		case <-ctx.Done():
		}
	})
}

func (w *diskWatch) note(c counted) {
	t := w.writers[c.attemptID]
	if t == nil {
		return
	}
	t.counting, t.counted, t.bytes = false, true, c.bytes
	t.next = time.Now().Add(countShare * c.took)
	if c.err != nil {
		t.timeout = min(2*t.timeout, longestCount)
		t.m.log.Warn("could not count all that a program has written", "bytes", c.bytes, "err", c.err)
	}
}

// endLargest ends the program that has written most, if that helps. Those with a limit of their
// own come last, because they keep it.
func (w *diskWatch) endLargest(d disk) {
	var largest *writer
	freed := int64(0) // soon, by those that were ended already
	for _, t := range w.writers {
		switch {
		case !t.over.IsZero():
			if time.Since(t.over) < removedWithin {
				freed += t.bytes
			}
		case t.counting && !t.counted && time.Since(w.short) < chooseAfter:
			return
		case t.bytes < endsBelow(d)/worthwhile:
		case largest == nil || t.unlimited() && !largest.unlimited() || t.unlimited() == largest.unlimited() && t.bytes > largest.bytes:
			largest = t
		}
	}
	if largest != nil && d.free+freed < endsBelow(d) {
		w.end(largest, fmt.Sprintf("the disk of its node was nearly full, and it had written most: %s", rounded(largest.bytes)))
	}
}

func (t *writer) unlimited() bool { return t.m.spec.Resources.Disk == 0 }

// end kills a program at once.
func (w *diskWatch) end(t *writer, why string) {
	t.m.log.Warn("ending a program because of what it has written", "bytes", t.bytes, "free", w.free)
	t.over = time.Now()
	t.bytes += w.shrunk - t.at   // it may have written that since its files were counted
	_ = w.supervisor.do(func() { // without a supervisor nothing runs
		t.m.askToEnd(&stopped{outcome: task.Exited, reason: "the program was killed: " + why}, 0)
	})
}

// rounded returns a size for people.
func rounded(bytes int64) api.Size {
	if bytes >= 10<<20 {
		bytes = bytes >> 20 << 20
	}
	return api.Size(bytes)
}
