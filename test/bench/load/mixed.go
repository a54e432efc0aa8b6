package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/docker/docker/client"

	"ecs/ops/package/shipped"
	"ecs/test/images"
)

// otherBatch is how many tasks of another kind run before each task that is measured after a batch.
var otherBatch = 3 * shipped.WarmCount

// mixedCases are the rows of the part mixed, each with the most time that it is meant to take, relative to bubblewrap.
var mixedCases = []struct {
	name string
	most float64
}{
	{"the same task again", 1},
	{"the same task after a batch of another kind", 2},
	{"another memory limit each time", 5},
	{"the same task through ecsctl run", 4},
}

// measureMixed measures one task at a time, between tasks of other kinds. The other kinds run on a second
// cluster, so that they do not change the rows for an undisturbed agent.
func measureMixed(ctx context.Context, o options, engine *client.Client) (rows []row, err error) {
	err = withCluster(ctx, engine, o.installation(), func(calm *cluster) error {
		o.port += len(calm.Endpoints)
		return withCluster(ctx, engine, o.installation(), func(busy *cluster) (err error) {
			rows, err = mixedTimes(ctx, o, calm, busy)
			return err
		})
	})
	return rows, err
}

func mixedTimes(ctx context.Context, o options, calm, busy *cluster) ([]row, error) {
	withMemory := func(miB int) string {
		return fmt.Sprintf(`{"image":%q,"command":["echo","hi"],"resources":{"memory":"%dMiB"}}`, images.Busybox, miB)
	}
	miB := 64
	batch := newCaller(busy.Status, busy.Endpoints, withMemory(miB))
	defer batch.close()
	oneOff := newVaryingCaller(busy.Status, busy.leader.endpoints, func() string {
		miB += 5 // this misses the default, which is the limit of the task that repeats
		return withMemory(miB)
	})
	defer oneOff.close()
	afterBatch := busy.leader.way(mixedCases[1].name, nil)
	afterBatch.ready = func(ctx context.Context) error {
		if _, err := together(ctx, way{do: batch.one}, directLevels[0], otherBatch); err != nil {
			return err
		}
		_, err := busy.tidy(ctx, 0)
		return err
	}
	return oneAtATime(ctx, []way{
		{name: bubblewrapName, do: bubblewrap},
		calm.leader.way(mixedCases[0].name, nil),
		afterBatch,
		oneOff.way(mixedCases[2].name, nil),
		{name: mixedCases[3].name, do: func(ctx context.Context) error {
			run := exec.CommandContext(ctx, filepath.Join(o.bin, "ecsctl"), "run", images.Busybox, "echo", "hi")
			run.Env = calm.callerEnv(calm.Dir)
			return saysHi(run)
		}},
	}, o.warmups, o.rounds)
}

// printMixed prints the rows of mixedTimes, of which bubblewrap's is the first.
func printMixed(w *strings.Builder, rows []row) {
	fmt.Fprintf(w, "busybox `echo hi` between tasks of other kinds, one at a time after a rest of %s, milliseconds\n\n", restBefore)
	t := newTable(w, "", "p50", "p90", "p50 to bubblewrap", "at most", "hits")
	t.row("%s\t%.1f\t%.1f\t\t\t", rows[0].Name, rows[0].P50, rows[0].P90)
	for i, r := range rows[1:] {
		hits := ""
		if r.Hits != nil {
			hits = fmt.Sprintf("%.0f %%", 100**r.Hits)
		}
		t.row("%s\t%.1f\t%.1f\t%.2f\t%g\t%s", r.Name, r.P50, r.P90, r.P50/rows[0].P50, mixedCases[i].most, hits)
	}
	t.end()
	printTimingss(w, rows)
}
