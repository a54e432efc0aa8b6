package devcluster

import (
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestCoresAreSharedOutAmongNodes(t *testing.T) {
	for _, tt := range []struct{ cores, programs, want int }{
		{1, 6, 1}, {2, 6, 1}, {2, 3, 1}, {2, 2, 2}, {8, 6, 2}, {16, 6, 5}, {4, 1, 4}, {4, 0, 4},
	} {
		if got := coresEach(tt.cores, tt.programs); got != tt.want {
			t.Errorf("%d cores for %d programs: got %d, want %d", tt.cores, tt.programs, got, tt.want)
		}
	}
}

// onUsualThread runs the test on a thread with the default timer slack. It returns
// functions that read and set the slack.
func onUsualThread(t *testing.T) (slack func() time.Duration, set func(time.Duration)) {
	t.Helper()
	runtime.LockOSThread() // never unlocked, so that no other test uses this thread
	slack = func() time.Duration {
		t.Helper()
		now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
		if err != nil {
			t.Fatal(err)
		}
		return time.Duration(now)
	}
	set = func(slack time.Duration) {
		t.Helper()
		if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0); err != nil {
			t.Fatal(err)
		}
	}
	set(usualSlack)
	return slack, set
}

func TestProgramsWaitTheirTurns(t *testing.T) {
	onUsualThread(t)
	policy := func(pid int) uint32 {
		t.Helper()
		a, err := unix.SchedGetAttr(pid, 0)
		if err != nil {
			t.Fatal(err)
		}
		return a.Policy
	}
	before := policy(0)
	want := before // another policy is not changed
	if before == unix.SCHED_NORMAL {
		want = unix.SCHED_BATCH
	}
	cmd := exec.Command("cat")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := StartAmong(2, cmd); err != nil {
		t.Fatal(err)
	}
	if got := policy(cmd.Process.Pid); got != want {
		t.Errorf("got policy %d, want %d", got, want)
	}
	if got := policy(0); got != before {
		t.Errorf("the starting thread is left with policy %d, had %d", got, before)
	}
	in.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	undo := WaitTurns()
	if got := policy(0); got != want {
		t.Errorf("this program has policy %d, want %d", got, want)
	}
	if undo(); policy(0) != before {
		t.Errorf("it is left with policy %d, had %d", policy(0), before)
	}
}

// started returns the settings of a program that was started with StartAmong.
func started(t *testing.T, programs int) (slack, maxprocs string) {
	t.Helper()
	var out strings.Builder
	cmd := exec.Command("sh", "-c", `cat /proc/self/timerslack_ns; echo "$GOMAXPROCS"`)
	cmd.Stdout = &out
	if err := StartAmong(programs, cmd); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	lines := strings.SplitN(out.String(), "\n", 3)
	return lines[0], lines[1]
}

func TestProgramsAreStartedForSharedCores(t *testing.T) {
	onUsualThread(t)
	t.Setenv(maxProcs, "")
	if slack, procs := started(t, 1<<20); slack != "1000000" || procs != "1" {
		t.Errorf("got a slack of %s ns and GOMAXPROCS=%s", slack, procs)
	}
	t.Setenv(maxProcs, "3")
	if _, procs := started(t, 1<<20); procs != "3" {
		t.Errorf("got GOMAXPROCS=%s, the environment says 3", procs)
	}
}

func TestTimerSlackIsTheStartedProgramsOnly(t *testing.T) {
	own, set := onUsualThread(t)
	started(t, 1)
	if got := own(); got != usualSlack {
		t.Errorf("the starting thread is left with %v", got)
	}
	set(70 * time.Microsecond)
	if slack, _ := started(t, 1); slack != "70000" {
		t.Errorf("got %s ns where 70000 were set before", slack)
	}
}
