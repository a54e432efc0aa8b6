package pressure

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// terminalsPause is how often the machine's terminals are counted while tasks run.
	terminalsPause = 250 * time.Millisecond
	// The share 1/terminalsPart of the terminals is kept free.
	terminalsPart = 8
	// An owner who has no more than fewTerminals for each task never gives way.
	fewTerminals = 2
	// terminalStrikes is how often a task may lose processes for its terminals before it is ended.
	terminalStrikes = 5
)

// terminalWatch takes pseudo-terminals back. The kernel has one limit for all containers together, and no cgroup counts them.
type terminalWatch struct {
	wake chan struct{} // one slot: there is a task

	mu      sync.Mutex
	strikes map[*Task]int // has every task
}

func (w *terminalWatch) add(t *Task) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.strikes[t] = 0
	wait.Notify(w.wake)
}

func (w *terminalWatch) remove(t *Task) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.strikes, t)
}

func (w *terminalWatch) run(ctx context.Context) {
	for pause := terminalsPause; wait.Sleep(ctx, pause) == nil; {
		w.mu.Lock()
		idle := len(w.strikes) == 0
		w.mu.Unlock()
		if pause = terminalsPause; idle {
			_ = wait.Signal(ctx, w.wake) // the loop checks ctx
		} else if used, limit := machineTerminals(); limit > 0 && used > limit-limit/terminalsPart {
			began := time.Now()
			w.relieve(limit / terminalsPart)
			pause += 4 * time.Since(began)
		}
	}
}

// machineTerminals returns how many terminals are open, and at which number containers get no more (Linux, devpts_new_index).
func machineTerminals() (used, limit int) {
	read := func(name string) int {
		text, _ := os.ReadFile("/proc/sys/kernel/pty/" + name) // after an error there is no limit
		n, _ := strconv.Atoi(strings.TrimSpace(string(text)))
		return n
	}
	return read("nr"), read("max") - read("reserve")
}

// relieve kills processes of the owner who has the most terminals, if those are at least much.
func (w *terminalWatch) relieve(much int) {
	w.mu.Lock()
	all := slices.Collect(maps.Keys(w.strikes))
	w.mu.Unlock()
	byOwner, byTask := map[string]int{}, map[*Task]terminalUse{}
	for _, t := range all {
		byTask[t] = t.terminals()
		byOwner[t.owner] += byTask[t].count
	}
	if len(all) == 0 {
		return
	}
	t := slices.MaxFunc(all, func(a, b *Task) int {
		return cmp.Or(byOwner[a.owner]-byOwner[b.owner], byTask[a].count-byTask[b].count)
	})
	use := byTask[t]
	if byOwner[t.owner] < much || use.count <= fewTerminals {
		return
	}
	w.mu.Lock()
	strikes, runs := w.strikes[t]
	if runs {
		w.strikes[t]++
	}
	w.mu.Unlock()
	why := fmt.Sprintf("%s, and this task had %d of them open, so ", task.ShortOfTerminals, use.count)
	if strikes >= terminalStrikes || len(use.holders) == 0 {
		t.announce("terminals", why+"it was ended")
		t.container.Evict()
		return
	}
	t.announce("terminals", why+"the processes with the most were killed")
	t.kill(use.holders)
}

// terminalUse is what a task has of the machine's terminals.
type terminalUse struct {
	count   int
	holders []process // those that have at least half as many as the one with the most
}

// terminals counts the terminals of a task. One whose master is closed has left /dev/pts, but counts until its slave is closed too.
func (t *Task) terminals() (use terminalUse) {
	const masterMajor, masterMinor, slaveMajor = 5, 2, 136 // Linux, Documentation/admin-guide/devices.txt
	first, others := t.processes()
	open, most := map[int]int{}, 1
	numbers := map[string]bool{}
	for _, p := range others {
		files, _ := os.ReadDir(p.path("fd")) // the process may have ended
		for _, f := range files {
			var st unix.Stat_t
			switch err := unix.Stat(p.path("fd/"+f.Name()), &st); {
			case err != nil || st.Mode&unix.S_IFMT != unix.S_IFCHR:
			case unix.Major(st.Rdev) == slaveMajor:
				numbers[strconv.Itoa(int(unix.Minor(st.Rdev)))] = true
				open[p.pid]++
			case st.Rdev == unix.Mkdev(masterMajor, masterMinor):
				open[p.pid]++
			}
		}
		most = max(most, open[p.pid])
	}
	listed, _ := os.ReadDir(first.path("root/dev/pts")) // the task may have ended
	for _, f := range listed {
		numbers[f.Name()] = true
	}
	delete(numbers, "ptmx")
	return terminalUse{count: len(numbers), holders: slices.DeleteFunc(others, func(p process) bool { return 2*open[p.pid] < most })}
}
