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
	// freedWithin is how long the Guard waits for killed processes to release their memory or process ids. After that
	// time, it stops assuming that these will become free, and may kill more processes.
	freedWithin = 2 * time.Second
	// A task can use memory that belongs to none of its processes, such as files in /dev/shm. If that keeps the task
	// above its reservation for evictAfter while the node is short of memory, the Guard evicts the task, which kills
	// its whole container. The shorter evictEmptyAfter applies if only the task's PID 1 is left.
	evictAfter, evictEmptyAfter = 3 * time.Second, 30 * time.Millisecond
	// leastFiles is the total size in bytes up to which a task's files in /dev/shm are not worth deleting.
	leastFiles = 1 << 20
)

// account tracks how much of one resource a task uses. The resource is either memory (counted in bytes) or process ids.
// Each resource is monitored by its own goroutine, and only that goroutine may update the account.
type account struct {
	*Task
	reserved int64 // reserved is the task's reservation. It is 0 for a task that has reserved its full limit.
	used     int64
	most     int64 // most is 0, or the task's process limit while the Guard keeps that limit lowered.

	// stubbornAt is when the Guard first found that killing the task's processes might not free enough. For example,
	// the task's memory may be in files in /dev/shm. stubbornAt is reset to zero when the task's use drops noticeably,
	// or is back within its reservation.
	stubbornAt time.Time
	lastAt     time.Time   // lastAt is when the Guard last killed processes of the task.
	freeing    int64       // freeing is how much of a.used is expected to become free soon because of earlier kills.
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

// expect records how much memory, or how many process ids, a kill is about to free. It caps that amount at what the
// task uses, minus what earlier kills are still expected to free, and returns the capped amount. The callback
// `finished` must report whether the kill has had its full effect.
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

// level returns how far each task may stay above its reservation of memory or process IDs. It chooses that limit so
// that the tasks together free the given amount. The tasks with the largest excess give back first. For example, three
// tasks exceed their reservations by 10, 6 and 1, and must free 8 in total. The result is 4: the first task gives back
// 6, and the second 2.
//
// The slice of accounts must be sorted by excess, the largest first.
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

// relieve frees memory or process ids if a limit that several tasks share is nearly reached. b describes that limit,
// for example the machine's total memory. relieve kills processes or evicts tasks, but only among the tasks that use
// more than they have reserved. It reports whether this call or an earlier one is expected to free anything soon.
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
	// Programs reuse freed process ids at once (w.refills). So before killing anything, lower the process limit of
	// every task that has to give some back. Otherwise these tasks would keep starting processes while the agent lists
	// the ones to kill, which is slow.
	if w.refills {
		w.nextEase = time.Now().Add(freedWithin)
		to := level(over, wanted-freed)
		for _, a := range over {
			if a.excess() > to {
				// Record the explanation for the task's owner now, because the lower limit can make a command fail
				// before any process is killed. An error is ignored here. If processes are killed later, announce calls
				// Warn again and logs any error.
				_ = a.container.Warn(w.explain(a.used, a.reserved, "it may have fewer for now"))
				a.hold(a.reserved + to)
			}
		}
	}
	for i := 0; i < len(over) && freed < wanted; i++ {
		freed += w.takeBack(over[i], over[i].excess()-level(over[i:], wanted-freed))
		// Stop as soon as the shortage is over. The loop's target includes a little extra (w.step), but that extra is
		// not worth killing the processes of one more task.
		if !w.refills && b.room+freed >= 0 {
			break
		}
	}
	// If no memory could be freed, evict the task that exceeds its reservation the most, unless the excess is small.
	// That task's memory must be held by its PID 1, for example as the buffered output of commands.
	if freed == 0 && w.inFiles && over[0].excess() > w.step {
		freed = w.evict(over[0])
	}
	return freed > 0
}

// takeBack tries to free the given amount of memory or process ids from one task. It returns how much it expects to
// free. If possible, it kills only as many of the task's processes as that amount requires. Killing all of them, or
// ending the whole task, is the last resort.
func (w *watch) takeBack(a *account, amount int64) int64 {
	if a.inGVisor() {
		return w.evict(a)
	}
	first, others := a.processes()
	// If the task now uses noticeably less of the resource than at the last measurement (a.used), one of its processes
	// has ended by itself. Count the difference as freed, and kill nothing for now.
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
	// Even killing all of these processes would not free enough. But if an earlier kill is still taking effect, it may
	// free more than expected. In that case, kill nothing for now, and assume that the whole amount will be freed.
	if a.freeing > 0 {
		return amount
	}
	return w.takeUnheld(a, first, others, weight)
}

// takeUnheld frees memory or process ids from a task whose processes seem to hold too little to free the needed amount.
// It returns how much it expects to free. The parameter first is the task's PID 1, and the parameter weight is how much
// the task's other processes hold together.
//
// takeUnheld kills those other processes anyway. That can free more than they hold, because their zombie children,
// pipes and unlinked files go away too. It evicts the task only if the kills do not help.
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
		// This task may soon be evicted. Report its use above its reservation as already freed, so that the Guard does
		// not kill the processes of other tasks in the meantime.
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

// gone reports whether all the killed processes have released the watched resource, which is memory or process ids. A
// process that no longer exists has released both. A zombie still occupies its process id. It has released its memory
// if its thread count is down to 1, which means that all of its threads have exited.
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
