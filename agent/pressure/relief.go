package pressure

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"ecs/internal/cgroup"
	"ecs/internal/wait"
)

const (
	// freedWithin is how long the guard counts on something being freed, before it takes more.
	freedWithin = 2 * time.Second
	// A task is ended if it keeps memory that no process holds for this long while the node is short. The
	// shorter time applies if only its PID 1 is left.
	evictAfter, evictEmptyAfter = 3 * time.Second, 30 * time.Millisecond
	// leastFiles is the size below which the files in /dev/shm are not worth deleting.
	leastFiles = 1 << 20
)

// account is what one task has of one resource. It belongs to the goroutine of its watch.
type account struct {
	*Task
	reserved int64 // 0: the task is not overbooked
	used     int64
	most     int64 // its lowered limit, or 0

	stubbornAt time.Time   // since when killing processes is not enough; zero: it is
	lastAt     time.Time   // of the last measure
	freeing    int64       // the part of used that measures are about to free
	finished   func() bool // reports whether the last measure has had its effect
}

func (a *account) update(r *resource) {
	if a.freeing > 0 && (time.Since(a.lastAt) > freedWithin || a.finished()) {
		a.freeing = 0
	}
	before := a.used
	a.used = r.used(a.cgroup)
	a.freeing = min(a.freeing, max(0, a.freeing-(before-a.used)))
	if a.used < before-r.step || a.used <= a.reserved {
		a.stubbornAt = time.Time{}
	}
}

// excess is how far the task will be above its reservation.
func (a *account) excess() int64 { return a.used - a.freeing - a.reserved }

// expect records a measure, and returns how much it frees.
func (a *account) expect(amount int64, finished func() bool) int64 {
	a.lastAt, a.finished = time.Now(), finished
	amount = min(amount, a.used-a.freeing) // processes may share their memory
	a.freeing += amount
	return amount
}

func (a *account) hold(most int64) {
	a.most = most
	if err := a.container.LimitPids(most); err != nil && cgroup.Exists(a.cgroup) {
		a.log.Warn("could not change a task's limit of processes", "err", err)
	}
}

// level returns the excess to which tasks must be cut down to free an amount. They are sorted by falling excess.
func level(over []*account, amount int64) int64 {
	sum := int64(0)
	for i, a := range over {
		sum += a.excess()
		if level := (sum - amount) / int64(i+1); i+1 == len(over) || level >= over[i+1].excess() {
			return max(0, level)
		}
	}
	return 0
}

// relieve makes room below a bound, and reports whether anything is being freed.
func (w *watch) relieve(b bound, all []*account) bool {
	var over []*account
	freed := int64(0)
	for _, a := range all {
		if a.reserved > 0 && strings.HasPrefix(a.cgroup, b.cgroup+"/") {
			if freed += a.freeing; a.excess() > 0 {
				over = append(over, a)
			}
		}
	}
	if b.room+freed >= 0 || len(over) == 0 {
		return freed > 0
	}
	slices.SortFunc(over, func(a, b *account) int { return cmp.Compare(b.excess(), a.excess()) })
	wanted := w.step - b.room
	if w.refills { // all are stopped first, because finding their processes takes long
		w.nextEase = time.Now().Add(freedWithin)
		to := level(over, wanted-freed)
		for _, a := range over {
			if a.excess() > to {
				// A refused process may end a command before anything is killed.
				// The error is ignored here, because announce logs errors of Warn.
				_ = a.container.Warn(w.explain(a.used, a.reserved, "it may have fewer for now"))
				a.hold(a.reserved + to)
			}
		}
	}
	for i := 0; i < len(over) && freed < wanted; i++ {
		freed += w.takeBack(over[i], over[i].excess()-level(over[i:], wanted-freed))
		if !w.refills && b.room+freed >= 0 { // the extra step is not worth a further victim
			break
		}
	}
	if freed == 0 && w.inFiles && over[0].excess() > w.step { // PID 1 holds it, as the output of commands
		freed = w.evict(over[0])
	}
	return freed > 0
}

// takeBack uses the mildest measure that may free an amount, and returns how much it expects to free.
func (w *watch) takeBack(a *account, amount int64) int64 {
	if a.inGVisor() {
		return w.evict(a)
	}
	first, others := a.processes()
	if now := w.used(a.cgroup); now < a.used-w.step { // a process has ended by itself since the scan
		return a.used - now
	}
	w.sortForKills(others)
	weight := int64(0)
	for i, p := range others {
		if weight += w.weight(p); weight >= amount {
			return w.kill(a, others[:i+1], weight)
		}
	}
	if a.freeing > 0 { // the last measure may free more than was expected
		return amount
	}
	return w.takeUnheld(a, first, others, weight)
}

// takeUnheld continues takeBack if the weight of the processes is too little. The rest may still go
// with them, as zombies, pipes and files without a name do, so the task is not ended until that is ruled out.
func (w *watch) takeUnheld(a *account, first process, others []process, weight int64) int64 {
	fresh := a.stubbornAt.IsZero()
	if fresh {
		a.stubbornAt = time.Now()
	}
	var files, unheld int64
	if w.inFiles {
		files, unheld = first.shmSize(), a.excess()-weight-w.weight(first)
	}
	patience := evictAfter
	if cgroup.Threads(a.cgroup) == first.threads {
		patience = evictEmptyAfter
	}
	switch {
	case fresh && files > max(leastFiles, unheld/4):
		a.announce(w.name, w.explain(a.used, a.reserved, "its processes were killed and its files in /dev/shm were deleted"))
		a.kill(others)
		done := make(chan struct{})
		w.cleaning.Go(func() { defer close(done); a.emptyShm(first) }) // there may be a million files
		return a.expect(files+weight, func() bool { return wait.IsClosed(done) && w.gone(others) })
	case unheld > w.step && time.Since(a.stubbornAt) > patience:
		return w.evict(a)
	case len(others) > 0:
		return w.kill(a, others, a.excess())
	case unheld > w.step:
		return a.excess() // others must not pay while this is undecided
	}
	return 0
}

func (w *watch) kill(a *account, victims []process, amount int64) int64 {
	consequence := "several of its processes were killed"
	if len(victims) == 1 {
		consequence = "one of its processes was killed"
	}
	a.announce(w.name, w.explain(a.used, a.reserved, consequence))
	a.kill(victims)
	return a.expect(amount, func() bool { return w.gone(victims) })
}

// gone reports whether processes have given the resource back. A zombie keeps only its id.
func (w *watch) gone(victims []process) bool {
	return !slices.ContainsFunc(victims, func(p process) bool {
		now, exists := readProcess(p.pid)
		return exists && (!now.zombie || now.threads > 1 || w.refills)
	})
}

func (w *watch) evict(a *account) int64 {
	a.announce(w.name, w.explain(a.used, a.reserved, "it was ended, because killing single processes could not free enough"))
	a.container.Evict()
	return a.expect(a.used, func() bool { return false })
}
