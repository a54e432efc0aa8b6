//go:build full

package machine_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/harness/machine"
	"ecs/test/images"
)

const (
	// tasksCgroup is a part of the cgroup of every container that the agent starts directly.
	tasksCgroup = "/system.slice/ecs-tasks.service/"
	// systemSlice gives a script the cgroup of the machine's services. Its hierarchies are the host's.
	systemSlice = "$(systemctl show --property ControlGroup --value system.slice)"

	// These tell underTask how its task must be started.
	viaEngine, directly = false, true
)

// underTask does something while a task runs that must not be run twice: the task has to
// end in its first attempt, with all of its output.
func underTask(t *testing.T, m *machine.Machine, direct bool, do func()) {
	t.Helper()
	m.Await(within, as+"ecsctl nodes ls | grep ' ready '")
	// It ends when it finds the file, however long it takes to do something.
	file := "/tmp/" + rand.Text()
	id := m.Run(fmt.Sprintf("%secsctl run --detach --at-most-once %s sh -c 'echo up; until [ -e %s ]; do sleep 0.1; done; echo down; exit 7'", as, images.Busybox, file))
	process := "/proc/" + m.Await(within, "pgrep --oldest --full '^sh -c echo up.*"+file+"'")
	if got := m.Run("cat " + process + "/cgroup"); strings.Contains(got, tasksCgroup) != direct {
		t.Errorf("the task has the cgroups\n%s\nwant them below %s: %v", got, tasksCgroup, direct)
	}
	do()
	m.Run("touch " + process + "/root" + file)
	got := awaitFinished(t, m, id)
	if got.Outcome != api.OutcomeExited || got.ExitCode == nil || *got.ExitCode != 7 || len(got.Attempts) != 1 || got.Stdout.Bytes != int64(len("up\ndown\n")) {
		t.Errorf("the task ended %s (%s) after %d attempts and %d bytes, want exited with 7 after 1 and all bytes",
			got.Outcome, got.Reason, len(got.Attempts), got.Stdout.Bytes)
	}
}

// awaitDirect waits until the agent starts containers directly.
func awaitDirect(m *machine.Machine) {
	m.Await(within, as+"ecsctl nodes ls | grep ' ready .* direct/crun'")
}

// awaitRemedy waits until `ecsctl nodes ls` has a reason against direct starts with these words, and
// returns the commands and settings that it quotes.
func awaitRemedy(m *machine.Machine, words string) []string {
	return strings.Split(m.Await(within, as+"ecsctl nodes ls | grep '^No direct starts.*"+words+"' | grep -o '`[^`]*`' | tr -d '`' | grep ."), "\n")
}

// allowDirectStarts lets the agent write below /home, as `ecsctl nodes ls` says.
func allowDirectStarts(m *machine.Machine) {
	const dir = "/etc/systemd/system/ecs-agent.service.d"
	setting := awaitRemedy(m, "ReadWritePaths")[1]
	m.Run("mkdir " + dir + `; printf '%s\n' '[Service]' ` + setting + " >" + dir + "/override.conf; systemctl daemon-reload; systemctl restart ecs-agent")
	awaitDirect(m)
}

// needsItsCgroup stops the unit that holds the cgroups of tasks. The engine must then start their containers.
func needsItsCgroup(t *testing.T, m *machine.Machine) {
	t.Helper()
	// A probe or a warm container that starts or ends during the stop can leave the cgroup behind, so there must be none.
	m.Run("systemctl stop ecs-agent; systemctl start ecs-agent")
	awaitDirect(m)
	m.Await(within, "! ls -d /var/lib/docker/ecs-direct@*/*")
	m.Run("systemctl stop ecs-tasks")
	// No warm container has these limits.
	if got := m.Run(as + "ecsctl run --memory 77MiB " + images.Busybox + " echo it runs; find /sys/fs/cgroup/pids" + systemSlice + " /sys/fs/cgroup" + systemSlice +
		" -name ecs-tasks.service 2>/dev/null || true"); got != "it runs" {
		t.Errorf("got %q, want the task's output and no cgroup of the stopped unit", got)
	}
	m.Run(awaitRemedy(m, "ecs-tasks")[0])
	awaitDirect(m)
}

// startsDirectly wants a task to survive restarts of the engine and the agent. One that the agent has
// abandoned must not delay a reboot, and nothing of it may be left afterwards.
func startsDirectly(t *testing.T, m *machine.Machine) {
	t.Helper()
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
	// The agent may have been killed while it had frozen a container.
	m.Run("for state in /sys/fs/cgroup/freezer" + systemSlice + "/ecs-tasks.service/" + id + ".*/freezer.state; do " +
		`test ! -e "$state" || echo FROZEN >"$state"; done`)
	began := time.Now()
	if err := m.Reboot(); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took > 90*time.Second {
		t.Errorf("the reboot took %s, want it to end before systemd's timeout", took)
	}
	m.Await(within, "! ls "+dirs+id+".* && ! find /sys/fs/cgroup -name '"+id+".*' | grep .")
	runTask(t, m)
}
