package runtimetest

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// adopt takes over the attempt's container with the runtime r, as a restarted agent does. The output resumes after the
// bytes that a.stdout and a.stderr have already received.
func (a *attempt) adopt(r runtime.Runtime) (*attempt, error) {
	next := *a
	next.h.Runtime = r
	ctx, cancel := context.WithTimeout(a.ctx, timeout)
	defer cancel()
	c, err := r.Adopt(ctx, runtime.Adoption{AttemptID: a.tok, Spec: a.spec, Deadline: a.deadline,
		Output: runtime.Sink{Stdout: next.stdout, Stderr: next.stderr}, Stdout: next.stdout.bytes, Stderr: next.stderr.bytes})
	next.c = c
	return &next, err
}

// adoptLosesNothing restarts the agent several times while a program writes continuously. It checks that each line of
// the output arrives exactly once.
func adoptLosesNothing(t *testing.T, h Harness) {
	const lines, restarts = 200, 4
	var script []string
	var want strings.Builder
	for i := range lines {
		script = append(script, "echo", strconv.Itoa(i), ";", "sleep", "10ms", ";")
		fmt.Fprintln(&want, i)
	}
	a := create(t, h, spec(h, append(script, "exit", "9")...)).start()
	var err error
	for range restarts {
		time.Sleep(300 * time.Millisecond) // Let the program write some more lines.
		if a, err = a.adopt(h.Restart(t)); err != nil {
			t.Fatalf("adopt: %v", err)
		}
	}
	exit := a.exit()
	a.remove()
	if exit.Code != 9 || exit.Interrupted != "" || exit.LeaseExpired {
		t.Errorf("got %+v, want code 9", exit)
	}
	if exit.Run < lines*10*time.Millisecond {
		t.Errorf("run: got %s, want all of it", exit.Run)
	}
	if got := a.stdout.kept.String(); got != want.String() {
		t.Errorf("output: got %d bytes, want %d: every line once\n%s", len(got), want.Len(), got)
	}
}

// adoptAfterTheEnd checks that a restarted agent gets the exit status and the output of a program that has already
// ended. If waited is true, the previous agent process has already received the status from Wait, but is killed before
// it can store the status.
func adoptAfterTheEnd(t *testing.T, h Harness) {
	for _, waited := range []bool{false, true} {
		a := create(t, h, spec(h, "print", "out", ";", "eprint", "err", ";", "sleep", "200ms", ";", "print", "put", ";", "exit", "3"))
		a.start()
		if waited {
			a.exit()
		}
		next := h.Restart(t)
		h.Runtime = next
		time.Sleep(500 * time.Millisecond) // Let the program end before its container is adopted.
		a, err := a.adopt(next)
		if err != nil {
			t.Fatalf("adopt: %v", err)
		}
		exit := a.exit()
		a.kill()
		a.remove()
		if exit.Code != 3 || exit.Interrupted != "" || exit.StartedAt.IsZero() || exit.Run < 200*time.Millisecond {
			t.Errorf("waited before: %v: got %+v, want code 3 after 200ms", waited, exit)
		}
		if out, err := a.stdout.kept.String(), a.stderr.kept.String(); out != "output" || err != "err" {
			t.Errorf("waited before: %v: got %q and %q, want the rest of it", waited, out, err)
		}
	}
}

// aShortStreamIsThereAgain checks that a restarted agent gets an output stream of up to 8 KiB from the container again,
// starting at the first byte. This is needed because an agent keeps a stream of that size only in memory, and loses it
// in a restart. The test restarts the agent twice.
func aShortStreamIsThereAgain(t *testing.T, h Harness) {
	long := strings.Repeat("x", task.HeadBytes-len("put"))
	for _, ended := range []bool{false, true} {
		a := create(t, h, spec(h, "print", long, ";", "eprint", "err", ";", "sleep", "500ms", ";", "print", "put", ";", "exit", "3"))
		a.start()
		a.until(long)
		if ended {
			a.exit() // Wait for the exit status. The restart below comes before the agent has stored it.
		}
		var err error
		for range 2 {
			next := h.Restart(t)
			h.Runtime = next
			a.stdout, a.stderr = newCapture(a.stdout.cap), newCapture(a.stderr.cap)
			if a, err = a.adopt(next); err != nil {
				t.Fatalf("adopt: %v", err)
			}
			a.until(long)
		}
		exit := a.exit()
		a.remove()
		if exit.Code != 3 || exit.Interrupted != "" {
			t.Errorf("ended before: %t: got %+v, want code 3", ended, exit)
		}
		if out, err := a.stdout.kept.String(), a.stderr.kept.String(); out != long+"put" || err != "err" {
			t.Errorf("ended before: %t: got %d bytes and %q, want all of it from the first byte on", ended, len(out), err)
		}
	}
}

func adoptedIsKilled(t *testing.T, h Harness) {
	a := create(t, h, spec(h, "sleep", "1m")).start()
	a, err := a.adopt(h.Restart(t))
	if err != nil {
		t.Fatalf("adopt: %v", err)
	}
	a.kill()
	if exit := a.exit(); exit.Code != 137 || exit.Interrupted != "" {
		t.Errorf("got %+v, want code 137 and no interruption: we killed it", exit)
	}
	a.remove()
}

func nothingToAdopt(t *testing.T, h Harness) {
	never := prepare(t, h)
	if _, err := never.adopt(h.Runtime); !errors.Is(err, runtime.ErrGone) {
		t.Errorf("one that never was: got %v, want ErrGone", err)
	}
	onlyCreated := create(t, h, spec(h, "exit", "0"))
	over := create(t, h, spec(h, "exit", "0")).start()
	over.exit()
	over.remove()
	next := h.Restart(t)
	for name, a := range map[string]*attempt{"one that never began": onlyCreated, "one that was removed": over} {
		if _, err := a.adopt(next); !errors.Is(err, runtime.ErrGone) {
			t.Errorf("%s: got %v, want ErrGone", name, err)
		}
	}
	if _, err := next.Reap(t.Context(), func(task.AttemptID) bool { return false }); err != nil {
		t.Error(err)
	}
}

// endsIn returns a callback for runtime.StartRequest.Deadline. The callback reports a lease that lets the program run
// for the duration d. That time counts from the first call of the callback, which happens right before the program
// starts.
func endsIn(h Harness, d time.Duration) func() time.Duration {
	return sync.OnceValue(func() time.Duration { return h.Now() + d + task.FenceAhead })
}

// leaseEnds checks that a program is ended when its lease is not renewed, even if the agent is down at that time.
func leaseEnds(t *testing.T, h Harness) {
	for _, alone := range []bool{false, true} {
		a := prepare(t, h)
		a.deadline = endsIn(h, 1500*time.Millisecond)
		if err := a.create(spec(h, "sleep", "1m"), a.stdout); err != nil {
			t.Fatal(err)
		}
		a.start()
		if alone {
			next := h.Restart(t)
			h.Runtime = next
			// Wait until the program has been ended without the help of an agent.
			time.Sleep(a.deadline() - task.FenceAhead - h.Now() + 500*time.Millisecond)
			var err error
			if a, err = a.adopt(next); err != nil {
				t.Fatalf("adopt: %v", err)
			}
		}
		exit := a.exit()
		// The agent must learn of the program's end before the fence would kill the container. The check is skipped if
		// the agent was down, because the agent then learns of the end only when it adopts the container.
		if late := h.Now() - (a.deadline() - task.OuterFenceAhead); late > 0 && !alone {
			t.Errorf("known %s after the outer fence's deadline", late)
		}
		a.remove()
		if !exit.LeaseExpired || exit.Interrupted != "" || exit.Run > 2*time.Second {
			t.Errorf("alone: %v: got %+v, want lapsed", alone, exit)
		}
	}
}

func renewedLease(t *testing.T, h Harness) {
	a := prepare(t, h)
	a.deadline = endsIn(h, 2*time.Second)
	if err := a.create(spec(h, "sleep", "3s", ";", "exit", "4"), a.stdout); err != nil {
		t.Fatal(err)
	}
	a.start()
	a.c.Renew(a.deadline() + time.Minute)
	a.c.Renew(a.deadline()) // an earlier end is ignored
	exit := a.exit()
	a.remove()
	if exit.Code != 4 || exit.LeaseExpired {
		t.Errorf("got %+v, want code 4", exit)
	}
}

// renewedBeforeStart checks that a call of Renew before Start extends the lease. This matters because starting a
// container can take as long as the whole lease.
func renewedBeforeStart(t *testing.T, h Harness) {
	a := prepare(t, h)
	a.deadline = endsIn(h, 2*time.Second)
	if err := a.create(spec(h, "sleep", "3s", ";", "exit", "4"), a.stdout); err != nil {
		t.Fatal(err)
	}
	a.c.Renew(a.deadline() + time.Minute)
	a.start()
	exit := a.exit()
	a.remove()
	if exit.Code != 4 || exit.LeaseExpired {
		t.Errorf("got %+v, want code 4", exit)
	}
}

func runLimit(t *testing.T, h Harness) {
	s := spec(h, "print", "x", ";", "sleep", "1m")
	s.Timeouts.Run = time.Second
	a := create(t, h, s).start()
	exit := a.exit()
	a.remove()
	if !exit.RunLimit || exit.Code != 143 || exit.Signal != "SIGTERM" || exit.Interrupted != "" || exit.OOMKilled {
		t.Errorf("got %+v, want ended by its stop signal at the run limit", exit)
	}
	if exit.Run < s.Timeouts.Run || exit.Run > s.Timeouts.Run+time.Second {
		t.Errorf("run: got %s, want about %s", exit.Run, s.Timeouts.Run)
	}
	if got := a.stdout.kept.String(); got != "x" {
		t.Errorf("output: got %q, want %q", got, "x")
	}
}

// grace checks the grace period between the stop signal and the kill, with programs that handle the signal. The signal
// is sent because the program reaches its time limit, or because the test calls Stop.
func grace(t *testing.T, h Harness) {
	const saved = "ready\ngot SIGTERM\n"
	for _, tt := range []struct {
		name   string
		script []string
		grace  time.Duration
		stop   bool // If stop is set, the test calls Stop long before the time limit.
		adopt  bool // If adopt is set, the agent restarts before the test calls Stop.
		code   int
		stdout string
	}{
		{name: "saves", script: []string{"exit", "3"}, code: 3, stdout: saved},
		{name: "takes too long", script: []string{"sleep", "1m"}, grace: 500 * time.Millisecond, code: 137, stdout: saved},
		{name: "has no time", script: []string{"exit", "3"}, grace: task.NoGrace, code: 137, stdout: "ready\n"},
		{name: "is stopped", script: []string{"exit", "3"}, stop: true, code: 3, stdout: saved},
		{name: "is adopted and stopped", script: []string{"exit", "3"}, stop: true, adopt: true, code: 3, stdout: saved},
	} {
		s := spec(h, append([]string{"trap", "1m", ";"}, tt.script...)...)
		s.Timeouts.Run, s.Timeouts.Grace = time.Second, tt.grace
		if tt.stop {
			s.Timeouts.Run = time.Minute
		}
		a := create(t, h, s).start()
		a.until("ready\n")
		var err error
		if tt.adopt {
			if a, err = a.adopt(h.Restart(t)); err != nil {
				t.Fatalf("%s: adopt: %v", tt.name, err)
			}
		}
		if tt.stop {
			if err := a.c.Stop(a.ctx); err != nil {
				t.Errorf("%s: stop: %v", tt.name, err)
			}
		}
		exit := a.exit()
		a.remove()
		if exit.Code != tt.code || exit.RunLimit == tt.stop || exit.Interrupted != "" || a.stdout.kept.String() != tt.stdout {
			t.Errorf("%s: got %+v and %q, want code %d and %q", tt.name, exit, a.stdout.kept.String(), tt.code, tt.stdout)
		}
	}
}
