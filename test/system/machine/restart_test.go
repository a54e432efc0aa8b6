//go:build full

package machine_test

import (
	"fmt"
	"testing"

	"ecs/proto/api"
	"ecs/test/harness/machine"
	"ecs/test/images"
)

// underTask does something while a task runs that must not be run twice: the task has to
// end in its first attempt, with all of its output.
func underTask(t *testing.T, m *machine.Machine, do func()) {
	t.Helper()
	m.Await(within, as+"ecsctl nodes ls | grep ' ready '")
	// It ends when it finds the file, however long it takes to do something.
	id := m.Run(fmt.Sprintf("%secsctl run --detach --at-most-once %s sh -c 'echo up; until [ -e /tmp/end ]; do sleep 0.1; done; echo down; exit 7'", as, images.Busybox))
	container := m.Await(within, "docker ps --quiet --no-trunc --filter name="+id+" | grep .")
	do()
	m.Run("docker exec " + container + " touch /tmp/end")
	got := awaitFinished(t, m, id)
	if got.Outcome != api.OutcomeExited || got.ExitCode == nil || *got.ExitCode != 7 || len(got.Attempts) != 1 || got.Stdout.Bytes != int64(len("up\ndown\n")) {
		t.Errorf("the task ended %s (%s) after %d attempts and %d bytes, want exited with 7 after 1 and all bytes",
			got.Outcome, got.Reason, len(got.Attempts), got.Stdout.Bytes)
	}
}

// startsDirectly changes the agent's runtime as `ecsctl nodes ls` says. A task then survives restarts of the engine
// and the agent, and nothing of one is left after a reboot.
func startsDirectly(t *testing.T, m *machine.Machine) {
	t.Helper()
	m.Run("echo runtime: auto >>/etc/ecs/agent.yaml; systemctl restart ecs-agent")
	m.Run(m.Await(within, as+"ecsctl nodes ls | grep '^No direct starts' | cut -d '`' -f 2 | grep ."))
	m.Await(within, as+"ecsctl nodes ls | grep ' ready .* direct/'")
	const dirs = "/var/lib/docker/ecs-direct@*/"
	start := func() string {
		id := m.Run(as + "ecsctl run --detach --at-most-once " + images.Busybox +
			" sh -c 'touch /up; until [ -e /end ]; do sleep 0.1; done; chmod u+s /end && cat /proc/self/timerslack_ns'")
		m.Await(within, "ls "+dirs+id+".*/upper/up")
		return id
	}
	id := start()
	m.Run("systemctl restart docker; systemctl restart ecs-agent; touch /proc/$(cat " + dirs + id + ".*/pid)/root/end")
	if got := m.Run(as + "timeout 60 ecsctl logs -f " + id); got != "50000" {
		t.Errorf("got %q, want the timer slack of an ordinary process", got)
	}
	id = start()
	m.Run("systemctl kill --kill-whom main --signal STOP ecs-agent; systemctl stop --no-block ecs-agent; systemctl kill --kill-whom main --signal KILL ecs-agent || true") // it removes nothing
	m.Run("ls " + dirs + id + ".*")
	if err := m.Reboot(); err != nil {
		t.Fatal(err)
	}
	m.Await(within, "! ls "+dirs+id+".* && ! find /sys/fs/cgroup -name '"+id+".*' | grep .")
	runTask(t, m)
	m.Run("rm -r /etc/systemd/system/ecs-agent.service.d; systemctl daemon-reload")
}
