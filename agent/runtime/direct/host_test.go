//go:build full

package direct_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/client"

	"ecs/agent/runtime"
	"ecs/agent/runtime/direct"
	"ecs/internal/task"
	"ecs/test/images"
)

func itoa(n int) string { return strconv.Itoa(n) }

// TestNetworkSuitsTheHost covers what differs between hosts: the MTU, the location of
// name servers, and other programs that change the firewall or turn forwarding off.
func TestNetworkSuitsTheHost(t *testing.T) {
	if !apart(t, "--installed", "--dns="+ownAddress, "--dns="+neighbour) {
		return
	}
	networkSuitsTheHost(t, direct.ModeDocker)
}

func TestDirectNetworkSuitsTheHost(t *testing.T) {
	flags := []string{"--installed", "--dns=" + ownAddress, "--dns=" + neighbour}
	if os.Getenv("ECS_TEST_ENGINE") == "current" {
		flags = flags[1:]
	}
	if apart(t, flags...) {
		networkSuitsTheHost(t, direct.ModeDirect)
	}
}

func networkSuitsTheHost(t *testing.T, mode direct.Mode) {
	c := clientAt(t, os.Getenv("DOCKER_HOST"))
	lan(t)
	cluster := newCluster(t, c)
	host := c.DaemonHost()
	// fresh returns a new runtime, which has not yet cached any checks of the network.
	fresh := func() *direct.Runtime {
		return runtimeWith(t, direct.Config{Host: host, Cluster: cluster, Node: "n1", Mode: mode, Egress: true, StateDir: stateDir(t)})
	}
	offered := func(r *direct.Runtime) runtime.Engine {
		t.Helper()
		e, err := r.Probe(t.Context())
		if err != nil || !e.Egress || e.DirectEgressWhy != "" {
			t.Fatalf("probe: got %+v, %v; want egress", e, err)
		}
		return e
	}
	prog := imageOf(t, c, images.Prog)
	run := func(r *direct.Runtime, image runtime.Image, command ...string) string {
		t.Helper()
		res := runRequest(t, r, requestOf(image, task.Spec{Command: command, Network: task.NetworkEgress}))
		if res.err != nil {
			t.Errorf("%q: %v", command, res.err)
		}
		return strings.TrimSpace(res.stdout)
	}

	// Simulate an upgrade: create a Docker network as an earlier release did, and run a task on it.
	_, err := c.NetworkCreate(t.Context(), "ecs-"+cluster, network.CreateOptions{Driver: "bridge", Labels: map[string]string{"ecs.cluster": cluster},
		Options: map[string]string{"com.docker.network.bridge.name": "ecs-" + cluster}})
	if err != nil {
		t.Fatal(err)
	}
	sh(t, "docker run -d --rm --name old --network ecs-"+cluster+" "+images.Prog+" prog sleep 1m")

	r := fresh()
	offered(r)
	if got := run(r, imageOf(t, c, images.Busybox), "cat", "/sys/class/net/eth0/mtu"); got != itoa(uplinkSize) {
		t.Errorf("MTU: got %s, want the uplink's %d", got, uplinkSize)
	}
	if got := run(r, imageOf(t, c, images.Busybox), "cat", "/etc/resolv.conf"); strings.Contains(got, "nameserver 127.0.0.11") != (mode == direct.ModeDocker) {
		t.Errorf("got %q, want the engine's name server only in a container of the engine", got)
	}
	if out, err := exec.Command("docker", "inspect", "-f", "{{.State.Running}}", "old").CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != "true" {
		t.Errorf("the task on the earlier network: got %s, %v; want it to run on", out, err)
	}
	sh(t, "docker rm -f old")
	r = fresh()
	offered(r)
	if n := networks(t, c, cluster); n != 1 {
		t.Errorf("networks after the last task on the earlier one: got %d, want 1", n)
	}

	for _, name := range []string{"own.test", "neighbour.test"} {
		if got := run(r, prog, "prog", "connect", name+":80"); !strings.Contains(got, "127.0.0.1:80") {
			t.Errorf("%s: got %q, want its address found", name, got)
		}
	}
	closed := func(r *direct.Runtime) {
		t.Helper()
		if got := run(r, prog, "prog", "connect", neighbour+":80"); !strings.HasPrefix(got, "refused") {
			t.Errorf("the neighbour: got %q, want refused", got)
		}
	}
	closed(r)

	sh(t, "iptables -D FORWARD -j DOCKER-USER")
	r = fresh()
	offered(r)
	closed(r)

	// setForwarding changes IP forwarding only in the test's own network namespace.
	setForwarding := func(value string) {
		t.Helper()
		if err := os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte(value), 0); err != nil {
			t.Fatal(err)
		}
	}
	setForwarding("0")
	const forward = "sysctl -w net.ipv4.ip_forward=1"
	if _, err := r.Probe(t.Context()); err == nil || !strings.Contains(err.Error(), forward) {
		t.Errorf("after forwarding was turned off: got %v, want an error with the remedy", err)
	}
	if e, err := fresh().Probe(t.Context()); err != nil || e.Egress || !strings.Contains(e.EgressWhy, forward) {
		t.Errorf("a start without forwarding: got %+v, %v; want no egress, and the remedy", e, err)
	}
	setForwarding("1")
	offered(r)

	sh(t, "iptables -F")
	if e, err := fresh().Probe(t.Context()); err != nil || e.Egress || !strings.Contains(e.EgressWhy, "systemctl restart docker") {
		t.Errorf("after iptables -F: got %+v, %v; want no egress, and the remedy", e, err)
	}

	host = withNFTables(t, c)
	sh(t, "iptables -P FORWARD DROP")
	e, err := fresh().Probe(t.Context())
	_, remedy, found := strings.Cut(e.EgressWhy, "drops the packets of tasks; run: ")
	if err != nil || e.Egress || !found {
		t.Fatalf("with nftables, and a policy left behind: got %+v, %v; want no egress, and the remedy", e, err)
	}
	follow := func() {
		for command := range strings.SplitSeq(remedy, "&&") {
			sh(t, command)
		}
	}
	follow()
	r = fresh()
	offered(r)
	closed(r)
	sh(t, "iptables -F FORWARD")
	follow()
	if got := run(r, prog, "prog", "connect", neighbour+":80"); got != "connected" {
		t.Errorf("the neighbour without our rules: got %q, want connected, or the test proves nothing", got)
	}
}

// A warm container copies its configuration from an idle Docker container, the reference container. Once the reference
// container has ended, the warm container must not be used. Docker may have restarted, and the warm container may then
// have lost its network bridge or have outdated resource limits.
func TestWarmContainerOfAnEndedReferenceIsNotUsed(t *testing.T) {
	c := rootEngine(t)
	cluster := newCluster(t, c)
	r := directRuntime(t, c, cluster, false)
	o := requestOf(imageOf(t, c, images.Busybox), task.Spec{Command: []string{"true"}})
	shape := o.Spec.Shape()
	shape.Image = o.Image.ID
	warm, err := r.StartWarm(t.Context(), runtime.WarmSpec{Shape: shape})
	if err != nil {
		t.Fatal(err)
	}
	defer warm.Remove(t.Context())
	r.RetireReferences()
	if _, err := warm.Bind(t.Context(), o); !errors.Is(err, runtime.ErrWarmGone) {
		t.Errorf("got %v, want %v", err, runtime.ErrWarmGone)
	}
}

// The runtime normally starts containers itself, without Docker. If it cannot set up a container's network, it must let
// Docker start that container.
func TestEngineStepsInForTheNetwork(t *testing.T) {
	if !apart(t, "--installed", "--dns="+ownAddress, "--default-address-pool=base=10.88.0.0/16,size=24") {
		return
	}
	c := engine(t)
	cluster := newCluster(t, c)
	r := directRuntime(t, c, cluster, true)
	if e, err := r.Probe(t.Context()); err != nil || !strings.Contains(e.DirectEgressWhy, "default-address-pools") {
		t.Errorf("got %+v, %v; want the reason and its remedy before any task has run", e, err)
	}
	w := startWaiting(t, r, imageOf(t, c, images.Busybox), task.Spec{Network: task.NetworkEgress}, "hostname -i")
	if _, out := w.finish(t); !strings.HasPrefix(out, "10.88.") || len(directDirs(t, c, cluster, "")) != 0 {
		t.Errorf("with a small subnet: got %q, want an address in it, and a container of the engine", out)
	}
}

func TestANameServerOnLoopbackIsReported(t *testing.T) {
	if !apart(t, "--installed", "--dns=127.0.0.1") {
		return
	}
	c := engine(t)
	if e, err := directRuntime(t, c, newCluster(t, c), true).Probe(t.Context()); err != nil || !strings.Contains(e.DirectEgressWhy, `"dns"`) {
		t.Errorf("got %+v, %v; want the reason and its remedy", e, err)
	}
}

// withNFTables imitates a Docker Engine that uses nftables instead of iptables, as version 29 can. It returns the
// address of a proxy that forwards requests to the real Docker, but reports nftables as the firewall backend. The
// caller must already have deleted Docker's iptables rules, except those for NAT.
//
// withNFTables also puts a fake nft program on the PATH. The agent checks that Docker's rules exist by searching the
// output of nft for the name of its bridge. So the fake prints the names of all network interfaces.
func withNFTables(t *testing.T, c *client.Client) string {
	t.Helper()
	programs := t.TempDir()
	nft := "#!/bin/sh\nip -o link | sed 's/[^ ]* \\([^:@]*\\).*/\"\\1\"/'\n"
	if err := os.WriteFile(filepath.Join(programs, "nft"), []byte(nft), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", programs+":"+os.Getenv("PATH"))
	info, err := c.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	info.FirewallBackend = &system.FirewallInfo{Driver: "nftables"}
	g := newGate(t, c)
	g.spoil(func(_ http.Handler, w http.ResponseWriter, r *http.Request) bool {
		asked := strings.HasSuffix(r.URL.Path, "/info")
		if asked {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(info)
		}
		return asked
	})
	return g.host
}

func TestPullSettingsAreTheEngines(t *testing.T) {
	if !apart(t, "--installed", "--insecure-registry=named.test:5000", "--insecure-registry=10.1.0.0/16", "--registry-mirror=http://127.0.0.1:1") {
		return
	}
	c := engine(t)
	got, err := newRuntime(t, c, newCluster(t, c), "n1", false).PullSettings(t.Context())
	if err != nil || !slices.Equal(got.Insecure, []string{"named.test:5000"}) || !slices.Equal(got.Mirrors, []string{"http://127.0.0.1:1/"}) ||
		!slices.Contains(got.InsecureNetworks, netip.MustParsePrefix("10.1.0.0/16")) {
		t.Errorf("got %+v, %v, want the insecure registry, the insecure network and the mirror with which the engine was started", got, err)
	}
}
