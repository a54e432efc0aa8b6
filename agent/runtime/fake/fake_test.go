package fake_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/fake"
	"ecs/agent/runtime/runtimetest"
	"ecs/internal/task"
)

func TestConformance(t *testing.T) {
	runtimetest.Run(t, func(t *testing.T) runtimetest.Harness {
		e := fake.NewEngine()
		return runtimetest.Harness{
			Runtime: e.For("one"),
			Other:   e.For("other"),
			Image:   runtime.Image{ID: "sha256:00"},
			Program: func(script ...string) []string { return script },
			Leave: func(sleep string, files ...runtimetest.File) (runtime.Image, []string) {
				return runtime.Image{ID: "sha256:00"}, scriptCreating(sleep, files)
			},
			Missing: []string{"/no/such/command"},
			Strike: func(t *testing.T, tok task.AttemptID, how runtimetest.Strike) {
				strike := e.KillFromOutside
				if how == runtimetest.RemoveIt {
					strike = e.RemoveFromOutside
				}
				if !strike(tok) {
					t.Errorf("%s: there was no container to kill or remove", how)
				}
			},
			KillWarm: func(*testing.T) { e.KillWarm("one") },

			Count:   func(*testing.T) int { return len(e.Containers("one")) },
			Restart: func(*testing.T) runtime.Runtime { e.Orphan("one"); return e.For("one") },
			Now:     e.Now,
		}
	})
}

// scriptCreating returns a script that creates the files, prints "left" and then sleeps.
func scriptCreating(sleep string, files []runtimetest.File) []string {
	var script []string
	for _, f := range files {
		switch {
		case f.Link != "":
			script = append(script, "link", f.Path, f.Link, ";")
		case f.Content != "":
			script = append(script, "write", f.Path, f.Content, ";")
		default:
			script = append(script, "mkdir", f.Path, ";")
		}
	}
	return append(script, "print", "left", ";", "sleep", sleep)
}

func startRequest(id string, attempt int, script ...string) runtime.StartRequest {
	return runtime.StartRequest{AttemptID: task.AttemptID{Task: task.ID(id), Attempt: attempt, Epoch: 1},
		Spec: task.Spec{Command: script}, Output: runtime.Sink{Stdout: io.Discard, Stderr: io.Discard}}
}

func start(t *testing.T, e runtime.Runtime, o runtime.StartRequest) runtime.Container {
	t.Helper()
	c, err := e.Create(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestCrashEndsEverythingAndTellsNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := fake.NewEngine()
		began := time.Now()
		c := start(t, e, startRequest("t1", 1, "sleep", "1h"))
		over := start(t, e, startRequest("t2", 1, "exit", "0"))
		if _, err := over.Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		e.Crash()
		if left := e.Containers(""); len(left) != 0 {
			t.Errorf("left: got %v, want none", left)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := c.Wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("wait: got %v, want no report", err)
		}
		runs := e.History()
		if len(runs) != 2 || !runs[0].StartedAt.Equal(began) || !runs[0].EndedAt.Equal(began.Add(time.Second)) || !runs[1].EndedAt.Equal(began) {
			t.Errorf("history: got %+v, want both runs, the long one until the crash", runs)
		}
		// In a simulated crash, the agent may outlive the engine for a moment and still call Kill and Remove. Both
		// calls must succeed.
		if err := c.Kill(t.Context()); err != nil {
			t.Errorf("kill: %v", err)
		}
		if err := c.Remove(t.Context()); err != nil {
			t.Errorf("remove: %v", err)
		}
		again := start(t, e, startRequest("t1", 1, "exit", "3"))
		if exit, err := again.Wait(t.Context()); err != nil || exit.Code != 3 {
			t.Errorf("after the crash: got %+v, %v; want code 3", exit, err)
		}
	})
}

func TestHistoryTellsWhatRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := fake.NewEngine()
		c := start(t, e, startRequest("t1", 1, "sleep", "1m"))
		if runs := e.History(); len(runs) != 1 || !runs[0].EndedAt.IsZero() || runs[0].AttemptID.Task != "t1" {
			t.Errorf("while it runs: got %+v, want one without an end", runs)
		}
		if exit, err := c.Wait(t.Context()); err != nil || exit.Run != time.Minute {
			t.Errorf("got %+v, %v; want a minute", exit, err)
		}
		if runs := e.History(); runs[0].EndedAt.Sub(runs[0].StartedAt) != time.Minute {
			t.Errorf("afterwards: got %+v, want a minute", runs)
		}
	})
}

func TestSlowKillLetsTheProgramGoOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := fake.NewEngine()
		e.SlowKill(10*time.Second, 1)
		longest := time.Duration(0)
		for range 20 {
			c := start(t, e, startRequest("t1", 1, "sleep", "1h"))
			began := time.Now()
			if err := c.Kill(t.Context()); err != nil {
				t.Fatal(err)
			}
			runs := e.History()
			if got, want := runs[len(runs)-1].EndedAt, time.Now(); !got.Equal(want) {
				t.Errorf("ended: got %s, want when kill returned, %s", got, want)
			}
			longest = max(longest, time.Since(began))
			if err := c.Remove(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if longest < time.Second || longest > 10*time.Second {
			t.Errorf("longest kill: got %s, want some seconds", longest)
		}
	})
}

func TestDownEngineFailsEveryCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := fake.NewEngine()
		c := start(t, e, startRequest("t1", 1, "sleep", "1m"))
		down := errors.New("down")
		e.SetDown(down)
		_, probe := e.Probe(t.Context())
		_, create := e.Create(t.Context(), startRequest("t2", 1, "exit", "0"))
		_, reap := e.Reap(t.Context(), func(task.AttemptID) bool { return false })
		for call, err := range map[string]error{"probe": probe, "create": create, "reap": reap,
			"kill": c.Kill(t.Context()), "remove": c.Remove(t.Context())} {
			if !errors.Is(err, down) {
				t.Errorf("%s: got %v, want %v", call, err, down)
			}
		}
		e.SetDown(nil)
		if err := c.Remove(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestSlowCallsEndWithTheirContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := fake.NewEngine()
		e.Slow(time.Minute, time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := e.Create(ctx, startRequest("t1", 1, "exit", "0")); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("create: got %v, want the context's error", err)
		}
		if left := e.Containers(""); len(left) != 0 {
			t.Errorf("left: got %v, want none", left)
		}
	})
}

// The fake engine's History must show the end of each attempt's lease (StartRequest.Deadline), even if the program ends
// before Start has returned.
func TestAProgramThatEndsAtOnceRanUnderItsLease(t *testing.T) {
	e := fake.NewEngine()
	one := e.For("one")
	for i := range 2000 {
		o := startRequest("t", i+1, "exit", "0")
		o.Deadline = func() time.Duration { return e.Now() + time.Minute }
		start(t, one, o)
	}
	for _, r := range e.History() {
		if left := time.Until(r.Lease); left < 50*time.Second || left > time.Minute {
			t.Fatalf("attempt %d ran under a lease that ends in %s, want a minute", r.AttemptID.Attempt, left)
		}
	}
}
