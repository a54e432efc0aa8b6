//go:build full

package direct_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"ecs/agent/runtime"
	"ecs/agent/runtime/direct"
	"ecs/agent/runtime/direct/oci"
	"ecs/internal/task"
	"ecs/test/images"
)

// world makes a network namespace with listeners on port 80 of the three addresses, so
// that the result does not depend on the network of the machine.
func world(t *testing.T) {
	t.Helper()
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

// onTheHost reports whether this process has the machine's own network namespace.
func onTheHost() bool {
	own, _ := os.Readlink("/proc/self/ns/net")
	first, _ := os.Readlink("/proc/1/ns/net")
	return own == first
}

// listener starts a task that listens on port 80, and returns its address.
func listener(t *testing.T, r *direct.Runtime, prog runtime.Image) (task.AttemptID, netip.Prefix) {
	t.Helper()
	o := requestOf(prog, task.Spec{Command: []string{"prog", "addrs", ";", "listen", ":80"}, Network: task.NetworkEgress})
	from, to := io.Pipe()
	o.Output = runtime.Sink{Stdout: to, Stderr: to}
	made, err := r.Create(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(from.Close(), made.Remove(context.Background())); err != nil {
			t.Error(err)
		}
	})
	if err := made.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	var own netip.Prefix
	for lines := bufio.NewScanner(from); lines.Scan() && lines.Text() != "listening"; {
		if p := netip.MustParsePrefix(lines.Text()); !p.Addr().IsLoopback() {
			own = p
		}
	}
	return o.AttemptID, own
}

// TestEgressReachesTheWorldAndNothingOfOurs has tasks of both runtimes on one bridge. Connecting is the first
// thing that each program does.
func TestEgressReachesTheWorldAndNothingOfOurs(t *testing.T) {
	if onTheHost() && !apart(t, "--installed", "--dns="+outside) {
		return
	}
	c := engine(t)
	cluster, prog, busybox := newCluster(t, c), imageOf(t, c, images.Prog), imageOf(t, c, images.Busybox)
	world(t)
	viaEngine, directly := newRuntime(t, c, cluster, "n2", true), directRuntime(t, c, cluster, true)
	host, err := net.Listen("tcp", ":0")
	if err != nil {
		t.Fatal(err)
	}
	defer host.Close()
	port := host.Addr().(*net.TCPAddr).Port
	reachable(t, fmt.Sprintf("127.0.0.1:%d", port))
	engineTask, ofEngine := listener(t, viaEngine, prog)
	directTask, ofDirect := listener(t, directly, prog)
	if len(directDirs(t, c, cluster, string(directTask.Task))) != 1 {
		t.Fatal("the task with a network was not started directly")
	}
	want := func(r *direct.Runtime, what string, net task.Network, addr, want string) {
		res := runRequest(t, r, requestOf(prog, task.Spec{Command: []string{"prog", "connect", addr}, Network: net}))
		if !strings.HasPrefix(res.stdout, want) {
			t.Errorf("%s: got %+v, want %s", what, res, want)
		}
	}
	var all sync.WaitGroup
	for name, r := range map[string]*direct.Runtime{"docker": viaEngine, "direct": directly} {
		want(r, name+", the world", task.NetworkEgress, outside+":80", "connected")
		want(r, name+", the world without network", task.NetworkNone, outside+":80", "refused")
		for what, addr := range map[string]string{
			"the metadata server":              metadata + ":80",
			"another node":                     sibling + ":80",
			"the host by its bridge":           fmt.Sprintf("%s:%d", ofEngine.Masked().Addr().Next(), port),
			"the host by another address":      fmt.Sprintf("198.51.100.1:%d", port),
			"a task of the engine":             ofEngine.Addr().String() + ":80",
			"a task that was started directly": ofDirect.Addr().String() + ":80",
		} {
			all.Go(func() { want(r, name+", "+what, task.NetworkEgress, addr, "refused") })
		}
		// The program can't change its network. Engines from 26 on leave ::1 on the loopback interface.
		inside := runRequest(t, r, requestOf(busybox, task.Spec{Network: task.NetworkEgress,
			Command: []string{"sh", "-c", "ip link set eth0 down; sed '/ lo$/d' /proc/net/if_inet6; ip -o -4 addr show eth0"}}))
		if !strings.Contains(inside.stderr, "not permitted") || !regexp.MustCompile(`^\d+: eth0 .*\n$`).MatchString(inside.stdout) {
			t.Errorf("%s, inside: got %q %q, want no right to change the network, and no IPv6", name, inside.stdout, inside.stderr)
		}
	}
	all.Wait()
	asked := runRequest(t, viaEngine, requestOf(busybox, task.Spec{Network: task.NetworkEgress, Command: []string{"nslookup", ofEngine.Addr().String()}}))
	if !strings.Contains(asked.stdout, "name = ") || strings.Contains(asked.stdout, string(engineTask.Task)) {
		t.Errorf("the name of another task's address: got %q, want one without its id", asked.stdout)
	}

	// The bridge itself separates the tasks that were started directly. The setting is this namespace's own.
	const filtered = "/proc/sys/net/bridge/bridge-nf-call-iptables"
	if err := os.WriteFile(filtered, []byte("0"), 0); err != nil {
		t.Fatal(err)
	}
	want(directly, "without the firewall, a task that was started directly", task.NetworkEgress, ofDirect.Addr().String()+":80", "refused")
	want(directly, "without the firewall, a task of the engine", task.NetworkEgress, ofEngine.Addr().String()+":80", "connected")
	want(viaEngine, "without the firewall, from the engine", task.NetworkEgress, ofDirect.Addr().String()+":80", "connected")
	if err := os.WriteFile(filtered, []byte("1"), 0); err != nil {
		t.Fatal(err)
	}

	// No later task with the same address may inherit a connection.
	w := startWaiting(t, directly, busybox, task.Spec{Network: task.NetworkEgress}, "nc "+outside+" 80; hostname -i")
	_, own := w.finish(t)
	tracked := func() bool {
		flows, err := netlink.ConntrackTableList(netlink.ConntrackTable, netlink.FAMILY_V4)
		if err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(flows, func(f *netlink.ConntrackFlow) bool { return f.Forward.SrcIP.String() == strings.TrimSpace(own) })
	}
	before := tracked()
	if err := errors.Join(w.Remove(t.Context()), directly.Close(t.Context())); err != nil || !before || tracked() {
		t.Errorf("the connection of %q: tracked before its removal %t, and after it %t (%v)", own, before, tracked(), err)
	}
}

// A namespace that something still holds, as a connection does that was not closed in order, loses its link, also
// if an earlier process of the agent has started its container.
func TestLinkIsRemovedWhileItsNamespaceStays(t *testing.T) {
	c := rootEngine(t)
	cfg := direct.Config{Client: c, Cluster: newCluster(t, c), Node: "n1", Mode: direct.ModeDirect, Egress: true, StateDir: stateDir(t)}
	first := runtimeWith(t, cfg)
	w := startWaiting(t, first, imageOf(t, c, images.Busybox), task.Spec{Network: task.NetworkEgress}, "cat /sys/class/net/eth0/iflink")
	box := oci.At(directDirs(t, c, cfg.Cluster, "")[0])
	held, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", box.PID()))
	if box.Close(); err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	err = first.Close(t.Context())
	next := runtimeWith(t, cfg)
	adopted, failed := next.Adopt(t.Context(), runtime.Adoption{AttemptID: w.request.AttemptID, Spec: w.request.Spec, Output: w.request.Output})
	if err != nil || failed != nil {
		t.Fatal(err, failed)
	}
	w.Container = adopted
	_, out := w.finish(t)
	index, _ := strconv.Atoi(strings.TrimSpace(out))
	if _, err := net.InterfaceByIndex(index); err != nil {
		t.Fatalf("the machine's end of link %q: %v", out, err)
	}
	if err := errors.Join(w.Remove(t.Context()), next.Close(t.Context())); err != nil {
		t.Fatal(err)
	}
	if link, err := net.InterfaceByIndex(index); err == nil {
		t.Errorf("%s is left", link.Name)
	}
}
