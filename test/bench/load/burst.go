package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/client"

	"ecs/agent/runtime/direct"
)

// burstSize is the number of tasks that arrive at the same moment.
const burstSize = 100

// burst is how long they took on one agent.
type burst struct {
	Runtime direct.Mode `json:"runtime"`
	Warm    int         `json:"warm_containers"`
	Took    spread      `json:"took"`
}

func measureBursts(ctx context.Context, o options, engine *client.Client) ([]burst, error) {
	var all []burst
	for _, mode := range []direct.Mode{direct.ModeDocker, direct.ModeDirect} {
		for _, warm := range []int{0, 24, burstSize} {
			err := withCluster(ctx, engine, o.withAgents(1, string(mode), warm), func(c *cluster) error {
				took, err := c.burst(ctx, o, warm)
				all = append(all, burst{mode, warm, spreadOf(took)})
				return err
			})
			if err != nil {
				return nil, fmt.Errorf("%s with %d warm containers: %w", mode, warm, err)
			}
		}
	}
	return all, nil
}

// burst returns the sorted times of the tasks in milliseconds.
func (c *cluster) burst(ctx context.Context, o options, warm int) ([]float64, error) {
	calls := newCaller(c.Status, c.Endpoints, fmt.Sprintf(`{"image":%q,"command":["sh","-c",%q]}`, o.burstImage, o.burstCommand+" >&2 && echo hi"))
	defer calls.close()
	err := calls.one(ctx) // the image's files are in memory afterwards
	if err == nil && warm > 0 {
		err = c.primeWith(ctx, o.burstImage, warm)
	}
	if err = errors.Join(err, pause(ctx, 4*restBefore)); err != nil {
		return nil, err
	}
	took, failed, began := make([]float64, burstSize), make([]error, burstSize), time.Now()
	var all sync.WaitGroup
	for i := range took {
		all.Go(func() {
			failed[i] = calls.one(ctx)
			took[i] = millis(began)
		})
	}
	all.Wait()
	slices.Sort(took)
	return took, errors.Join(failed...)
}

func printBursts(w *strings.Builder, all []burst) {
	fmt.Fprintf(w, "%d tasks at the same moment on one agent, milliseconds\n\n", burstSize)
	t := newTable(w, "runtime", "warm containers", "p50", "p99")
	for _, b := range all {
		t.row("%s\t%d\t%.0f\t%.0f", b.Runtime, b.Warm, b.Took.P50, b.Took.P99)
	}
	t.end()
}
