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
	// freedWithin is how long the Guard waits for a kill to free the expected amount. After that time, the Guard no
	// longer counts on that amount, and may kill more processes.
	freedWithin = 2 * time.Second
	// A task can use memory that belongs to none of its processes, such as files in /dev/shm. If that keeps the task
	// above its reservation for evictAfter while the node is short of memory, the Guard evicts the task, which kills
	// its whole container. The shorter evictEmptyAfter applies if only the task's PID 1 is left.
	evictAfter, evictEmptyAfter = 3 * time.Second, 30 * time.Millisecond
	// leastFiles is the total size in bytes up to which a task's files in /dev/shm are not worth deleting.
	leastFiles = 1 << 20
)

// account tracks one task's use of one resource, either memory in bytes or process ids. Only the goroutine that watches
// the resource may update it.
type account struct {
	*Task
	reserved int64 // reserved is the task's reservation, or 0 if the task may not use more than it has reserved.
	used     int64
	most     int64 // most is the lowered limit on the task's process ids, or 0 if the task has its original limit.

	// stubbornAt is when the Guard found that the task's processes hold less than the task must give back. It is zero
	// if the task is not in that state.
	stubbornAt time.Time
	lastAt     time.Time   // lastAt is when the Guard last killed processes of the task.
	freeing    int64       // freeing is the part of used that the kills so far are expected to free soon.
	finished   func() bool // finished reports whether the last kill has had its full effect.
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

// excess returns how far the task will still be above its reservation once the kills so far have taken effect.
func (a *account) excess() int64 { return a.used - a.freeing - a.reserved }

// expect records that a kill is about to free amount of the resource. It returns amount, capped at what the task can
// still give back. The function finished reports whether the kill has had its full effect.
func (a *account) expect(amount int64, finished func() bool) int64 {
	a.lastAt, a.finished = time.Now(), finished
	// amount can be too high, because memory that several processes share is counted once for each of them.
	amount = min(amount, a.used-a.freeing)
	a.freeing += amount
	return amount
}

func (a *account) hold(most int64) {
	a.most = most
	if err := a.container.LimitPids(most); err != nil && cgroup.Exists(a.cgroup) {
		a.log.Warn("could not change a task's limit of processes", "err", err)
	}
}

// level returns how far each task may stay above its reservation, if the tasks together must free amount. The tasks
// with the largest excess give back first. For example, to free 8 from tasks with the excesses 10, 6 and 1, the level
// is 4: the first task gives back 6, and the second 2. over must be sorted by excess, the largest first.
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

// relieve frees some of the resource when tasks are close to the limit b, which they share. It takes only from tasks
// that are above their reservations. It reports whether anything is being freed.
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
	// If the resource is process ids, lower the limits of all affected tasks before killing anything. Listing a task's
	// processes is slow, and the tasks would keep starting new ones meanwhile.
	if w.refills {
		w.nextEase = time.Now().Add(freedWithin)
		to := level(over, wanted-freed)
		for _, a := range over {
			if a.excess() > to {
				// The lowered limit can make a command fail before anything is killed, so record the explanation now.
				// The error is ignored here, because announce logs errors of Warn.
				_ = a.container.Warn(w.explain(a.used, a.reserved, "it may have fewer for now"))
				a.hold(a.reserved + to)
			}
		}
	}
	for i := 0; i < len(over) && freed < wanted; i++ {
		freed += w.takeBack(over[i], over[i].excess()-level(over[i:], wanted-freed))
		// Stop once the shortage is over. wanted also includes a reserve of w.step, but that reserve is not worth
		// killing the processes of another task.
		if !w.refills && b.room+freed >= 0 {
			break
		}
	}
	// If nothing could be freed, PID 1 itself holds the memory, for example as the buffered output of commands.
	if freed == 0 && w.inFiles && over[0].excess() > w.step {
		freed = w.evict(over[0])
	}
	return freed > 0
}

// takeBack tries to free amount of the resource from one task, and returns how much it expects to free. It prefers
// killing a few processes to killing all of them or evicting the task.
func (w *watch) takeBack(a *account, amount int64) int64 {
	if a.inGVisor() {
		return w.evict(a)
	}
	first, others := a.processes()
	// If the task's use has dropped since a.used was measured, a process has ended by itself. Kill nothing for now.
	if now := w.used(a.cgroup); now < a.used-w.step {
		return a.used - now
	}
	w.sortForKills(others)
	weight := int64(0)
	for i, p := range others {
		if weight += w.weight(p); weight >= amount {
			return w.kill(a, others[:i+1], weight)
		}
	}
	// If an earlier kill is still taking effect, wait for it, because it may free more than expected.
	if a.freeing > 0 {
		return amount
	}
	return w.takeUnheld(a, first, others, weight)
}

// takeUnheld handles a task whose processes hold less of the resource than the task must give back. first is the task's
// PID 1, and weight is how much the other processes hold together. It returns how much it expects to free.
//
// Killing the processes can free more than weight, because their zombie children, pipes and unlinked files go away too.
// So takeUnheld tries that first, and evicts the task only if that does not help.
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
		// Delete the files in the background, because there may be a million of them.
		w.cleaning.Go(func() { defer close(done); a.emptyShm(first) })
		return a.expect(files+weight, func() bool { return wait.IsClosed(done) && w.gone(others) })
	case unheld > w.step && time.Since(a.stubbornAt) > patience:
		return w.evict(a)
	case len(others) > 0:
		return w.kill(a, others, a.excess())
	case unheld > w.step:
		// This task may soon be evicted. Count its excess as freed, so that other tasks lose no processes meanwhile.
		return a.excess()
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

// gone reports whether all the killed processes have released the watched resource. A zombie has released its memory
// once its other threads have exited, but it still occupies a process id.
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
