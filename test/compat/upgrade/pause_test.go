//go:build full && long

package upgrade

import (
	"context"
	"errors"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"ecs/proto/api"
	"ecs/test/compat/released/releases"
)

// lastWithoutPauses is the last release that cannot pause a sandbox.
const lastWithoutPauses = "1.2.0"

func TestPausesBeginAfterAnUpgradeAndSuitOldClients(t *testing.T) {
	old, fresh := release(t, lastWithoutPauses), today(t)
	c := start(t, old, "--controls", "1")
	ctx, cancel := context.WithTimeout(life, 3*stepWithin)
	defer cancel()
	client, err := c.Client()
	must(t, "make a client", err)
	defer client.Close()
	box, err := client.OpenSandbox(ctx, api.TaskRequest{Image: image})
	must(t, "open a sandbox", err)
	must(t, "write a file", box.WriteFile(ctx, "/tmp/file", []byte("kept")))
	_, err = box.Start(ctx, api.ExecRequest{Command: []string{"sleep", "600"}})
	must(t, "start a command", err)

	must(t, "upgrade the control node", c.controls()[0].install(ctx, fresh))
	refusesToSave(ctx, t, box, api.CodeUpgrade, "finalize")
	if _, said, err := fresh.ecsctl(ctx, c, "cluster", "upgrade", "finalize"); err != nil {
		t.Fatalf("finalize the upgrade: %v\n%s", err, said)
	}
	refusesToSave(ctx, t, box, api.CodeCannotCommit, "upgrade")
	for _, n := range c.agents() {
		must(t, "upgrade "+n.Name, n.replaceAgent(ctx, fresh))
	}

	// An old client that waits must not take a move or a pause for the end.
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	waiting.Go(func() {
		if out, said, _ := old.ecsctl(ctx, c, "wait", box.ID()); out != api.OutcomeCancelled+"\n" {
			t.Errorf("the old ecsctl wait printed %q and %q, want the outcome %s", out, said, api.OutcomeCancelled)
		}
	})
	move(ctx, t, client, box)
	forks, err := box.Fork(ctx, api.ForkRequest{})
	must(t, "fork the sandbox", err)
	fork := forks[0]
	hasItsFile(ctx, t, fork)
	c.oldClientsSee(ctx, t, old, map[string]string{box.ID(): api.StateRunning, fork.ID(): api.StateRunning})
	_, err = box.Pause(ctx)
	must(t, "pause the sandbox", err)
	c.oldClientsSee(ctx, t, old, map[string]string{box.ID(): api.StatePending})

	if _, said, err := old.ecsctl(ctx, c, "tasks", "cancel", box.ID(), fork.ID()); err != nil {
		t.Fatalf("cancel with the old ecsctl: %v\n%s", err, said)
	}
	if out, said, _ := old.ecsctl(ctx, c, "wait", fork.ID()); out != api.OutcomeCancelled+"\n" {
		t.Errorf("the old ecsctl wait printed %q and %q for the fork, want the outcome %s", out, said, api.OutcomeCancelled)
	}
	waiting.Wait()
	c.oldClientsSee(ctx, t, old, map[string]string{box.ID(): api.StateFinished, fork.ID(): api.StateFinished})
}

// release builds all programs of the release with that number.
func release(t *testing.T, number string) programs {
	t.Helper()
	all := releases.All()
	p, err := builds.released(life, all[slices.IndexFunc(all, func(r releases.Release) bool { return r.Number == number })], "...")
	must(t, "build the release", err)
	return p
}

// refusesToSave checks that a pause and a fork are refused with a remedy, and that the sandbox's only command runs on.
func refusesToSave(ctx context.Context, t *testing.T, box *api.Sandbox, code api.Code, remedy string) {
	t.Helper()
	_, errPause := box.Pause(ctx)
	_, errFork := box.Fork(ctx, api.ForkRequest{})
	for what, err := range map[string]error{"pause": errPause, "fork": errFork} {
		if !errors.Is(err, &api.Problem{Code: code}) || !strings.Contains(err.Error(), remedy) {
			t.Errorf("%s: got %v, want the code %s and the word %q", what, err, code, remedy)
		}
		t.Logf("%s: %v", what, err)
	}
	if running, err := box.Commands(ctx); err != nil || len(running) != 1 {
		t.Fatalf("got the commands %+v after the refusal %s, want the one from before: %v", running, code, err)
	}
}

// move drains the node of a sandbox, and moves the sandbox to another one.
func move(ctx context.Context, t *testing.T, client *api.Client, box *api.Sandbox) {
	t.Helper()
	task, err := client.Get(ctx, box.ID())
	must(t, "find the sandbox's node", err)
	_, err = client.Drain(ctx, task.Attempts[0].Node, true)
	must(t, "drain that node", err)
	if task, err = client.Move(ctx, box.ID()); err != nil || task.Moves != 1 {
		t.Fatalf("got the task %+v, want it moved once: %v", task, err)
	}
	if _, err := box.Stat(ctx, "/"); !errors.Is(err, &api.Problem{Code: api.CodeRolledBack}) {
		t.Fatalf("got %v, want to learn that the move has ended the sandbox's command", err)
	}
	hasItsFile(ctx, t, box)
}

func hasItsFile(ctx context.Context, t *testing.T, box *api.Sandbox) {
	t.Helper()
	if got, err := box.Run(ctx, api.ExecRequest{Command: []string{"cat", "/tmp/file"}}); err != nil || got.Stdout.Data != "kept" {
		t.Fatalf("got %+v in the sandbox %s, want the file from before the upgrade: %v", got, box.ID(), err)
	}
}

// oldClientsSee checks that the clients of a release show tasks with these states. Its ecsctl uses its Go client.
func (c *cluster) oldClientsSee(ctx context.Context, t *testing.T, old programs, states map[string]string) {
	t.Helper()
	python := exec.CommandContext(ctx, "python3", slices.AppendSeq([]string{"old_client.py"}, maps.Keys(states))...)
	python.Env = append(c.callerEnv(), "PYTHONPATH="+filepath.Join(builds.source(old.version), "proto", "python"))
	printed, err := python.CombinedOutput()
	for id, state := range states {
		want := id + " " + state + " waits\n"
		if state == api.StateFinished {
			want = id + " " + state + " " + api.OutcomeCancelled + "\n"
		}
		if err != nil || !strings.Contains(string(printed), want) {
			t.Errorf("the old Python client printed %q, want the line %q: %v", printed, want, err)
		}
		for _, args := range [][]string{{"tasks", "ls"}, {"tasks", "ls", "--state", state, "--json"}, {"tasks", "show", id}} {
			if out, said, err := old.ecsctl(ctx, c, args...); err != nil || !strings.Contains(out, id) {
				t.Errorf("the old ecsctl %v printed %q and %q, want the task %s, which is %s: %v", args, out, said, id, state, err)
			}
		}
	}
}
