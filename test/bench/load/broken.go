package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"time"

	"github.com/docker/docker/client"

	"ecs/ops/devcluster"
	"ecs/ops/package/shipped"
	"ecs/proto/api"
	"ecs/test/images"
)

// mostBrokenTime is the target for brokenRun.Ratio.
const mostBrokenTime = 1.2

// brokenRun is one batch on three agents, of which the first is drained or broken.
type brokenRun struct {
	Third   string  `json:"third_agent"`
	Seconds float64 `json:"seconds"`
	Ratio   float64 `json:"ratio"` // to the run in which it is drained
}

// brokenItems items of one second keep two agents busy for longer than a registry may hang.
const brokenItems = 480

// measureBroken runs the same batch beside each kind of third agent. Only that one has to ask a registry for the image.
func measureBroken(ctx context.Context, o options, engine *client.Client) (runs []brokenRun, err error) {
	for _, kind := range []struct {
		name     string
		registry http.HandlerFunc
	}{
		{"is drained", nil},
		{"cannot reach the registry", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }},
		{"gets no answer from the registry", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }},
		{"lacks the image", func(w http.ResponseWriter, r *http.Request) {
			if w.Header().Set("Docker-Distribution-API-Version", "registry/2.0"); r.URL.Path != "/v2/" {
				http.Error(w, `{"errors": [{"code": "MANIFEST_UNKNOWN"}]}`, http.StatusNotFound)
			}
		}},
	} {
		took, err := batchBeside(ctx, o, engine, kind.registry)
		if err != nil {
			return nil, fmt.Errorf("the third agent %s: %w", kind.name, err)
		}
		runs = append(runs, brokenRun{Third: kind.name, Seconds: took.Seconds()})
		runs[len(runs)-1].Ratio = took.Seconds() / runs[0].Seconds
	}
	return runs, nil
}

// batchBeside times the batch on a new cluster whose first agent has that registry, or is drained if it is nil.
func batchBeside(ctx context.Context, o options, engine *client.Client, registry http.HandlerFunc) (time.Duration, error) {
	server := httptest.NewServer(registry)
	defer server.Close()
	settings := o.withAgents(3, shipped.Runtime, shipped.WarmCount)
	for _, text := range []string{"agent.cpus=2", "a1.local_images=deny", "a1.default_registry=" + server.Listener.Addr().String()} {
		setting, err := devcluster.ParseSetting(text)
		if err != nil {
			return 0, err
		}
		settings.Settings = append(settings.Settings, setting)
	}
	dir, err := os.MkdirTemp("", "ecs-bench-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	c, err := up(ctx, dir, engine, settings)
	if err != nil {
		return 0, err
	}
	defer c.down(ctx)
	if registry == nil {
		if _, err := c.api.Drain(ctx, "a1", true); err != nil {
			return 0, err
		}
	}
	began := time.Now()
	b, err := c.api.SubmitBatch(ctx, api.BatchRequest{Task: api.TaskRequest{Image: images.Busybox, Command: []string{"sleep", "1"}}}, make([]api.BatchItem, brokenItems), "")
	if err != nil {
		return 0, err
	}
	for r, err := range c.api.FollowBatch(ctx, b.ID, api.ResultOptions{Unsuccessful: true}) {
		if err == nil {
			err = fmt.Errorf("item %d has ended as %s: %s", r.Index, r.Outcome, r.Reason)
		}
		return 0, err
	}
	return time.Since(began), nil
}

func printBroken(w *strings.Builder, runs []brokenRun) {
	fmt.Fprintf(w, "%d items of `sleep 1` on two healthy agents and a third one; the target is a ratio of at most %g\n\n", brokenItems, mostBrokenTime)
	t := newTable(w, "the third agent", "seconds", "ratio")
	for _, r := range runs {
		t.row("%s\t%.1f\t%.2f", r.Third, r.Seconds, r.Ratio)
	}
	t.end()
}
