//go:build full

package system

import (
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	harness "ecs/test/harness/cluster"
)

func TestEcsctlPausesResumesAndForks(t *testing.T) {
	t.Parallel()
	c := harness.Own(t, "--controls", "1", "--agents", "2")
	// says runs a command, whose output must match a pattern, and returns the words on its stdout.
	says := func(command string, status int, pattern string) []string {
		t.Helper()
		stdout, stderr, got := c.Ecsctl(strings.Fields(command)...)
		if got != status || !regexp.MustCompile("(?s)"+pattern).MatchString(stdout+stderr) {
			t.Fatalf("ecsctl %s: got status %d, want %d and %q in:\n%s%s", command, got, status, pattern, stdout, stderr)
		}
		return strings.Fields(stdout)
	}
	box := says("run -d --idle --name box --paused-timeout 240h "+harness.Busybox, 0, "")[0]
	unused := says("run -d --idle --idle-timeout 1s --on-deadline end "+harness.Busybox, 0, "")[0]
	says("exec box mkdir -p /data/kept", 0, "")
	says("run -d --name program "+harness.Busybox+" sleep 300", 0, "")
	says("pause program box", 1, box+` paused, expires .*\(in 10d\).*--idle`)
	says("ps", 0, `box +paused .*expires in 10d`)
	says("ps -q -f status=paused", 0, "^"+box+"\n$")
	says("inspect -f {{.State.Paused}} box", 0, "^true")
	says("cluster status", 0, "0 pending.* 1 paused")
	says("exec box true", 125, "ecsctl resume")
	says("cp box:/data -", 1, "ecsctl resume")

	for _, id := range says("fork --count 2 box", 0, `^\w+\n\w+\n$`) {
		says("exec "+id+" rmdir /data/kept", 0, "")
		says("tasks show "+id, 0, "Fork of: +"+box)
	}
	says("unpause --deadline 100h box", 0, box+` running until .*\(in 4d\)`)

	move := func(id string) {
		t.Helper()
		node := c.Task(0, id).Node
		says("nodes drain "+node, 0, "")
		if status, _, body := c.Call(0, http.MethodPost, "/v2/tasks/"+id+"/move", nil); status != http.StatusOK {
			t.Fatalf("move: got %d %s", status, body)
		}
		harness.Within(t, time.Minute, "the sandbox runs again", func() bool { return c.Task(0, id).State == "running" })
		says("nodes undrain "+node, 0, "")
	}
	move(box)
	says("exec box ls /data", 0, "^kept\n")
	says("ps -f name=box", 0, "moved once")

	// The daemon of the start command starts again after a move, but the one of a later command does not.
	job := says("run -d --idle -e ECS_ON_START=httpd "+harness.Busybox, 0, "")[0]
	harness.Within(t, time.Minute, "the start command has ended", func() bool {
		_, _, body := c.Call(0, http.MethodGet, "/v2/tasks/"+job+"/exec/ecs-on-start", nil)
		return strings.Contains(string(body), `"exit_code":0`)
	})
	says("exec "+job+" pidof httpd", 0, "")
	move(job)
	says("exec "+job+" httpd -p 8000", 0, "")
	move(job)
	says("resume "+job, 0, "running")
	says("exec "+job+" touch /ran", 125, "processes of the sandbox were ended.*moved")
	says("exec "+job+" test ! -e /ran", 0, "")
	says("tasks show "+job, 0, "Processes ended:")
	says("kill "+job, 0, "cancelled")
	says("pause --label name=box", 0, "paused")
	says("kill box", 0, "cancelled")
	says("resume box", 1, "cancelled")

	harness.Within(t, time.Minute, "the idle timeout ends the sandbox", func() bool { return c.Task(0, unused).Outcome != "" })
	says("tasks show "+unused, 0, "not used for its idle timeout.*, idle 1s")

	lazy := says("run -d --idle --on-deadline pause --auto-resume --save-every 1h "+harness.Busybox, 0, "")[0]
	says("exec "+lazy+" touch /kept", 0, "")
	says("tasks deadline "+lazy+" 1s", 0, "")
	harness.Within(t, time.Minute, "the deadline pauses the sandbox", func() bool { return c.Task(0, lazy).Paused != nil })
	says("tasks show "+lazy, 0, "State: +paused.*at its deadline.*Expires:")
	says("exec "+lazy+" ls /kept", 0, "")
	says("exec -d "+lazy+" sleep 300", 0, "")
	says("tasks deadline "+lazy+" 1s", 0, "")
	harness.Within(t, time.Minute, "the deadline pauses the sandbox", func() bool { return c.Task(0, lazy).Paused != nil })
	says("fork "+lazy, 1, "processes of the sandbox were ended.*deadline")
	says("exec "+lazy+" ls /kept", 0, "")

	harness.Signal(t, c.ContainerOf(t, lazy).Init, syscall.SIGKILL)
	harness.Within(t, time.Minute, "the loss pauses the sandbox", func() bool { return c.Task(0, lazy).Paused != nil })
	says("ps", 0, "container lost")
	says("exec "+lazy+" true", 125, "lost all changes")
	says("resume "+lazy, 0, "running.*has lost its container")
	says("exec "+lazy+" ls /kept", 0, "")
	says("tasks show "+lazy, 0, "Files saved:.*Saved every: +1h.*Went back to:")
}
