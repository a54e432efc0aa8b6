//go:build engine || full

package direct_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/client"

	"ecs/agent/runtime"
	"ecs/agent/runtime/direct"
	"ecs/internal/netguard"
	"ecs/internal/task"
	"ecs/test/images"
)

const (
	outside = "198.51.100.2" // an address on the "Internet"
	// metadata is in the blocked range. It is not a metadata server's real address, which
	// this machine may need.
	metadata = "169.254.77.77"
	// sibling is another node in a denied network.
	sibling = "203.0.113.77"
	denied  = "203.0.113.64/26"
)

// denying returns a policy that opens the networks of the tests' world, except for one network.
func denying(network string) netguard.Policy {
	allowed := []netip.Prefix{netip.MustParsePrefix(outside + "/32"), netip.MustParsePrefix("203.0.113.0/24")}
	return netguard.Policy{Allow: allowed, Deny: []netip.Prefix{netip.MustParsePrefix(network)}}
}

// wantNoRights is the rest of a network test without the right to change the firewall:
// then the node must not offer a network.
func wantNoRights(t *testing.T, r *direct.Runtime) {
	e, err := r.Probe(t.Context())
	if err != nil || e.Egress || e.EgressWhy == "" {
		t.Errorf("without rights: got %+v, %v; want no egress and a reason", e, err)
	}
}

// rules counts the firewall rules of a cluster that contain a text.
func rules(t *testing.T, cluster, text string) (count int) {
	t.Helper()
	out, err := exec.Command("iptables-save").Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(strings.ReplaceAll(string(out), `"`, "")) {
		if strings.Contains(line, "ecs.cluster="+cluster+" ") && strings.Contains(line, text) {
			count++
		}
	}
	return count
}

func networks(t *testing.T, c *client.Client, cluster string) int {
	t.Helper()
	list, err := c.NetworkList(t.Context(), network.ListOptions{Filters: clusterLabel(cluster)})
	if err != nil {
		t.Fatal(err)
	}
	return len(list)
}

func TestEgressIsOfferedOnlyWhenAsked(t *testing.T) {
	c := engine(t)
	r := newRuntime(t, c, newCluster(t, c), "n1", false)
	if e, err := r.Probe(t.Context()); err != nil || e.Egress || e.EgressWhy == "" {
		t.Errorf("got %+v, %v; want no egress and a reason", e, err)
	}
	res := runRequest(t, r, requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "id"}, Network: task.NetworkEgress}))
	if res.err == nil {
		t.Error("a task that wants network: got none, want an error")
	}
}

func TestAgentsMakeOneNetworkBetweenThem(t *testing.T) {
	c := engine(t)
	cluster := newCluster(t, c)
	if os.Geteuid() != 0 {
		wantNoRights(t, newRuntime(t, c, cluster, "n", true))
		return
	}
	agents := make([]*direct.Runtime, 4)
	var all sync.WaitGroup
	for i := range agents {
		agents[i] = newRuntime(t, c, cluster, fmt.Sprint("n", i), true)
		all.Go(func() {
			if e, err := agents[i].Probe(t.Context()); err != nil || !e.Egress {
				t.Errorf("agent %d: got %+v, %v; want egress", i, e, err)
			}
		})
	}
	all.Wait()
	if n := networks(t, c, cluster); n != 1 {
		t.Errorf("networks: got %d, want 1", n)
	}
	if n := rules(t, cluster, denied); n != 1 {
		t.Errorf("rules for what is denied: got %d, want 1", n)
	}
	// Closing an agent does not affect the others.
	o := requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "id"}, Network: task.NetworkEgress})
	o.Output = runtime.Sink{Stdout: io.Discard, Stderr: io.Discard}
	made, err := agents[0].Create(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if err := agents[1].Close(t.Context()); err != nil {
		t.Error(err)
	}
	if n := networks(t, c, cluster); n != 1 {
		t.Errorf("networks in use: got %d, want 1", n)
	}
	if err := made.Remove(t.Context()); err != nil {
		t.Error(err)
	}
	for _, a := range agents[1:] {
		if err := a.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
	if res := runRequest(t, agents[0], requestOf(o.Image, o.Spec)); res.err != nil || res.exit.Interrupted != "" {
		t.Errorf("after the others left: got %+v, want a run", res)
	}
	if _, err := direct.Cleanup(t.Context(), c, cluster); err != nil {
		t.Error(err)
	}
	if n := networks(t, c, cluster) + rules(t, cluster, ""); n != 0 {
		t.Errorf("left: got %d networks and rules, want none", n)
	}
}

func TestARuleStaysOnlyWhileARunningAgentWantsIt(t *testing.T) {
	c := engine(t)
	cluster := newCluster(t, c)
	if os.Geteuid() != 0 {
		wantNoRights(t, newRuntime(t, c, cluster, "n1", true))
		return
	}
	start := func(node, network string, want int) *direct.Runtime {
		t.Helper()
		r := runtimeWith(t, direct.Config{Client: c, Cluster: cluster, Node: node, Egress: true, Reach: denying(network), StateDir: stateDir(t)})
		if e, err := r.Probe(t.Context()); err != nil || !e.Egress {
			t.Fatalf("probe: got %+v, %v; want egress", e, err)
		}
		if got := rules(t, cluster, "-d 203.0.113."); got != want {
			t.Errorf("after the start of %s: got %d denied networks, want %d", node, got, want)
		}
		return r
	}
	first := start("n1", denied, 1)
	start("n2", "203.0.113.1/32", 2)
	if err := first.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	start("n1", "203.0.113.1/32", 1)
}

func TestNetworkThatWasRemovedIsMadeAgain(t *testing.T) {
	c := engine(t)
	cluster := newCluster(t, c)
	r := newRuntime(t, c, cluster, "n1", true)
	if os.Geteuid() != 0 {
		wantNoRights(t, r)
		return
	}
	remove := func() {
		t.Helper()
		list, err := c.NetworkList(t.Context(), network.ListOptions{Filters: clusterLabel(cluster)})
		if err != nil || len(list) != 1 {
			t.Fatalf("networks: got %d, %v; want 1", len(list), err)
		}
		if err := c.NetworkRemove(t.Context(), list[0].ID); err != nil {
			t.Fatal(err)
		}
	}
	if e, err := r.Probe(t.Context()); err != nil || !e.Egress {
		t.Fatalf("probe: got %+v, %v; want egress", e, err)
	}
	spec := task.Spec{Command: []string{"prog", "print", "hi"}, Network: task.NetworkEgress}
	remove()
	if res := runRequest(t, r, requestOf(imageOf(t, c, images.Prog), spec)); res.err != nil || res.stdout != "hi" {
		t.Errorf("removed before the create: got %+v, want hi", res)
	}
	var out strings.Builder
	o := requestOf(imageOf(t, c, images.Prog), spec)
	o.Output = runtime.Sink{Stdout: &out, Stderr: io.Discard}
	made, err := r.Create(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	remove()
	if err := made.Start(t.Context()); err != nil {
		t.Fatalf("removed before the start: %v", err)
	}
	if exit, err := made.Wait(t.Context()); err != nil || exit.Interrupted != "" || out.String() != "hi" {
		t.Errorf("removed before the start: got %+v, %v, %q; want hi", exit, err, out.String())
	}
	if err := made.Remove(t.Context()); err != nil {
		t.Error(err)
	}
}

// A node that had a network must not register without one because of a temporary fault.
func TestNodeWithoutItsNetworkIsUnfit(t *testing.T) {
	c := engine(t)
	cluster := newCluster(t, c)
	g := newGate(t, c)
	r := runtimeWith(t, direct.Config{Host: g.host, Cluster: cluster, Node: "n1", Egress: true, Reach: denying(denied), StateDir: stateDir(t)})
	if os.Geteuid() != 0 {
		wantNoRights(t, r)
		return
	}
	if e, err := r.Probe(t.Context()); err != nil || !e.Egress {
		t.Fatalf("probe: got %+v, %v; want egress", e, err)
	}
	if _, err := direct.Cleanup(t.Context(), c, cluster); err != nil {
		t.Fatal(err)
	}
	g.spoil(func(_ http.Handler, w http.ResponseWriter, r *http.Request) bool {
		spoilt := strings.HasSuffix(r.URL.Path, "/networks")
		if spoilt {
			http.Error(w, `{"message":"busy"}`, http.StatusInternalServerError)
		}
		return spoilt
	})
	res := runRequest(t, r, requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "id"}, Network: task.NetworkEgress}))
	if res.err == nil || !strings.Contains(res.err.Error(), "busy") {
		t.Errorf("a task meanwhile: got %+v, want the engine's error", res)
	}
	if e, err := r.Probe(t.Context()); err == nil || !strings.Contains(err.Error(), "busy") {
		t.Errorf("got %+v, %v; want the engine's error", e, err)
	}
}

func TestCleanupTakesOneClusterOnly(t *testing.T) {
	c := engine(t)
	mine, theirs := newCluster(t, c), newCluster(t, c)
	root := os.Geteuid() == 0
	for _, cluster := range []string{mine, theirs} {
		for _, node := range []string{"n1", "n2"} {
			r := newRuntime(t, c, cluster, node, root)
			if _, err := r.Probe(t.Context()); err != nil {
				t.Fatal(err)
			}
			started(t, r, sleeper(t, c))
		}
	}
	want := 2
	if root {
		want += 1 + rules(t, mine, "") // There is a network with its rules, and maybe one more rule for IPv6.
	}
	removed, err := direct.Cleanup(t.Context(), c, mine)
	if err != nil || removed < want || removed > want+1 {
		t.Errorf("got %d, %v; want %d removed", removed, err, want)
	}
	if removed, err := direct.Cleanup(t.Context(), c, mine); err != nil || removed != 0 {
		t.Errorf("again: got %d, %v; want none", removed, err)
	}
	left, err := c.ContainerList(t.Context(), container.ListOptions{All: true, Filters: clusterLabel(theirs)})
	if err != nil || len(left) != 2 {
		t.Errorf("the other cluster's: got %d, %v; want 2", len(left), err)
	}
	if root && networks(t, c, theirs) != 1 {
		t.Error("the other cluster's network is gone")
	}
	if _, err := direct.Cleanup(context.Background(), c, ""); err == nil {
		t.Error("no cluster: got none, want an error")
	}
	if _, err := direct.Cleanup(t.Context(), c, theirs); err != nil {
		t.Error(err)
	}
}
