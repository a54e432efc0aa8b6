package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/docker/docker/client"

	"ecs/ops/devcluster"
	"ecs/ops/package/shipped"
	"ecs/proto/api"
	"ecs/test/harness/internet"
	"ecs/test/images"
)

// The targets for a task with a list of hosts, relative to one with egress.
const (
	mostHostsTime   = 1.2
	leastHostsSpeed = 0.5
)

// These members of a request give a task a network.
const (
	withEgress = `"network":"egress"`
	withList   = `"allow_hosts":["` + internet.Site + `"]`
)

// downloadMiB is so large that the start of curl hardly counts.
const downloadMiB = 1024

// hostResults is the result of the part hosts.
type hostResults struct {
	Runtime   string    `json:"runtime"`
	Starts    []hostRow `json:"starts_p50_ms"`
	Downloads []hostRow `json:"downloads_mib_per_second"`
}

// hostRow has one measurement with both networks.
type hostRow struct {
	Name   string  `json:"name"`
	Rounds int     `json:"rounds"`
	Egress float64 `json:"egress"`
	Hosts  float64 `json:"hosts"`
	// Hits is the share of tasks that had a warm container, with the network for which it is smaller.
	Hits float64 `json:"hits,omitempty"`
}

// measureHosts compares tasks that have a list of hosts with tasks that have egress. They take turns on the same agent.
func measureHosts(ctx context.Context, o options, engine *client.Client) (*hostResults, error) {
	if err := images.EnsureWeb(ctx, engine); err != nil {
		return nil, err
	}
	in, err := internet.Start()
	if err != nil {
		return nil, err
	}
	defer in.Close()
	found := &hostResults{}
	err = withCluster(ctx, engine, o.withAgents(1, shipped.Runtime, 0), func(c *cluster) error { return found.measureStarts(ctx, o, c, "new container") })
	if err != nil {
		return nil, err
	}
	return found, withCluster(ctx, engine, o.installation(), func(c *cluster) (err error) {
		if found.Runtime, err = c.runtime(ctx); err != nil {
			return err
		}
		if err := found.measureStarts(ctx, o, c, "image ran before"); err != nil {
			return err
		}
		return found.measureDownloads(ctx, o, c, in)
	})
}

func (h *hostResults) measureStarts(ctx context.Context, o options, c *cluster, name string) error {
	var ways []way
	for _, network := range []string{withEgress, withList} {
		calls := newCaller(c.Status, c.leader.endpoints, `{"image":"`+images.Busybox+`","command":["echo","hi"],`+network+`}`)
		defer calls.close()
		ways = append(ways, calls.way(network, nil))
	}
	rows, err := oneAtATime(ctx, ways, o.warmups, o.rounds)
	if err == nil {
		h.Starts = append(h.Starts, hostRow{Name: name, Rounds: o.rounds, Egress: rows[0].P50, Hosts: rows[1].P50, Hits: min(*rows[0].Hits, *rows[1].Hits)})
	}
	return err
}

func (h *hostResults) measureDownloads(ctx context.Context, o options, c *cluster, in *internet.Internet) error {
	if err := c.use(ctx, in, o.bin); err != nil {
		return err
	}
	var ways []way
	for _, scheme := range []string{"http", "https"} {
		// curl is told the address, because a task with egress would ask this machine's name server.
		script := fmt.Sprintf("curl -fsS --http1.1 --insecure --connect-to ::%s: -o /dev/null %s://%s/bytes/%d && echo hi", in.Addr, scheme, internet.Site, downloadMiB<<20)
		for _, r := range []api.TaskRequest{{Network: "egress"}, {AllowHosts: []string{internet.Site}}} {
			r.Image, r.Idle, r.Resources.CPULimit = images.Web, true, 1000 // curl has one thread
			box, err := c.api.OpenSandbox(ctx, r)                          // it ends with the cluster
			if err != nil {
				return err
			}
			ways = append(ways, way{name: strings.ToUpper(scheme), do: func(ctx context.Context) error { return expectHi(ctx, box, "sh", "-c", script) }})
		}
	}
	rounds := max(3, o.rounds/5)
	rows, err := oneAtATime(ctx, ways, 1, rounds)
	for pair := range slices.Chunk(rows, 2) {
		h.Downloads = append(h.Downloads, hostRow{Name: pair[0].Name, Rounds: rounds, Egress: 1000 * downloadMiB / pair[0].P50, Hosts: 1000 * downloadMiB / pair[1].P50})
	}
	return err
}

func (h *hostResults) print(w *strings.Builder) {
	fmt.Fprintf(w, "a task with an allowlist beside one with egress (%s)\n\n", h.Runtime)
	t := newTable(w, "a task", "rounds", "egress p50 ms", "hosts p50 ms", "ratio", "at most", "hits")
	for _, r := range h.Starts {
		t.row("%s\t%d\t%.1f\t%.1f\t%.2f\t%g\t%.0f %%", r.Name, r.Rounds, r.Egress, r.Hosts, r.Hosts/r.Egress, mostHostsTime, 100*r.Hits)
	}
	t.end()
	t = newTable(w, "a download", "rounds", "egress MiB/s", "hosts MiB/s", "ratio", "at least")
	for _, r := range h.Downloads {
		t.row("%s\t%d\t%.0f\t%.0f\t%.2f\t%g", r.Name, r.Rounds, r.Egress, r.Hosts, r.Hosts/r.Egress, leastHostsSpeed)
	}
	t.end()
}

// use restarts the agents with settings that let their tasks reach in.
func (c *cluster) use(ctx context.Context, in *internet.Internet, binaries string) error {
	for _, n := range c.Nodes {
		if n.Role != "agent" {
			continue
		}
		file := filepath.Join(c.Dir, n.Name, "config.yaml")
		text, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(file, append(text, in.AgentSettings()...), 0o600)
		}
		if err != nil {
			return err
		}
	}
	if err := devcluster.RestartAgents(ctx, c.Dir, binaries, syscall.SIGKILL); err != nil {
		return err
	}
	status, err := devcluster.ReadStatus(ctx, c.Dir)
	if err == nil {
		c.Nodes = status.Nodes // with the new processes
	}
	return err
}
