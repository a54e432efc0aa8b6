//go:build full

package direct_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/test/harness/lock"
	"ecs/test/images"
)

// world makes a network namespace with listeners on port 80 of the three addresses, so
// that the result does not depend on the network of the machine.
func world(t *testing.T) {
	t.Helper()
	unlock, err := lock.Take(t.Context(), "world") // the addresses are the same in every process
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(unlock)
	ns := fmt.Sprintf("ecsworld%d", os.Getpid())
	veth := fmt.Sprintf("ecsw%d", os.Getpid()%100000)
	sh(t, "ip netns add "+ns)
	t.Cleanup(func() { exec.Command("ip", "netns", "del", ns).Run() })
	sh(t, "ip link add "+veth+" type veth peer name eth0 netns "+ns)
	t.Cleanup(func() { exec.Command("ip", "link", "del", veth).Run() })
	sh(t, "ip addr add 198.51.100.1/30 dev "+veth)
	sh(t, "ip link set "+veth+" up")
	sh(t, "ip netns exec "+ns+" ip addr add "+outside+"/30 dev eth0")
	sh(t, "ip netns exec "+ns+" ip addr add "+metadata+"/32 dev eth0")
	sh(t, "ip netns exec "+ns+" ip addr add "+sibling+"/32 dev eth0")
	sh(t, "ip netns exec "+ns+" ip link set eth0 up")
	sh(t, "ip netns exec "+ns+" ip route add default via 198.51.100.1")
	sh(t, "ip route add "+metadata+"/32 via "+outside)
	t.Cleanup(func() { exec.Command("ip", "route", "del", metadata+"/32").Run() })
	sh(t, "ip route add "+sibling+"/32 via "+outside)
	t.Cleanup(func() { exec.Command("ip", "route", "del", sibling+"/32").Run() })
	listener := exec.Command("ip", "netns", "exec", ns, "/bin/busybox", "nc", "-ll", "-p", "80", "-e", "/bin/true")
	if err := listener.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Process.Kill(); listener.Wait() })
	for _, addr := range []string{outside, metadata, sibling} {
		reachable(t, addr+":80")
	}
}

// reachable waits until the host itself can connect.
func reachable(t *testing.T, addr string) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		c, err := net.DialTimeout("tcp", addr, time.Second)
		if err == nil {
			c.Close()
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the test's own %s can't be reached: %v", addr, err)
		}
	}
}

func sh(t *testing.T, command string) {
	t.Helper()
	words := strings.Fields(command)
	if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", command, err, out)
	}
}

func TestEgressReachesTheWorldAndNothingOfOurs(t *testing.T) {
	c := engine(t)
	cluster := newCluster(t, c)
	r := newRuntime(t, c, cluster, "n1", true)
	if os.Geteuid() != 0 {
		wantNoRights(t, r)
		return
	}
	world(t)
	if e, err := r.Probe(t.Context()); err != nil || !e.Egress {
		t.Fatalf("probe: got %+v, %v; want egress", e, err)
	}
	host, err := net.Listen("tcp", ":0")
	if err != nil {
		t.Fatal(err)
	}
	defer host.Close()
	port := host.Addr().(*net.TCPAddr).Port
	reachable(t, fmt.Sprintf("127.0.0.1:%d", port))

	neighbour := requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "listen", ":80"}, Network: task.NetworkEgress,
		CapAdd: []string{"NET_BIND_SERVICE"}})
	listening := started(t, r, neighbour)
	at := inspect(t, c, neighbour.AttemptID).NetworkSettings.Networks
	var ip, gateway string
	for _, n := range at {
		ip, gateway = n.IPAddress, n.Gateway
	}

	connect := func(net task.Network, addr string) string {
		return runRequest(t, r, requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "connect", addr}, Network: net})).stdout
	}
	for _, tt := range []struct {
		name    string
		network task.Network
		addr    string
		want    string
	}{
		{"the world", task.NetworkEgress, outside + ":80", "connected"},
		{"the metadata server", task.NetworkEgress, metadata + ":80", "refused"},
		{"another node", task.NetworkEgress, sibling + ":80", "refused"},
		{"the host by its bridge", task.NetworkEgress, fmt.Sprintf("%s:%d", gateway, port), "refused"},
		{"the host by another address", task.NetworkEgress, fmt.Sprintf("198.51.100.1:%d", port), "refused"},
		{"another task", task.NetworkEgress, ip + ":80", "refused"},
		{"the world without network", task.NetworkNone, outside + ":80", "refused"},
	} {
		if got := connect(tt.network, tt.addr); !strings.HasPrefix(got, tt.want) {
			t.Errorf("%s: got %q, want %s", tt.name, got, tt.want)
		}
	}
	asked := runRequest(t, r, requestOf(imageOf(t, c, images.Busybox), task.Spec{Network: task.NetworkEgress, Command: []string{"nslookup", ip}}))
	if !strings.Contains(asked.stdout, "name = ") || strings.Contains(asked.stdout, string(neighbour.AttemptID.Task)) {
		t.Errorf("the name of another task's address: got %q, want one without its id", asked.stdout)
	}
	// The program can't change its network. Engines from 26 on leave ::1 on the loopback
	// interface.
	inside := runRequest(t, r, requestOf(imageOf(t, c, images.Busybox), task.Spec{Network: task.NetworkEgress,
		Command: []string{"sh", "-c", "ip link set eth0 down; sed '/ lo$/d' /proc/net/if_inet6; ip -o -4 addr show eth0"}}))
	if !strings.Contains(inside.stderr, "not permitted") || !regexp.MustCompile(`^\d+: eth0 .*\n$`).MatchString(inside.stdout) {
		t.Errorf("inside: got %q %q, want no right to change the network, and no IPv6", inside.stdout, inside.stderr)
	}
	if err := listening.Remove(t.Context()); err != nil {
		t.Error(err)
	}
}
