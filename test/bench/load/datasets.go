package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/docker/docker/client"

	"ecs/ops/devcluster"
	"ecs/ops/package/shipped"
	"ecs/proto/api"
	"ecs/test/images"
)

// datasetResults has what a data set costs.
type datasetResults struct {
	Read      datasetRatio `json:"read"` // Its time without the data set is that on the host.
	WarmStart datasetRatio `json:"warm_start"`
	ColdStart datasetRatio `json:"cold_start"`
}

// datasetRatio has the medians of the rounds.
type datasetRatio struct {
	Without float64 `json:"without_ms"`
	With    float64 `json:"with_ms"`
	Ratio   float64 `json:"ratio"`
	Rounds  int     `json:"rounds"`
	// Steps has the median of each step of a start in milliseconds, without and with the data set.
	Steps [2]map[string]float64 `json:"steps_ms,omitzero"`
}

const (
	datasetBytes = 1e9
	datasetMount = "ref:/ref"
	// readScript reads the file in its first argument.
	readScript = `dd if="$0" of=/dev/null bs=1M 2>/dev/null && echo hi`
)

// timed does something once, and returns how many milliseconds that took.
type timed func(context.Context) (float64, error)

func measureDatasets(ctx context.Context, o options, engine *client.Client) (_ *datasetResults, err error) {
	dir, err := os.MkdirTemp("", "ecs-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	file := filepath.Join(dir, "ref", "data")
	if err := writeDataset(file); err != nil {
		return nil, err
	}
	var r datasetResults
	with := func(warm int, measure func(*cluster) error) error {
		settings := o.withAgents(1, shipped.Runtime, warm)
		offer := "ref=" + filepath.Dir(file) + ":*"
		settings.Settings = []devcluster.Setting{{Target: "agent", Name: "datasets", Value: offer}}
		c, err := up(ctx, filepath.Join(dir, fmt.Sprint(warm)), engine, settings)
		if err != nil {
			return err
		}
		defer c.down(ctx)
		return measure(c)
	}
	err = with(0, func(c *cluster) (err error) {
		if r.ColdStart, err = c.compareStarts(ctx, o, false); err == nil {
			r.Read, err = c.compareReads(ctx, o, file)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return &r, with(shipped.WarmCount, func(c *cluster) (err error) {
		r.WarmStart, err = c.compareStarts(ctx, o, true)
		return err
	})
}

// writeDataset leaves the file in the page cache, where a slow disk cannot hide the cost of the mount.
func writeDataset(file string) error {
	if err := os.Mkdir(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	_, err = io.CopyN(f, rand.Reader, datasetBytes)
	return errors.Join(err, f.Sync(), f.Close())
}

// callerOf returns a caller whose tasks run a command in the busybox image.
func (c *cluster) callerOf(datasets []string, command ...string) *caller {
	body, _ := json.Marshal(api.TaskRequest{Image: images.Busybox, Command: command, Datasets: datasets}) // It is valid.
	return newCaller(c.Status, c.leader.endpoints, string(body))
}

// compareStarts times whole tasks that end at once, as their caller sees them.
func (c *cluster) compareStarts(ctx context.Context, o options, warm bool) (datasetRatio, error) {
	var ways [2]timed
	var answers [2][]answer
	for i, datasets := range [][]string{nil, {datasetMount}} {
		calls := c.callerOf(datasets, "echo", "hi")
		defer calls.close()
		w := calls.way("", nil)
		ways[i] = func(ctx context.Context) (float64, error) {
			// The agent prepares warm containers only for tasks that it has seen, so the first ones miss.
			for range 20 {
				if ms, err := w.once(ctx); err != nil || (w.told().Warm == "hit") == warm {
					answers[i] = append(answers[i], w.told())
					return ms, err
				}
			}
			return 0, fmt.Errorf("tasks with the data sets %v get no warm containers", datasets)
		}
	}
	found, err := inTurns(ctx, o, ways)
	if err != nil {
		return found, err
	}
	for i := range answers {
		var steps row
		steps.hear(answers[i][o.warmups:])
		found.Steps[i] = steps.Timings
	}
	return found, nil
}

// compareReads times the program alone, without the start of its container. The image is made of the host's busybox.
func (c *cluster) compareReads(ctx context.Context, o options, file string) (datasetRatio, error) {
	calls := c.callerOf([]string{datasetMount}, "sh", "-c", readScript, "/ref/"+filepath.Base(file))
	defer calls.close()
	inTask := calls.way("", nil)
	onHost := way{do: func(ctx context.Context) error {
		return exec.CommandContext(ctx, "busybox", "sh", "-c", "busybox "+readScript, file).Run()
	}}
	return inTurns(ctx, o, [2]timed{onHost.once, func(ctx context.Context) (float64, error) {
		_, err := inTask.once(ctx)
		return inTask.told().Times["run_ms"], err
	}})
}

// inTurns changes the order in each round, because the machine's speed drifts.
func inTurns(ctx context.Context, o options, ways [2]timed) (datasetRatio, error) {
	var without, with, ratios []float64
	for round := range o.warmups + o.rounds {
		var ms [2]float64
		for _, i := range []int{round % 2, 1 - round%2} {
			var err error
			if ms[i], err = ways[i](ctx); err != nil {
				return datasetRatio{}, err
			}
		}
		if round >= o.warmups {
			without, with, ratios = append(without, ms[0]), append(with, ms[1]), append(ratios, ms[1]/ms[0])
		}
	}
	median := func(all []float64) float64 { return at(slices.Sorted(slices.Values(all)), 0.5) }
	return datasetRatio{Without: median(without), With: median(with), Ratio: median(ratios), Rounds: o.rounds}, nil
}

func (r *datasetResults) print(w io.Writer) {
	line := func(format string, d datasetRatio) {
		fmt.Fprintf(w, format+" The ratio is %.2f in %d rounds.\n", d.With, d.Without, d.Ratio, d.Rounds)
		if d.Steps[1] != nil {
			fmt.Fprintf(w, "  steps with:    %v\n  steps without: %v\n", d.Steps[1], d.Steps[0])
		}
	}
	line("\nReading 1 GB takes %.0f ms through a data set, and %.0f ms on the host.", r.Read)
	line("A warm start takes %.1f ms with a data set, and %.1f ms without.", r.WarmStart)
	line("A cold start takes %.1f ms with a data set, and %.1f ms without.", r.ColdStart)
}
