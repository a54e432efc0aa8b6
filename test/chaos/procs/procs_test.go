package procs

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/daemon"
	"ecs/internal/task"
)

// TestMain makes the test binary act as a task's program if its first argument is "program".
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "program" {
		if err := Run(os.Args[2]); err != nil {
			os.Stderr.WriteString(err.Error())
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

type world struct {
	*testing.T
	r       *Runtime
	dir     string
	witness string
	attempt task.AttemptID // that start starts
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{T: t, dir: t.TempDir(), witness: t.TempDir(), attempt: tok}
	w.engine()
	return w
}

// engine creates an engine, as an agent does at its start.
func (w *world) engine() {
	w.Helper()
	var err error
	if w.r, err = New(Config{Dir: w.dir, Node: "n", Program: []string{os.Args[0], "program"}, Witness: w.witness}); err != nil {
		w.Fatal(err)
	}
}

var tok = task.AttemptID{Task: "t", Attempt: 1, Epoch: 7}

func (w *world) start(lease time.Duration, out *bytes.Buffer, command ...string) runtime.Container {
	w.Helper()
	end := daemon.Boottime() + lease
	c, err := w.r.Create(w.Context(), runtime.StartRequest{AttemptID: w.attempt, Spec: task.Spec{Command: command}, Output: runtime.Sink{Stdout: out, Stderr: out},
		Deadline: func() time.Duration { return end }})
	if err == nil {
		err = c.Start(w.Context())
	}
	if err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() {
		if err := c.Remove(context.Background()); err != nil {
			w.Error(err)
		}
	})
	return c
}

func (w *world) wait(c runtime.Container) runtime.Exit {
	w.Helper()
	e, err := c.Wait(w.Context())
	if err != nil {
		w.Fatal(err)
	}
	return e
}

func TestARetriedProgramFailsOnlyInItsFirstAttempt(t *testing.T) {
	for _, program := range Retried {
		for attempt, code := range map[int]int{1: 3, 2: 0} {
			w := newWorld(t)
			w.attempt.Attempt = attempt
			var out bytes.Buffer
			e := w.wait(w.start(time.Minute, &out, program, "300ms", "3", "1000"))
			if e.Code != code || !bytes.Equal(out.Bytes(), AttemptOutput(program, attempt, 1000)) {
				t.Errorf("attempt %d of %s: got %+v and %d bytes", attempt, program, e, out.Len())
			}
		}
	}
}

func TestAProgramTellsOfItsLifeAndItsEnd(t *testing.T) {
	w := newWorld(t)
	var out bytes.Buffer
	e := w.wait(w.start(time.Minute, &out, "beat", "200ms", "3", "1000"))
	if e.Code != 3 || e.Run < 200*time.Millisecond || !bytes.Equal(out.Bytes(), Output(1000)) {
		t.Errorf("got %+v and %d bytes", e, out.Len())
	}
	files, err := filepath.Glob(filepath.Join(w.witness, "t.1.n.*"))
	if err != nil || len(files) != 1 {
		t.Fatalf("got lives %v (%v), want one", files, err)
	}
	if beats, err := os.ReadFile(files[0]); err != nil || bytes.Count(beats, []byte("\n")) < 3 {
		t.Errorf("got %q, %v, want some heartbeats", beats, err)
	}
}

func TestAProgramEndsAheadOfItsLease(t *testing.T) {
	w := newWorld(t)
	began := daemon.Boottime()
	e := w.wait(w.start(task.FenceAhead+300*time.Millisecond, new(bytes.Buffer), "beat", "1m", "0", "0"))
	if took := daemon.Boottime() - began; !e.LeaseExpired || took > 2*time.Second {
		t.Errorf("got %+v after %s, want it to end by its lease", e, took)
	}
}

func TestAnotherAgentTakesTheProgramUp(t *testing.T) {
	w := newWorld(t)
	w.start(time.Minute, new(bytes.Buffer), "beat", "1s", "4", "10")
	w.engine()
	var out bytes.Buffer
	c, err := w.r.Adopt(t.Context(), runtime.Adoption{AttemptID: tok, Output: runtime.Sink{Stdout: &out, Stderr: &out}, Stdout: 4})
	if err != nil {
		t.Fatal(err)
	}
	if e := w.wait(c); e.Code != 4 || !bytes.Equal(out.Bytes(), Output(10)[4:]) {
		t.Errorf("got %+v and %q", e, out.Bytes())
	}
	if _, err := w.r.Adopt(t.Context(), runtime.Adoption{AttemptID: task.AttemptID{Task: "other"}}); !errors.Is(err, runtime.ErrGone) {
		t.Errorf("got %v, want %v", err, runtime.ErrGone)
	}
}

func TestReapEndsWhatNobodyClaims(t *testing.T) {
	w := newWorld(t)
	c := w.start(time.Minute, new(bytes.Buffer), "beat", "1m", "0", "0")
	w.engine()
	if n, err := w.r.Reap(t.Context(), func(task.AttemptID) bool { return true }); n != 0 || err != nil {
		t.Errorf("reaped %d, %v although they are claimed", n, err)
	}
	if n, err := w.r.Reap(t.Context(), func(task.AttemptID) bool { return false }); n != 1 || err != nil {
		t.Errorf("reaped %d, %v of the unclaimed", n, err)
	}
	w.wait(c) // This returns at once, because Reap has killed the process.
	if left, _ := filepath.Glob(filepath.Join(w.dir, "*")); len(left) != 0 {
		t.Errorf("left %v", left)
	}
}

// A program records that it is alive by writing timestamps to a file. If two processes run the same attempt, each must
// write its own file, so that the double run can be detected.
func TestTwoProcessesOfOneAttemptAreTold(t *testing.T) {
	w := newWorld(t)
	var out bytes.Buffer
	for range 2 {
		w.wait(w.start(time.Minute, &out, "beat", "100ms", "0", "0"))
	}
	if files, err := filepath.Glob(filepath.Join(w.witness, "t.1.n.*")); err != nil || len(files) != 2 {
		t.Errorf("got lives %v (%v), want two", files, err)
	}
}
