//go:build full

package machine_test

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"ecs/test/harness/machine"
	"ecs/test/harness/machine/container"
	"ecs/test/images"
)

// quickStop takes out of a reboot the time in which load balancers notice it.
const quickStop = `[Service]
Environment=ECS_CONTROL_DRAIN=0s
`

// earlierAgent installs a package that has the agent's settings as the earlier releases had them: in a
// conffile that names no runtime.
const earlierAgent = `cd $(mktemp -d)
mkdir -p earlier/DEBIAN earlier/etc/ecs
printf '%s\n' 'Package: ecs-agent' 'Version: 0' 'Architecture: all' 'Maintainer: nobody' 'Description: an earlier release' >earlier/DEBIAN/control
echo /etc/ecs/agent.yaml >earlier/DEBIAN/conffiles
printf '%s\n' 'cert: /etc/ecs/agent.crt' 'key: /etc/ecs/agent.key' 'gossip_addr: ":7947"' >earlier/etc/ecs/agent.yaml
dpkg-deb --build earlier && dpkg --install earlier.deb`

// TestThreeMachines runs the commands of docs/start/first-cluster.md, switches all machines off and
// on, and runs the runbooks. On m2, the agent's package is an upgrade.
func TestThreeMachines(t *testing.T) {
	packages := buildPackages(t, runtime.GOARCH) // while the machines are made
	machines := machine.NewNetwork(t).Start(container.Trixie, container.Trixie, container.Bookworm)
	file := saveBusybox(t)
	debs, err := filepath.Glob(packages() + "/*.deb")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range machines {
		for _, path := range debs {
			m.Copy(path, "/root/")
		}
		m.Copy(file, "/root/busybox.tar")
		m.Run("mkdir /etc/systemd/system/ecs-control.service.d")
		m.Write("/etc/systemd/system/ecs-control.service.d/quick.conf", quickStop)
	}
	began := time.Now()
	c := &threeMachines{t: t, machines: machines}
	r := c.reader(t)
	r.Names["s3://my-bucket"] = startStore(t, machines[0]).URL
	all(t, machines, "docker load --input /root/busybox.tar")
	machines[1].Run(earlierAgent)
	all(t, machines[1:], "apt-get install --yes /root/*.deb")
	r.Run("first-cluster.md", "1. Install")
	all(t, machines, "echo 'local_images: ["+images.Busybox+"]' >>/etc/ecs/agent.yaml; systemctl restart ecs-agent")
	installed := time.Now()
	r.Run("first-cluster.md", "2. Make the cluster")
	r.Run("first-cluster.md", "3. Add the other machines")
	r.RunOn(map[string]string{"m2": "m3"}, "first-cluster.md", "3. Add the other machines")
	r.Run("first-cluster.md", "4. Run a task")
	r.Run("first-cluster.md", "5. Test a backup")
	c.use = strings.Join(lines(machines[0].Run("ecsctl cluster init"), "export "), "\n") + "\n"
	c.ready()
	c.runOnEach()
	all(t, machines, "test -f /var/log/ecs/audit.log")
	c.allAgentsStartDirectly()
	c.copyFiles()
	c.buildAndRunBatch()
	t.Logf("installed after %s, tasks run on all machines after %s", installed.Sub(began).Round(time.Second), time.Since(began).Round(time.Second))
	if err := machine.Each(machines, func(_ int, m *machine.Machine) error { return m.Reboot() }); err != nil {
		t.Fatal(err)
	}
	c.ready()
	c.runOnEach()
	c.runbooks(r)
}

// copyFiles sends and fetches a large file over HTTPS. Most other tests use plain HTTP.
func (c *threeMachines) copyFiles() {
	c.t.Helper()
	c.machines[0].Run(c.use + `cd $(mktemp -d)
		head -c 20M /dev/urandom >sent
		ecsctl run --file sent:/file --output /file:output ` + images.Busybox + ` true
		cmp sent output
		box=$(ecsctl run -d --idle ` + images.Busybox + `)
		ecsctl cp sent $box:/file
		ecsctl cp $box:/file copy
		cmp sent copy
		ecsctl exec -i $box cmp /file - <sent
		ecsctl kill $box`)
}

// all runs a script on all machines at the same time.
func all(t *testing.T, machines []*machine.Machine, script string) {
	t.Helper()
	if err := machine.Each(machines, func(i int, m *machine.Machine) error {
		_, err := m.Try(script)
		return err
	}); err != nil {
		t.Fatalf("%s\n%v", script, err)
	}
}

// lines gives those that begin so, without what is before it.
func lines(text, beginning string) (found []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, beginning) {
			found = append(found, line)
		}
	}
	return found
}

type threeMachines struct {
	t        *testing.T
	machines []*machine.Machine
	use      string // what `ecsctl cluster init` has printed for users
	rounds   int
}

// ready waits until three control nodes vote and three agents take tasks.
func (c *threeMachines) ready() {
	c.t.Helper()
	c.machines[0].Await(3*time.Minute, c.use+`
status=$(ecsctl cluster status)
echo "$status"
echo "$status" | grep -q 'Health: *ready'
test "$(echo "$status" | awk '$2 == "control" && ($4 == "yes" || $4 == "leader")' | wc -l)" = 3
test "$(ecsctl nodes ls | grep -c ' ready ')" = 3`)
}

// allAgentsStartDirectly wants the upgraded agent to have the runtime of the new ones.
func (c *threeMachines) allAgentsStartDirectly() {
	c.t.Helper()
	c.machines[0].Await(within, c.use+`ecsctl nodes ls | tee /run/nodes
test "$(grep -cE '^m[123] .* direct/crun ' /run/nodes)" = 3`)
}

// runOnEach runs a task on every machine.
func (c *threeMachines) runOnEach() {
	c.t.Helper()
	c.rounds++
	label := fmt.Sprintf("round=%d", c.rounds)
	all(c.t, c.machines, fmt.Sprintf(`%stest "$(ecsctl run --constraint node.name==$(uname -n) --label %s %s echo it runs)" = "it runs"`,
		c.use, label, images.Busybox))
	ran := c.machines[0].Run(c.use + "ecsctl tasks ls --label " + label)
	for i := range c.machines {
		if !strings.Contains(ran, fmt.Sprintf(" m%d ", i+1)) {
			c.t.Fatalf("no task ran on m%d:\n%s", i+1, ran)
		}
	}
}
