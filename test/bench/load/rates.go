package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/docker/docker/client"

	"ecs/test/images"
)

// directLevels are the concurrencies of the part rates. The targets apply to the first, and -quick measures only that.
var directLevels = []int{8, 32}

// fasterBy is how many times as many tasks ECS and bubblewrap run as the engine, so that they run about as long.
const fasterBy = 10

// The mix has no network, and is meant to reach leastMixRate of the rate for a single kind of task.
const mixName, leastMixRate = "ECS, 10 images and random limits", 0.8

// measureRates measures the containers per second of a new installation.
func measureRates(ctx context.Context, o options, engine *client.Client) (rates []throughput, err error) {
	if err := images.EnsureMix(ctx, engine); err != nil {
		return nil, fmt.Errorf("make the images: %w", err)
	}
	levels := directLevels
	if o.quick {
		levels = levels[:1]
	}
	err = withCluster(ctx, engine, o.installation(), func(c *cluster) (err error) {
		ways := []way{{name: bubblewrapName, do: bubblewrap, batches: fasterBy}, newRaw(c.engine).way(), newBridgedRaw(c.engine).way()}
		for _, v := range variants {
			calls := v.caller(c, c.Endpoints...)
			defer calls.close()
			ways = append(ways, c.sustained(ctx, v.name, calls))
		}
		mix := newVaryingCaller(c.Status, c.Endpoints, mixOfTasks())
		defer mix.close()
		rates, err = saturate(ctx, append(ways, c.sustained(ctx, mixName, mix)), levels, o.batch)
		return err
	})
	return rates, err
}

// mixOfTasks returns a function for the bodies of requests. The images take turns, and the limits are random
// but the same in every run. No task reserves more than the default, so that as many fit on the node.
func mixOfTasks() func() string {
	var count atomic.Uint64
	return func() string {
		n := count.Add(1)
		random := rand.New(rand.NewPCG(n, n))
		return fmt.Sprintf(`{"image":%q,"command":["echo","hi"],"resources":{"memory":"%dMiB","cpu":0.%d,"cpu_limit":%.2f,"pids":%d}}`,
			images.Mix[n%uint64(len(images.Mix))], 64+random.IntN(192), 100+random.IntN(150), 0.5+1.5*random.Float64(), 64+random.IntN(192))
	}
}

// sustained returns a way for measuring a rate. Its templates exist before the clock starts, and the clock runs
// until there are as many warm containers as before, so that the agent makes one container for each task.
func (c *cluster) sustained(ctx context.Context, name string, calls *caller) way {
	warm := 0
	return way{name: name, do: calls.one, batches: fasterBy,
		ready: func(ctx context.Context) (err error) {
			calls.close() // the control nodes close connections that were idle while other ways ran
			if _, err = together(ctx, way{do: calls.one}, directLevels[0], 2*directLevels[0]); err == nil {
				warm, err = c.tidy(ctx, 0)
			}
			return err
		},
		wait: func() { c.removed(ctx, warm)() },
	}
}

// rateRatio is a rate for which there is a target.
type rateRatio struct {
	name, to     string
	ratio, least float64
}

// rateRatiosOf compares each variant with the raw engine, and the mix with the variant without network.
func rateRatiosOf(rates []throughput) (all []rateRatio) {
	rate := func(name string) float64 {
		return rates[slices.IndexFunc(rates, func(t throughput) bool { return t.Name == name && t.InFlight == directLevels[0] })].PerSec
	}
	for _, v := range variants {
		all = append(all, rateRatio{v.name, v.raw(), rate(v.name) / rate(v.raw()), v.leastRate})
	}
	return append(all, rateRatio{mixName, variants[0].name, rate(mixName) / rate(variants[0].name), leastMixRate})
}

func printRates(w *strings.Builder, rates []throughput) {
	printThroughput(w, rates)
	t := newTable(w, fmt.Sprintf("%d in flight", directLevels[0]), "relative to", "ratio", "at least")
	for _, r := range rateRatiosOf(rates) {
		t.row("%s\t%s\t%.2f\t%g", r.name, r.to, r.ratio, r.least)
	}
	t.end()
}
