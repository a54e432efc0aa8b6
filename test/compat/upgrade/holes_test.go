//go:build full && long

package upgrade

import (
	"context"
	"errors"
	"strings"
	"testing"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// lastThatFillsHoles is the last release that stores and unpacks the holes of sparse files as zeros.
const lastThatFillsHoles = "1.4.0"

func TestSparseFilesReachOnlyAgentsThatCanUnpackThem(t *testing.T) {
	old, fresh := release(t, lastThatFillsHoles), today(t)
	c := start(t, old, "--controls", "1", "--agents", "3", "--warm-count", "0", "--set", "a3.runtime=docker")
	ctx, cancel := context.WithTimeout(life, 5*stepWithin)
	defer cancel()
	client, err := c.Client()
	must(t, "make a client", err)
	defer client.Close()
	upgraded, others := c.agents()[0], c.agents()[1:]
	on := func(n *node) api.Placement { return api.Placement{Constraints: []string{"node.name==" + n.Name}} }
	box, err := client.OpenSandbox(ctx, api.TaskRequest{Image: image, Placement: on(upgraded)})
	must(t, "open a sandbox", err)
	sh := func(script string) string {
		t.Helper()
		got, err := box.Run(ctx, api.ExecRequest{Command: harness.Sh(script)})
		if err != nil || *got.ExitCode != 0 {
			t.Fatalf("%s: got %+v and %v", script, got, err)
		}
		return got.Stdout.Data
	}
	const list = "md5sum /tmp/*.sparse"
	submit := func(image string, n *node) (*api.Task, error) {
		request := api.TaskRequest{Image: image, Command: harness.Sh(list), Placement: on(n)}
		return client.Submit(ctx, request, api.SubmitOptions{})
	}
	wantOutput := func(image string, n *node, want string) {
		t.Helper()
		got, err := submit(image, n)
		must(t, "submit a task", err)
		got, err = client.Wait(ctx, got.ID)
		must(t, "wait for a task", err)
		if got.Stdout == nil || got.Stdout.Data != want {
			t.Fatalf("%s: got %s (%s) and %+v, want the output %q", n.Name, got.Outcome, got.Reason, got.Stdout, want)
		}
	}
	// runOnOldAgents adds a sparse file, and checks that the agents of the release get the right content.
	runOnOldAgents := func(name string) {
		t.Helper()
		want := sh("truncate -s 30M /tmp/" + name + ".sparse; echo end >>/tmp/" + name + ".sparse; " + list)
		saved, err := box.Commit(ctx, name)
		must(t, "commit the sandbox", err)
		for _, n := range others {
			wantOutput(saved.Name, n, want)
		}
	}

	want := sh("truncate -s 30M /tmp/old.sparse; " + list)
	_, err = box.Pause(ctx)
	must(t, "pause the sandbox", err)
	// The control node comes first, because it refuses an agent that is two log versions ahead.
	must(t, "upgrade the control node", c.controls()[0].install(ctx, fresh))
	must(t, "upgrade "+upgraded.Name, upgraded.install(ctx, fresh))
	_, err = box.Resume(ctx, 0)
	must(t, "resume the sandbox", err)
	if got := sh(list); got != want {
		t.Fatalf("the release has saved %q, want %q", got, want)
	}
	runOnOldAgents("not-finalized")
	sh("truncate -s 40G /tmp/huge")
	_, err = box.Commit(ctx, "huge")
	if !errors.Is(err, &api.Problem{Code: api.CodeTooLarge}) || !strings.Contains(err.Error(), "upgrade") {
		t.Fatalf("got %v for a huge hole, want the advice to finish the upgrade", err)
	}
	sh("rm /tmp/huge")
	if _, said, err := fresh.ecsctl(ctx, c, "cluster", "upgrade", "finalize"); err != nil {
		t.Fatalf("finalize the upgrade: %v\n%s", err, said)
	}
	runOnOldAgents("finalized")

	want = sh("truncate -s 40G /tmp/huge; " + list)
	huge, err := box.Commit(ctx, "huge")
	must(t, "commit a huge hole", err)
	for _, n := range others {
		if _, err := submit(huge.Name, n); err == nil || !strings.Contains(err.Error(), "would fill the holes") {
			t.Fatalf("%s: got %v, want a refusal because of the holes", n.Name, err)
		}
		must(t, "upgrade "+n.Name, n.install(ctx, fresh))
		wantOutput(huge.Name, n, want)
	}
	must(t, "close the sandbox", box.Kill(ctx))
}
