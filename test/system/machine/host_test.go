//go:build full

package machine_test

import (
	"encoding/json"
	"strings"
	"testing"

	"ecs/proto/api"
	"ecs/test/harness/machine"
	"ecs/test/images"
)

const (
	// fit succeeds if the agent takes tasks.
	fit = "curl --silent --show-error --fail-with-body http://127.0.0.1:8081/readyz"
	// reloadSettings has a pattern because most other kernel settings of a machine are its host's.
	reloadSettings = `sysctl --system --pattern '^net\.ipv4\.ip_forward$'`
	// outside is a server that tasks reach only if their machine forwards packets.
	outside = "198.51.100.2"
)

// awaitUnfit waits until `ecsctl nodes ls` gives a reason with these words, and returns the reason.
func awaitUnfit(m *machine.Machine, words string) string {
	return m.Await(within, as+"ecsctl nodes ls | grep '^No tasks for m1: .*"+words+"'")
}

// moveEngineHome puts the engine's data below /home, and a symbolic link in their place. After a
// reboot the machine's volume follows the link.
func moveEngineHome(m *machine.Machine) {
	m.Run(`systemctl stop docker.socket docker
mkdir /home/docker
mount --bind /var/lib/docker /home/docker
umount /var/lib/docker
rmdir /var/lib/docker
ln -s /home/docker /var/lib/docker
systemctl start docker`)
}

// limitsDisk runs a task that writes more than --disk allows.
func limitsDisk(t *testing.T, m *machine.Machine) {
	t.Helper()
	m.Await(within, fit)
	id := m.Run(as + "ecsctl run --detach --disk 16MiB " + images.Busybox + " sh -c 'head -c 64000000 /dev/zero >/big && sleep 40'")
	if got := awaitFinished(t, m, id); got.Exceeded != api.ExceededDisk {
		t.Errorf("a task that wrote 64 MB with --disk 16MiB ended %s (%s), want it to have exceeded the limit", got.Outcome, got.Reason)
	}
}

// awaitFinished waits for the end of a task.
func awaitFinished(t *testing.T, m *machine.Machine, id string) (got api.Task) {
	t.Helper()
	show := as + "ecsctl tasks show --json " + id + ` >/run/task; grep --quiet '"state": "finished"' /run/task; cat /run/task`
	if err := json.Unmarshal([]byte(m.Await(within, show)), &got); err != nil {
		t.Fatal(err)
	}
	return got
}

// needsTheEnginesDirectory hides /home from the agent, and then does what the agent's reason says.
func needsTheEnginesDirectory(t *testing.T, m *machine.Machine) {
	t.Helper()
	const (
		dir     = "/run/systemd/system/ecs-agent.service.d"
		restart = "; systemctl daemon-reload; systemctl restart ecs-agent"
	)
	// The package's own unit lets the agent only read /home, and hides /root.
	inUnit := "nsenter --mount --target $(systemctl show --property MainPID --value ecs-agent) "
	m.Run("touch /root/secret; " + inUnit + "sh -c 'test -d /home/docker && ! test -w /home && ! test -e /root/secret'; rm /root/secret")
	m.Run("mkdir " + dir + `; printf '[Service]\nProtectHome=yes\nInaccessiblePaths=/home\n' >` + dir + "/hide.conf" + restart)
	remedy := strings.Split(awaitUnfit(m, "/home/docker"), "`")
	if len(remedy) != 7 {
		t.Fatalf("got %q, want a command and two settings", remedy)
	}
	m.Run(`printf '%s\n' '[Service]' ` + remedy[3] + " " + remedy[5] + " >" + dir + "/override.conf" + restart)
	m.Await(within, fit)
	m.Run("rm -r " + dir + restart)
}

// forbidForwarding gives a machine the setting that the images of Compute Engine have. The other
// settings of their file are left out, because some of them would change the host.
func forbidForwarding(m *machine.Machine) {
	m.Write("/etc/sysctl.d/60-gce-network-security.conf", "net.ipv4.ip_forward=0\n")
}

// keepsForwarding reloads the kernel's settings, after which a task must still have its network.
func keepsForwarding(t *testing.T, m *machine.Machine) {
	t.Helper()
	m.Run(`ip netns add outside
ip link add outside type veth peer name eth0 netns outside
ip address add 198.51.100.1/24 dev outside
ip link set outside up
ip -netns outside address add ` + outside + `/24 dev eth0
ip -netns outside link set eth0 up
systemd-run --unit outside --property NetworkNamespacePath=/run/netns/outside systemd-socket-activate --listen 80 --accept --inetd echo hello`)
	m.Await(within, "ip netns exec outside ss --listening --tcp --no-header | grep .")
	m.Await(within, fit)
	m.Run(reloadSettings)
	if got, err := m.Try(as + "ecsctl run --timeout 30s --network egress " + images.Busybox + " nc -w 5 " + outside + " 80"); err != nil || !strings.Contains(got, "hello") {
		t.Errorf("a task with a network after sysctl --system: got %q, %v, want the server's hello", got, err)
	}
}

// needsForwarding turns forwarding off, and then does what the agent's reason says.
func needsForwarding(m *machine.Machine) {
	m.Run("sysctl -w net.ipv4.ip_forward=0")
	m.Run(strings.Split(awaitUnfit(m, "forwarding"), "`")[1])
	m.Await(within, fit)
}

// isNoRouter is for a machine that has just booted. The engine drops the packets that are not
// its containers' only if it is the one that turns forwarding on.
func isNoRouter(t *testing.T, m *machine.Machine) {
	t.Helper()
	if got := m.Run(reloadSettings + " >/dev/null; sysctl --values net.ipv4.ip_forward; iptables -S FORWARD | head -n 1"); got != "1\n-P FORWARD DROP" {
		t.Errorf("got %q after a reboot and sysctl --system, want forwarding on and the policy DROP", got)
	}
}
