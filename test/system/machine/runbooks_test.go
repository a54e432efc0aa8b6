//go:build full

package machine_test

import (
	"context"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"ecs/test/harness/runbook"
	"ecs/test/images"
)

// newerPackages repacks the packages as those of a later version, without compression because
// that is what takes long.
const newerPackages = `mkdir new
for file in ./*.deb; do
	rm -rf unpacked
	dpkg-deb --raw-extract $file unpacked
	sed -i 's/^Version: .*/&.1/' unpacked/DEBIAN/control
	dpkg-deb --root-owner-group -Znone --build unpacked new/$file >/dev/null
done`

// crash ends a control node at once, and keeps it from starting again.
const crash = "systemctl kill --signal=KILL ecs-control; systemctl stop ecs-control"

// asNew makes a machine that has left its cluster like one on which the packages were just
// installed.
const asNew = `systemctl stop ecs-control ecs-agent
rm -rf /var/lib/ecs/control/* /var/lib/ecs/agent/*
find /etc/ecs -type f ! -name control.yaml ! -name agent.yaml -delete
systemctl start ecs-control ecs-agent`

// reader runs the pages for operators on the machines. Commands for any computer run on the
// first one.
func (c *threeMachines) reader(t *testing.T) *runbook.Runner {
	t.Helper()
	pages, err := filepath.Glob("../../../ops/runbooks/*.md")
	if err != nil {
		t.Fatal(err)
	}
	r := runbook.NewRunner(t, runbook.Machines, func(ctx context.Context, host, script string) (string, error) {
		m := c.machines[0]
		if host == "" {
			script = c.use + script
		} else {
			m = c.machines[host[1]-'1'] // m1 to m3
		}
		return m.TryContext(ctx, "cd /root\n"+script)
	}, append(pages, "../../../docs/start/first-cluster.md")...)
	for i, m := range c.machines {
		r.Names["10.0.0."+string(rune('1'+i))] = m.Address()
	}
	r.Names["_amd64"] = "_" + runtime.GOARCH
	r.Names["busybox"] = images.Busybox
	return r
}

// shutDownWithSandbox follows the runbook for a shutdown, and wants a sandbox to have its file afterwards.
func (c *threeMachines) shutDownWithSandbox(r *runbook.Runner) {
	m1 := c.machines[0]
	box := m1.Run(c.use + "ecsctl run -d --idle " + images.Busybox)
	m1.Run(c.use + "ecsctl exec " + box + " touch /kept")
	r.Run("size.md", "Shut down and start the cluster")
	c.ready()
	m1.Await(within, c.use+"ecsctl exec "+box+" ls /kept")
	m1.Run(c.use + "ecsctl kill " + box)
}

// runbooks runs the commands of the runbooks that need systemd or several machines, in an order
// in which each finds the cluster as its page says. test/system runs the others.
func (c *threeMachines) runbooks(r *runbook.Runner) {
	m1, m2, m3 := c.machines[0], c.machines[1], c.machines[2]
	r.Run("keys-and-certificates.md", "The first admin key")
	m1.Run("mv /etc/ecs/backup.key /root")
	r.Run("backup.md", "Back up the cluster")
	r.Run("backup.md", "Back up to files")
	c.shutDownWithSandbox(r)
	cid := m1.Run(c.use + "ECS_ENDPOINT=${ECS_ENDPOINT%%,*}; ecsctl run " + images.Busybox + " true; ecsctl tasks show --last | sed -n 's/Correlation id: *//p'")
	r.Names["bd9027555edebdb08c5597caa021fab2"] = cid
	r.Run("follow-one-request.md", "Who did what")

	m2.Run("cd /root\n" + newerPackages)
	r.Run("upgrade.md", "Upgrade the control nodes")
	m2.Await(within, "curl -fsS http://localhost:8080/readyz") // m3 is stopped soon, and the cluster needs two nodes
	m3.Run("systemctl stop docker.socket docker")
	r.Run("README.md", "An agent takes no tasks")

	m3.Run("systemctl stop ecs-control; mount -t tmpfs -o size=400m,mode=700,uid=$(id -u ecs),gid=$(id -g ecs) disk /var/lib/ecs/control")
	r.Run("README.md", "The data of one control node is lost")
	m3.Run("! cat /dev/zero >/var/lib/ecs/control/core")
	r.Run("README.md", "A control node's health check fails")
	r.Run("README.md", "A disk is full")

	r.Run("size.md", "Service a machine")
	r.Run("size.md", "Remove a machine")
	m3.Run(asNew)
	m3.Write("/root/backup.key", m1.Run("cat /root/backup.key"))
	r.Run("backup.md", "Restore a copy for a drill")
	m3.Run(asNew)
	r.Run("size.md", "Add a machine")

	all(c.t, c.machines[1:], crash)
	r.Run("README.md", "No leader")
	all(c.t, c.machines[1:], crash)
	m1.Run("systemctl restart ecs-control")
	m1.Await(time.Minute, "{ ecsctl doctor --cluster || true; } | grep 'm1 sees no leader'")
	r.Run("README.md", "Lost majority")

	all(c.t, c.machines[:2], "systemctl stop ecs-control")
	m3.Run(asNew)
	r.Run("backup.md", "Restore the cluster")
	m3.Run(c.use + "ECS_ENDPOINT=https://" + m3.Address() + ":8448 ecsctl run --constraint node.name==m1 " + images.Busybox + " true")
	m3.Run(asNew)
	restoreInPlace(m3)
}
