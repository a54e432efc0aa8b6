package pressure

import (
	"context"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"ecs/internal/wait"
)

const (
	// The totals are read again before programs could use up half of a margin, within these pauses.
	shortestPause, longestPause = 5 * time.Millisecond, time.Second
	// calmPause is the shortest pause if haste is of no use: nothing can be taken back, or only the node's
	// capacity is close, which the kernel does not enforce.
	calmPause = 50 * time.Millisecond
	// The share 1/capacityPart of the capacity is kept free.
	capacityPart = 32
	// Without a reason, the tasks are measured every longestPause plus this time for each of them.
	scanPausePerTask = 30 * time.Millisecond
)

// watch guards one resource.
type watch struct {
	*resource
	capacity int64 // 0: unknown
	wake     chan struct{}

	mu         sync.Mutex
	accounts   map[*Task]*account
	parents    map[string]int // the number of tasks in each cgroup that has containers
	overbooked int

	// These fields belong to the goroutine of run.
	sum      int64 // what the tasks used at the last scan
	lowest   int64 // the lowest use of their parents since then
	widest   int64 // the most room since then
	helpless bool  // that scan found nothing to take back
	nextScan time.Time
	held     []*account // those with a lowered limit
	nextEase time.Time
	cleaning sync.WaitGroup
}

func newWatch(r *resource, capacity int64) *watch {
	return &watch{resource: r, capacity: capacity, wake: make(chan struct{}, 1), accounts: map[*Task]*account{}, parents: map[string]int{}}
}

func (w *watch) add(t *Task) {
	a := &account{Task: t, reserved: w.reservation(t.spec.Resources)}
	if w.refills && a.reserved > 0 {
		if limit := w.limit(t.cgroup); limit > 0 && limit < t.spec.Resources.Pids {
			a.hold(limit) // an earlier process of the agent has lowered it
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.accounts[t] = a
	w.parents[filepath.Dir(t.cgroup)]++
	if a.reserved > 0 {
		w.overbooked++
		wait.Notify(w.wake)
	}
}

func (w *watch) remove(t *Task) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.accounts[t].reserved > 0 {
		w.overbooked--
	}
	delete(w.accounts, t)
	parent := filepath.Dir(t.cgroup)
	if w.parents[parent]--; w.parents[parent] == 0 {
		delete(w.parents, parent)
	}
}

func (w *watch) run(ctx context.Context) {
	defer w.cleaning.Wait()
	for ctx.Err() == nil {
		w.mu.Lock()
		needed, parents := w.overbooked > 0, slices.Collect(maps.Keys(w.parents))
		w.mu.Unlock()
		if needed {
			_ = wait.Sleep(ctx, w.look(parents))
		} else {
			w.nextScan = time.Time{}
			_ = wait.Signal(ctx, w.wake)
		}
	}
}

// look reads the totals, acts if the node may be short, and returns the pause before the next call.
func (w *watch) look(parents []string) time.Duration {
	// The parents may hold more than this node's tasks, so only their growth says something about those.
	total := int64(0)
	for _, dir := range parents {
		total += w.used(dir)
	}
	w.lowest = min(w.lowest, total)
	room, pause := int64(math.MaxInt64), longestPause
	if w.capacity > 0 {
		room = w.capacityLeft() - (total - w.lowest)
		pause = min(pause, max(calmPause, w.timeToTake(room)))
	}
	for _, b := range w.bounds(parents) {
		room, pause = min(room, b.room), min(pause, w.timeToTake(b.room+b.margin/2))
	}
	w.widest = max(w.widest, room)
	if room < 0 && (!w.helpless || room < w.widest-w.step) || time.Now().After(w.nextScan) {
		w.lowest, w.widest = total, room
		if w.scan(parents) {
			w.nextScan = time.Time{}
			return shortestPause
		}
	}
	w.ease(room)
	if w.helpless && room < 0 {
		return calmPause
	}
	return max(shortestPause, pause)
}

func (w *watch) capacityLeft() int64 { return w.capacity - w.capacity/capacityPart - w.sum }

// scan measures every task. It reports whether the node is short and something is being freed.
func (w *watch) scan(parents []string) (freeing bool) {
	w.mu.Lock()
	all := slices.Collect(maps.Values(w.accounts))
	w.mu.Unlock()
	w.sum, w.helpless = 0, false
	for _, a := range all {
		a.update(w.resource)
		w.sum += a.used
	}
	// The bounds are read last. What is freed meanwhile then counts twice, and nothing is killed for it.
	bounds := w.bounds(parents)
	if w.capacity > 0 {
		bounds = append(bounds, bound{room: w.capacityLeft()})
	}
	for _, b := range bounds {
		if b.room < 0 {
			freeing = w.relieve(b, all) || freeing
			w.helpless = !freeing
		}
	}
	if !freeing {
		for _, a := range all {
			a.stubbornAt = time.Time{}
		}
	}
	w.nextScan = time.Now().Add(longestPause + time.Duration(len(all))*scanPausePerTask)
	w.held = slices.DeleteFunc(all, func(a *account) bool { return a.most == 0 })
	return freeing
}

// ease shares the room among the tasks whose limits are lowered, and restores the limits of those that have
// returned to their reservations.
func (w *watch) ease(room int64) {
	if len(w.held) == 0 || time.Now().Before(w.nextEase) {
		return
	}
	w.nextEase = time.Now().Add(longestPause)
	share := (room - 2*w.step) / int64(len(w.held))
	w.held = slices.DeleteFunc(w.held, func(a *account) bool {
		switch used := w.used(a.cgroup); {
		case share <= 0:
		case used < a.reserved || share >= a.spec.Resources.Pids-used:
			a.hold(0)
		case used+share > a.most:
			a.hold(used + share)
		}
		return a.most == 0
	})
}
