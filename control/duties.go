package control

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/armon/go-metrics"

	"ecs/internal/wait"
)

// longestDutyPause limits the pause before a duty that keeps failing starts again.
const longestDutyPause = 5 * time.Second

// duties runs the loops of the leader during one term. One that fails starts again by itself, and the others do not notice.
type duties struct {
	log     *slog.Logger
	metrics *metrics.Metrics
	running sync.WaitGroup
}

// start runs a duty in the background until it returns nil or ctx ends.
func (d *duties) start(ctx context.Context, name string, run func(context.Context) error) {
	d.running.Go(func() {
		pauses := wait.Backoff{First: restartPause, Longest: longestDutyPause}
		for {
			began := time.Now()
			err := run(ctx)
			if time.Since(began) > longestDutyPause {
				pauses.Reset()
			}
			// The pause comes first, because a duty often notices the end of the term before ctx does.
			if err == nil || pauses.Wait(ctx) != nil {
				return
			}
			d.log.Warn("a duty of the leader has failed, and starts again", "duty", name, "err", err)
			d.metrics.IncrCounterWithLabels([]string{"leader", "duty_failures"}, 1, []metrics.Label{{Name: "duty", Value: name}})
		}
	})
}
