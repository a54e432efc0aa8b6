//go:build full && long

package system

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/registry"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/engine"
	"ecs/test/images"
)

func TestEachAgentHasItsOwnEngineAndDisk(t *testing.T) {
	hub := registry.StartDistribution(t, nil)
	image := hub.Host + "/team/app:1"
	if _, err := registry.PushTo(t.Context(), image, "", "", progImage(t)); err != nil {
		t.Fatal(err)
	}
	first, second := engine.Start(t, engine.Options{Disk: 1 << 30}), engine.Start(t, engine.Options{Disk: 2 << 30})
	c := harness.OwnWithEngines(t, []*engine.Engine{first, second}, "--controls", "1", "--runtime", "docker")
	runsOn := func(agent string) bool {
		got := c.Run(t, 0, api.TaskRequest{Image: image, Command: []string{"/prog", "print", "hi"}, Placement: api.Placement{Constraints: []string{"node.name==" + agent}}})
		t.Logf("on %s: %s %s", agent, got.Outcome, got.Reason)
		return got.Outcome == api.OutcomeExited
	}
	ours := "reference=" + task.StoredImagePrefix + "agents/*/*"
	if !runsOn("a1") || first.Docker(t, "images", "-q", "--filter", ours) == "" ||
		second.Docker(t, "images", "-q", "--filter", ours) != "" {
		t.Fatal("want the image only in the engine of the agent that has run it")
	}

	unfit := func() (names string) {
		for _, n := range c.ListNodes(t) {
			if n.Unfit != "" {
				names += n.Name
			}
		}
		return names
	}
	if err := first.Disk.Fill(); err != nil {
		t.Fatal(err)
	}
	harness.Within(t, time.Minute, "only the agent with the full disk is unfit", func() bool { return unfit() == "a1" })
	if !runsOn("a2") {
		t.Error("the full disk of a1 has failed a task on a2")
	}
	if err := first.Disk.Free(); err != nil {
		t.Fatal(err)
	}
	harness.Within(t, time.Minute, "a1 is fit again", func() bool { return unfit() == "" })
}

// The agent's engine is empty, so the image can only arrive through the API.
func TestTheLargeImageIsPushedRunAndPaused(t *testing.T) {
	harness.Prepare(t)
	if err := images.EnsureLarge(t.Context(), harness.Engine); err != nil {
		t.Fatal(err)
	}
	c := &cluster{harness.OwnWithEngines(t, []*engine.Engine{engine.Start(t, engine.Options{Disk: 12 << 30})})}
	c.prints(t, "images", "push", images.Large, "-t", "large")
	box := c.prints(t, "run", "-d", "--idle", "--memory", "1GiB", api.StoredImagePrefix+"large")
	harness.Within(t, 10*time.Minute, "the sandbox has started", func() bool {
		task := c.Task(0, box)
		return task.State == api.StateRunning || task.Finished()
	})
	sh := func(script string) string { return c.prints(t, "exec", box, "sh", "-ec", script) }
	var files, bytes int64
	if _, err := fmt.Sscan(sh("find /usr -type f | wc -l; du -sb /usr"), &files, &bytes); err != nil || files < 40_000 || bytes < 1<<30 {
		t.Errorf("got %d files with %d bytes, %v, want at least 40,000 files and 1 GiB", files, bytes, err)
	}
	sh(`echo 'int main() { return !__builtin_puts("1"); }' | gcc -x c -o /made -`)
	c.prints(t, "pause", box)
	c.prints(t, "resume", box)
	got := sh(`/made; node -p 1+1; python3 -c 'import pandas; print(pandas.Series([1, 2]).sum())'`)
	if strings.Join(strings.Fields(got), " ") != "1 2 3" {
		t.Errorf("after the pause: got %q, want 1, 2 and 3", got)
	}
}
