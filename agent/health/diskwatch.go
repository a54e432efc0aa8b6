package health

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"time"

	"ecs/agent/images"
	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

const (
	// The free space is checked every diskEvery. It is checked sooner if a program that writes
	// diskSpeed bytes a second could fill the disk or reach its limit before then. The shortest
	// interval is diskSoonest for the disk, and diskSoon for a limit.
	diskEvery   = time.Second
	diskSoon    = 100 * time.Millisecond
	diskSoonest = 20 * time.Millisecond
	diskSpeed   = 4 << 30
	// Counting a program's files may take firstCount. If that was not enough, the time limit
	// grows up to longestCount.
	firstCount   = time.Second
	longestCount = time.Minute
	// countEvery is how often the files of a program with a limit are counted although the free
	// space has hardly shrunk: others may have freed what it wrote. The pause after a
	// count is countShare times as long as the count took.
	countEvery = 30 * time.Second
	countShare = 20
	// countSlots is how many programs' files are counted at the same time.
	countSlots = 4
)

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
	HasImage  bool              // it no longer waits for its image
	Layers    []images.Layer    // of that image, if the agent has fetched and measured it
	Ended     bool
	Kill      func(reason string) // kills the program because of what it has written
	Log       *slog.Logger
}

// diskWatch is the state of WatchDisk. As long as the free space does not shrink, it makes one
// system call a second, and counts the files of programs with a limit every countEvery.
type diskWatch struct {
	attempts Attempts
	node     *Monitor

	free         images.Space // the free space at the last check
	shrunk       int64        // the sum of all decreases of the free space
	shrunkBefore int64        // that sum at the check before the last one
	short        time.Time    // since when the disk is nearly full; zero: it is not
	inodeSize    int64        // see Disk.inodeSize; 0 unless inodes are scarcer than bytes
	claim        images.Space // the room that an image is to get
	claimEnds    time.Time
	released     time.Time // when the container of a program that was ended here has last released its image
	writers      map[task.AttemptID]*writer
	counts       chan counted
	slots        chan struct{} // one for each count in progress
	showing      sync.Mutex    // held during a count for DiskUse
	running      sync.WaitGroup
}

// writer is an attempt whose program runs, or has run and still has its files.
type writer struct {
	*Program
	bytes        int64 // the size of its files at the last count
	inodes       int64 // their number
	growing      bool  // that count was higher than the one before
	gained       int64 // how much its files have grown between the counts of one shortage, as weigh returns it
	restraint    restraint
	shown        shownSize
	counting     bool
	cutOff       bool // the last count ran out of time
	foundNothing bool // the last count found no files, as happens after the program has exited
	killed       bool
	counted      time.Time     // when the last count ended; zero: there was none
	at           int64         // the value of diskWatch.shrunk when the last count began
	atStart      int64         // the value of diskWatch.shrunk before the program started
	next         time.Time     // the earliest time of the next count
	timeout      time.Duration // for the next count
	over         time.Time     // since when it has ended, or is being ended; zero: it runs
}

// load is a size that grows with empty files too.
func (t *writer) load() int64 { return t.bytes + t.inodes<<10 }

// counted is the result of a count. It may be too low if err is not nil.
type counted struct {
	writer *writer
	runtime.Written
	took time.Duration
	err  error
}

// WatchDisk stops programs that write more than they may, and those that fill the node's disk,
// until ctx ends.
func (h *Monitor) WatchDisk(ctx context.Context, attempts Attempts) {
	w := &diskWatch{attempts: attempts, node: h, writers: map[task.AttemptID]*writer{},
		counts: make(chan counted), slots: make(chan struct{}, countSlots)}
	defer w.running.Wait()
	look := time.NewTimer(diskEvery)
	defer look.Stop()
	for {
		select {
		case <-look.C:
			look.Reset(w.look(ctx))
		case q := <-h.questions:
			q(ctx, w)
		case c := <-w.counts:
			// look reads all programs, which is too much for each count of a thousand idle ones.
			same := c.writer.bytes == c.Bytes && c.writer.restraint.strikes == 0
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
	d, ok := w.node.containerDisk()
	if !ok {
		return diskEvery
	}
	free := d.free()
	w.shrunkBefore = w.shrunk
	w.shrunk += max(0, w.free.Bytes-free.Bytes, w.free.Inodes-free.Inodes)
	w.free = free
	lacks := w.lack(d, d.wanted(w.node.closedForDisk()), images.Space{})
	if w.claimed() {
		lacks = w.lack(d, d.least()*5/4, w.claim)
	}
	if lacks <= 0 {
		w.short, w.claimEnds = time.Time{}, time.Time{} // the image that has claimed the room now fills it
	} else if w.short.IsZero() {
		w.short = time.Now()
	}
	// Images go before tasks do, as long as there is time for that.
	relieved := d.room() < 2*d.least() && w.node.cfg.Cache.Reclaim() && !d.critical()
	pause := timeToFill(-lacks, diskSoon)
	if w.attempts.Running() > 0 || len(w.writers) > 0 {
		pause = min(timeToFill(w.judge(ctx), diskSoon), timeToFill(-lacks, diskSoonest))
		relieved = relieved || lacks > 0 && w.giveWay(ctx, d, lacks)
	}
	w.node.relieved.Store(relieved)
	return pause
}

// timeToFill returns how long a fast program needs to write so many bytes, but at least soonest
// and at most diskEvery.
func timeToFill(space int64, soonest time.Duration) time.Duration {
	return min(max(time.Duration(float64(space)/diskSpeed*float64(time.Second)), soonest), diskEvery)
}

// judge ends programs that have written too much. It returns how much the others may still write
// before one of them reaches its limit.
func (w *diskWatch) judge(ctx context.Context) int64 {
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
	return space
}

// update makes the writers match the attempts whose files are still on the disk.
func (w *diskWatch) update() error {
	programs, err := w.attempts.Programs()
	if err != nil {
		return err
	}
	for id, t := range w.writers {
		if programs[id] == nil {
			if delete(w.writers, id); t.killed && t.Layers != nil {
				w.released = time.Now()
			}
		}
	}
	for id, p := range programs {
		if w.writers[id] == nil {
			w.writers[id] = &writer{at: w.shrunk, atStart: w.shrunkBefore, timeout: firstCount}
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
	case !t.counting && short && w.outdated(t) && (t.cutOff || w.shrunk > t.at) && time.Since(w.short) < chooseAfter:
		return true // an old count could make the wrong owner give way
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
		if wait.Send(ctx, w.slots, struct{}{}) != nil {
			return
		}
		defer func() { <-w.slots }()
		limited, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		began := time.Now()
		n, err := container.Written(limited)
		_ = wait.Send(ctx, w.counts, counted{t, n, time.Since(began), err})
	})
}

func (w *diskWatch) note(c counted) {
	t := c.writer
	if !t.over.IsZero() {
		t.counting = false
		return // this count may have missed files that are still on the disk
	}
	// The earlier size stays in two cases. An incomplete count must not allow a blocked sandbox to write again. And a
	// count that no longer finds even the root directory means that the program has exited, while its files are still there.
	t.foundNothing = c.Written == runtime.Written{}
	if c.err != nil && t.restraint.strikes > 0 || t.foundNothing && t.inodes > 0 {
		c.Bytes, c.Inodes = max(c.Bytes, t.bytes), max(c.Inodes, t.inodes)
	}
	if w.short.IsZero() || w.outdated(t) {
		t.gained = 0
	} else {
		t.gained += w.weigh(c.Bytes-t.bytes, c.Inodes-t.inodes)
	}
	before, first := t.load(), t.counted.IsZero()
	t.counting, t.counted, t.bytes, t.inodes = false, time.Now(), c.Bytes, c.Inodes
	t.growing = !first && t.load() > before+diskSlack
	t.restraint.counted(t.load())
	t.next, t.cutOff = time.Now().Add(countShare*c.took), c.err != nil && c.took >= t.timeout/2
	if c.err != nil {
		t.timeout = min(2*t.timeout, longestCount)
		t.Log.Warn("could not count all that a program has written", "bytes", c.Bytes, "err", c.err)
	}
}

// end kills a program at once.
func (w *diskWatch) end(t *writer, why string) {
	t.Log.Warn("ending a program because of what it has written", "bytes", t.bytes, "inodes", t.inodes, "free", w.free.Bytes)
	t.over, t.killed = time.Now(), true
	if w.inodeSize > 0 {
		t.inodes += (w.shrunk - t.at) / w.inodeSize
	}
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
