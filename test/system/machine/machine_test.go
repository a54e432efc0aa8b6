//go:build full

package machine_test

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/client"

	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/test/harness/machine"
	"ecs/test/harness/machine/container"
	"ecs/test/images"
)

const (
	controlSettings = `bootstrap_expect: 1
ca_key: /etc/ecs/ca.key
cert: /etc/ecs/control.crt
key: /etc/ecs/control.key
drain: 0s
`
	agentSettings = `cert: /etc/ecs/agent.crt
key: /etc/ecs/agent.key
gossip_addr: :7947
join: 127.0.0.1:7946
grace: 1s
egress_allow: [198.51.100.0/24]
local_images: [ecs-test/*]
`
	// firstCertificates is how long they are good: as long as a slow machine takes to
	// start the services and get the next ones.
	firstCertificates = 45 * time.Second
	within            = time.Minute

	// as makes the commands after it those of the first admin.
	as = `pair=$(cat /var/lib/ecs/control/first-admin-key)
export ECS_KEY=${pair%%:*} ECS_SECRET=${pair#*:}
`
)

// TestUnits installs the packages on one machine, runs their units as an operator has them, and
// removes the packages. The machine turns forwarding off as the images of Compute Engine do. It has
// the engine's data below /home, so the engine starts its containers until allowDirectStarts.
func TestUnits(t *testing.T) {
	packages := buildPackages(t, runtime.GOARCH) // while the machine is made
	m := machine.Start(t, "m1")
	moveEngineHome(m)
	forbidForwarding(m)
	install(t, m, packages())
	loadBusybox(t, m)
	if said := m.Run("systemd-analyze verify ecs-control.service ecs-agent.service ecs-fence.service ecs-tasks.service ecs-scaler.service ecs-statuspage.service ecs-backup.service ecs-backup.timer"); said != "" {
		t.Errorf("systemd-analyze verify complains:\n%s", said)
	}
	m.Write("/etc/ecs/control.yaml", controlSettings)
	m.Write("/etc/ecs/agent.yaml", agentSettings)
	expired := certify(t, m)
	m.Run("systemctl restart ecs-agent ecs-control")

	m.Await(within, "test -e /var/lib/ecs/control/renewed.crt -a -e /var/lib/ecs/agent/renewed.crt")
	if owner := m.Run("stat -c %U /var/lib/ecs/control/renewed.crt"); owner != "ecs" {
		t.Errorf("the renewed certificate of the control node belongs to %s, want ecs", owner)
	}
	runTask(t, m)
	loadImages(t, m, packages())
	// These use time in which the test would only wait for the first certificates to expire.
	limitsDisk(t, m)
	keepsForwarding(t, m)
	needsForwarding(m)
	needsTheEnginesDirectory(t, m)

	// A fault that lasts longer than 5 starts in 10 s.
	m.Run("mv /etc/ecs/seal.key /etc/ecs/away; systemctl restart ecs-control || true")
	m.Await(within, `test "$(systemctl show --property NRestarts --value ecs-control)" -gt 5`)
	if found := m.Run("journalctl --unit ecs-control --priority err --output cat"); !strings.Contains(found, "read the seal key") || strings.Contains(found, `"INFO"`) {
		t.Errorf("journalctl -p err finds\n%s\nwant the error alone", found)
	}
	time.Sleep(time.Until(expired)) // the certificates' own clock
	m.Run("mv /etc/ecs/away /etc/ecs/seal.key")
	m.Await(within, "systemctl is-active ecs-control")

	underTask(t, m, viaEngine, func() {
		allowDirectStarts(m)
		underTask(t, m, directly, func() { upgrade(t, m) })
	})
	needsItsCgroup(t, m)
	startsDirectly(t, m)
	isNoRouter(t, m)
	if said := m.Run("ecs-agent --config /etc/ecs/agent.yaml --check-config"); strings.Contains(said, "warning") {
		t.Errorf("got %s, want no warning of the certificate that was renewed", said)
	}
	m.Run("rm /var/lib/ecs/agent/renewed.crt")
	if said := m.Run("ecs-agent --config /etc/ecs/agent.yaml --check-config"); !strings.Contains(said, "expired") || !strings.Contains(said, "ecsctl ca issue") {
		t.Errorf("got %s, want it told that the certificate has expired, and what to do", said)
	}
	removeAgent(t, m)
	tellsOfItsEnd(t, m)
	purge(t, m)
}

// tellsOfItsEnd starts the control node with an expired certificate alone: it runs, to
// say so.
func tellsOfItsEnd(t *testing.T, m *machine.Machine) {
	t.Helper()
	m.Run("rm /var/lib/ecs/control/renewed.crt; systemctl restart ecs-control")
	m.Await(within, "journalctl --unit ecs-control --priority err --output cat | grep 'control node m1 expired'")
	resp, err := http.Get("http://" + m.Address() + ":8080/readyz")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusServiceUnavailable || !strings.Contains(string(text), "ecsctl ca issue --role control --id control-1") {
		t.Errorf("/readyz: got %s %s, %v, want 503 and what to do", resp.Status, text, err)
	}
}

// certify makes a cluster's files as `ecsctl ca init` and `ca issue` do, with node
// certificates that are soon to be renewed, and says when those end.
func certify(t *testing.T, m *machine.Machine) time.Time {
	t.Helper()
	dir := t.TempDir()
	ca, err := clusterfiles.Init(dir, "machine", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	for _, role := range []pki.Role{pki.RoleControl, pki.RoleAgent} {
		to := filepath.Join(dir, string(role))
		if err := clusterfiles.IssueNode(ca, pki.Identity{Cluster: "machine", Role: role, ID: string(role) + "-1"}, to, nil, now, firstCertificates); err != nil {
			t.Fatal(err)
		}
		m.Copy(filepath.Join(to, clusterfiles.NodeCert), fmt.Sprintf("/etc/ecs/%s.crt", role))
		m.Copy(filepath.Join(to, clusterfiles.NodeKey), fmt.Sprintf("/etc/ecs/%s.key", role))
	}
	for _, name := range []string{clusterfiles.CACert, clusterfiles.CAKey, clusterfiles.GossipKey, clusterfiles.SealKey} {
		m.Copy(filepath.Join(dir, name), "/etc/ecs/"+name)
	}
	m.Run("chown root:ecs /etc/ecs/*; chmod 640 /etc/ecs/*")
	return now.Add(firstCertificates)
}

// loadBusybox gives the machine's engine an image to run.
func loadBusybox(t *testing.T, m *machine.Machine) {
	t.Helper()
	m.Copy(saveBusybox(t), "/root/busybox.tar")
	m.Run("docker load --input /root/busybox.tar")
}

// saveBusybox gives a file for docker load.
func saveBusybox(t *testing.T) (path string) {
	t.Helper()
	c, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := images.Ensure(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(t.TempDir(), "busybox.tar")
	if _, err := container.Docker(t.Context(), "save", "--output", path, images.Busybox); err != nil {
		t.Fatal(err)
	}
	return path
}

// runTask runs a task through the cluster's API once an agent takes it.
func runTask(t *testing.T, m *machine.Machine) {
	t.Helper()
	m.Await(within, as+"ecsctl nodes ls | grep ' ready '")
	if got := m.Run(as + "ecsctl run " + images.Busybox + " echo it runs"); got != "it runs" {
		t.Errorf("the task printed %q", got)
	}
}
