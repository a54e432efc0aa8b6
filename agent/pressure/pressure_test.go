package pressure

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"ecs/internal/cgroup/cgrouptest"
	"ecs/internal/task"
)

func TestTheFurthestAreCutToOneLevel(t *testing.T) {
	over := []*account{{used: 110, reserved: 10}, {used: 560, reserved: 500}, {used: 40, reserved: 10, freeing: 20}}
	for amount, want := range map[int64]int64{1: 99, 40: 60, 41: 59, 60: 50, 155: 5, 1000: 0} {
		if got := level(over, amount); got != want {
			t.Errorf("to free %d: got the level %d, want %d", amount, got, want)
		}
	}
}

func TestTheMachineIsMeasured(t *testing.T) {
	for _, r := range []*resource{memory, pids} {
		if used, limit := r.machine(); used <= 0 || used >= limit {
			t.Errorf("%s: got %d of %d", r.name, used, limit)
		}
	}
	if p, exists := readProcess(os.Getpid()); !exists || p.zombie || p.threads < 2 || p.memory < 100<<10 || p.inside != int64(os.Getpid()) {
		t.Errorf("got %+v for this process", p)
	}
}

// The second node is short, but all its tasks are within their reservations.
func TestQuietTasksAreNotMeasuredAgain(t *testing.T) {
	for _, machineUsed := range []int64{1 << 30, 64 << 30} {
		r, reads := *memory, 0
		r.machine = func() (used, limit int64) { return machineUsed, 64 << 30 }
		r.used = func(cgroup string) int64 { reads += strings.Count(cgroup, "task"); return 1 << 20 }
		w := newWatch(&r, 32<<30)
		for range 1000 {
			w.add(&Task{cgroup: "/parent/task", spec: &task.Spec{Resources: task.Resources{MemoryReservation: 16 << 20}}})
		}
		for range 100 {
			w.look([]string{"/parent"})
		}
		if reads != 1000 {
			t.Errorf("with %d bytes in use: got %d readings of 1000 tasks", machineUsed, reads)
		}
	}
}

func TestAReusedIDIsNotKilled(t *testing.T) {
	own, other := cgrouptest.Make(t), cgrouptest.Make(t)
	inside, outside := own.Run(t, "exec sleep 1h"), other.Run(t, "exec sleep 1h")
	own.Await(t, 1)
	other.Await(t, 1)
	(&Task{cgroup: own.Dir, log: slog.New(slog.DiscardHandler)}).kill([]process{{pid: outside.Process.Pid}, {pid: inside.Process.Pid}})
	own.Until(t, time.Minute, "none", func(pids []int) bool { return len(pids) == 0 })
	other.Await(t, 1)
}

// A process chooses its name, in which the kernel escapes only line breaks and backslashes.
func FuzzNumbers(f *testing.F) {
	f.Add("x\rNSpid:\t1 kB")
	f.Fuzz(func(t *testing.T, name string) {
		numbers(name)
		got := numbers("NSpid:\t900\t7\nRssAnon:\t   12 kB\nName:\t" + strings.ReplaceAll(name, "\n", `\n`) + "\n")
		if got["NSpid"] != 7 || got["RssAnon"] != 12 {
			t.Errorf("got %v", got)
		}
	})
}
