//go:build full

package system

import (
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// rootWay is the way in which a test's programs become root.
type rootWay string

const (
	fromStart rootWay = "as root"
	viaSudo   rootWay = "through sudo"
)

var rootWays = []rootWay{fromStart, viaSudo}

// task returns the request with what the way needs.
func (w rootWay) task(t *testing.T, req api.TaskRequest) api.TaskRequest {
	t.Helper()
	if w == viaSudo {
		req.Image, req.User, req.AllowSetuid = harness.Sudo(t), "user", true
	}
	return req
}

// sh returns a command that runs the script as root.
func (w rootWay) sh(script string) []string {
	if w == viaSudo {
		return []string{"sudo", "busybox", "sh", "-c", script}
	}
	return harness.Sh(script)
}

func (c *cluster) sudoStaysUnderControl(t *testing.T) {
	b := c.openBox(t, viaSudo.task(t, api.TaskRequest{Network: "hosts", Resources: api.Resources{Memory: 64 << 20}}))
	gone := api.ExecRequest{Command: harness.Sh("while pgrep -x sleep; do usleep 20000; done; rm /tmp/up"), User: "root", Timeout: api.Duration(time.Minute)}
	// With a terminal, sudo runs its command in another session.
	for name, tty := range map[string]bool{"pipes": false, "terminal": true} {
		for _, signal := range []string{"SIGTERM", "SIGKILL"} {
			b.start(t, api.ExecRequest{Name: name + signal, TTY: tty, Command: viaSudo.sh("trap '' HUP; /bin/sleep 1000 & : >/tmp/up; wait")})
			b.sh(t, "until [ -e /tmp/up ] && pgrep -x sleep; do usleep 20000; done")
			if err := b.Signal(t.Context(), name+signal, signal); err != nil {
				t.Fatal(err)
			}
			if got, err := b.Wait(t.Context(), name+signal); err != nil || got.Signal != signal || got.Stdout.Data+got.Stderr.Data != "" {
				t.Errorf("%s with %s: got %+v, %v; want it ended without a warning", signal, name, got, err)
			}
			b.must(t, gone)
		}
	}
	if got, err := b.Run(t.Context(), api.ExecRequest{Command: []string{"sudo", "tail", "/dev/zero"}}); err != nil || *got.ExitCode != 137 {
		t.Errorf("a command that needs too much memory: got %+v, %v; want it killed", got, err)
	}
	b.sh(t, "sudo true")
}

func (c *cluster) setuidBitsAreSaved(t *testing.T) {
	b := c.openBox(t, viaSudo.task(t, api.TaskRequest{}))
	b.sh(t, "sudo install -m 6755 -o 7 -g 8 /usr/bin/id /marked")
	b.pause(t)
	forks, err := b.Fork(t.Context(), api.ForkRequest{Count: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer forks[0].Kill(t.Context())
	committed := c.openBox(t, api.TaskRequest{Image: b.commit(t, "marked").Name, User: "user", AllowSetuid: true, Network: "egress"})
	b.resume(t)
	for name, b := range map[string]box{"pause": b, "fork": {Sandbox: forks[0]}, "commit": committed} {
		if got := b.sh(t, "echo $(sudo id -u 2>&1) $(/marked -u) $(/marked -g)"); strings.TrimSpace(got) != "0 7 8" {
			t.Errorf("after a %s: got the ids %q, want 0 7 8", name, got)
		}
	}
}
