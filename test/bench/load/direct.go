package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/docker/docker/client"

	"ecs/internal/task"
	"ecs/ops/devcluster"
	"ecs/ops/package/shipped"
	"ecs/test/images"
)

// variant is a kind of task, with the ratios that ECS is meant to reach for it.
type variant struct {
	name       string
	v1, egress bool
	mostTime   float64 // of a task in a new container, relative to the raw engine
	leastRate  float64 // relative to the raw engine
}

// mostWarmTime is the target for a task whose image ran before, relative to bubblewrap.
const mostWarmTime = 3

var variants = []variant{
	{name: "ECS without network", mostTime: 0.1, leastRate: 12},
	{name: "ECS with egress", egress: true, mostTime: 0.15, leastRate: 10},
	{name: "ECS by API v1", v1: true, egress: true, mostTime: 0.15, leastRate: 10},
}

// These end the names of a variant's rows.
const newContainer, imageRanBefore = ", new container", ", image ran before"

// raw returns the name of the raw engine with the same kind of network.
func (v variant) raw() string {
	if v.egress {
		return bridgedName
	}
	return rawName
}

// caller returns a caller that submits the variant's task to these endpoints.
func (v variant) caller(c *cluster, endpoints ...string) *caller {
	switch {
	case v.v1:
		return newV1Caller(c.Status, endpoints, `{"docker_image":"`+images.Busybox+`","cmd":["echo","hi"]}`)
	case v.egress:
		return newCaller(c.Status, endpoints, `{"image":"`+images.Busybox+`","command":["echo","hi"],"network":"egress"}`)
	}
	return busybox(c.Status, endpoints...)
}

// ratios are the times of a variant for which there are targets.
type ratios struct {
	Name             string  `json:"name"`
	Runtime          string  `json:"runtime"` // that the agent has chosen
	NewToRaw         float64 `json:"new_container_to_raw"`
	WarmToBubblewrap float64 `json:"image_ran_before_to_bubblewrap"`
	Hits             float64 `json:"hits"`
}

// withCluster calls do with a new cluster, and then removes that.
func withCluster(ctx context.Context, engine *client.Client, settings devcluster.Options, do func(*cluster) error) error {
	dir, err := os.MkdirTemp("", "ecs-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c, err := up(ctx, dir, engine, settings)
	if err != nil {
		return err
	}
	defer c.down(ctx)
	return do(c)
}

// measureDirect compares a new installation with the raw engine and with bubblewrap. The time for a new
// container comes from a second cluster, which differs only in having no warm containers.
func measureDirect(ctx context.Context, o options, rep *report, engine *client.Client) error {
	return withCluster(ctx, engine, o.installation(), func(installed *cluster) error {
		o.port += len(installed.Endpoints)
		err := withCluster(ctx, engine, o.withAgents(1, shipped.Runtime, 0), func(cold *cluster) (err error) {
			rep.Direct, err = directTimes(ctx, o, cold, installed)
			return err
		})
		if err != nil {
			return err
		}
		runtime, err := installed.runtime(ctx)
		rep.DirectRatios = ratiosOf(runtime, rep.Direct)
		return err
	})
}

// directTimes measures one task at a time. The rounds for warming up make the templates.
func directTimes(ctx context.Context, o options, cold, installed *cluster) ([]row, error) {
	ways := []way{{name: bubblewrapName, do: bubblewrap}, newRaw(cold.engine).way(), newBridgedRaw(cold.engine).way()}
	for _, on := range []struct {
		*cluster
		ending string
	}{{cold, newContainer}, {installed, imageRanBefore}} {
		for _, v := range variants {
			calls := v.caller(on.cluster, on.leader.endpoints...)
			defer calls.close()
			w := calls.way(v.name+on.ending, nil)
			if w.raw = v.raw(); v.v1 {
				w.told = on.withWarm(ctx, w.told)
			}
			ways = append(ways, w)
		}
	}
	return oneAtATime(ctx, ways, o.warmups, o.rounds)
}

// withWarm adds to the answers of API v1 whether the task had a warm container, which only API v2 tells.
func (c *cluster) withWarm(ctx context.Context, told func() answer) func() answer {
	return func() answer {
		a := told()
		t, err := c.api.Get(ctx, a.ID)
		if err != nil {
			warn("read task %s, which therefore counts as no hit: %v", a.ID, err)
			return a
		}
		a.Warm = t.Warm
		return a
	}
}

// runtime returns what starts the containers of the cluster's first agent.
func (c *cluster) runtime(ctx context.Context) (string, error) {
	nodes, err := c.api.Nodes(ctx)
	if err != nil || len(nodes) == 0 || nodes[0].Attributes[task.AttributeDirect] == "" {
		return "docker", err
	}
	return "direct/" + nodes[0].Attributes[task.AttributeDirect], nil
}

// ratiosOf returns the ratios of all variants, in their order.
func ratiosOf(runtime string, rows []row) (all []ratios) {
	times := func(name string) row {
		return rows[slices.IndexFunc(rows, func(r row) bool { return r.Name == name })]
	}
	for _, v := range variants {
		warm := times(v.name + imageRanBefore)
		all = append(all, ratios{Name: v.name, Runtime: runtime,
			NewToRaw:         times(v.name+newContainer).P50 / times(v.raw()).P50,
			WarmToBubblewrap: warm.P50 / times(bubblewrapName).P50, Hits: *warm.Hits})
	}
	return all
}

func printRatios(w *strings.Builder, all []ratios) {
	fmt.Fprintf(w, "a new installation, relative to the raw engine with the same kind of network and to bubblewrap\n\n")
	t := newTable(w, "", "runtime", "new container to raw", "at most", "image ran before to bubblewrap", "at most", "hits")
	for i, r := range all {
		t.row("%s\t%s\t%.3f\t%g\t%.2f\t%d\t%.0f %%", r.Name, r.Runtime, r.NewToRaw, variants[i].mostTime,
			r.WarmToBubblewrap, mostWarmTime, 100*r.Hits)
	}
	t.end()
}
