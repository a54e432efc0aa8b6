package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// way is one way to run the command busybox `echo hi` and get its exit code and output.
// Every way removes the container after the answer.
type way struct {
	name string
	do   func(context.Context) error
	// wait returns once everything that do created is removed; nil: there is nothing to
	// remove.
	wait func()
	// ready returns once the next do can start; nil: at once.
	ready func(context.Context) error
	// after removes what one successful do has created, outside the measured time; nil: nothing.
	after func(context.Context) error
	// told returns the last answer with its durations; nil: there is none.
	told func() answer
	// raw names the way with which this one is compared; empty: rawName.
	raw string
	// batches is how many batches of tasks are needed for a stable rate; 0: one.
	batches int
}

// row is the result of one way, in milliseconds.
type row struct {
	Name     string  `json:"name"`
	Raw      string  `json:"raw,omitempty"` // as in way
	P50      float64 `json:"p50_ms"`
	P90      float64 `json:"p90_ms"`
	P99      float64 `json:"p99_ms"`
	P50ToRaw float64 `json:"p50_to_raw,omitempty"`
	P99ToRaw float64 `json:"p99_to_raw,omitempty"`
	Rounds   int     `json:"rounds"`
	// Values from the answers, if there are any: the median of overhead_ms and of each
	// step, and the share of tasks that used a warm container.
	OverheadP50 *float64           `json:"overhead_p50_ms,omitempty"`
	Hits        *float64           `json:"hits,omitempty"`
	Timings     map[string]float64 `json:"bill_p50_ms,omitempty"`
}

// These are the rows with which the others are compared.
const (
	rawName        = "raw Engine sequence"
	bridgedName    = rawName + ", bridge"
	bubblewrapName = "bubblewrap"
)

// restBefore is a pause before each measured do. After their answer, engine and kernel
// are still busy with removing the last container or starting a warm one.
const restBefore = 500 * time.Millisecond

// oneAtATime runs every way once per round, each after a pause, so that all have the same
// conditions. The first rounds are for warming up and are not included.
func oneAtATime(ctx context.Context, ways []way, warmups, rounds int) ([]row, error) {
	took := make([][]float64, len(ways))
	answers := make([][]answer, len(ways))
	for round := range warmups + rounds {
		for i, w := range ways {
			ms, err := w.once(ctx)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", w.name, err)
			}
			if round < warmups {
				continue
			}
			took[i] = append(took[i], ms)
			if w.told != nil {
				answers[i] = append(answers[i], w.told())
			}
		}
	}
	rows := make([]row, len(ways))
	for i, w := range ways {
		if w.wait != nil {
			w.wait()
		}
		slices.Sort(took[i])
		rows[i] = row{Name: w.name, Raw: w.raw, P50: at(took[i], 0.5), P90: at(took[i], 0.9), P99: at(took[i], 0.99), Rounds: rounds}
		rows[i].hear(answers[i])
	}
	return rows, nil
}

// rest returns once the way is ready and the machine is idle.
func (w way) rest(ctx context.Context) error {
	if w.ready != nil {
		if err := w.ready(ctx); err != nil {
			return err
		}
	}
	return pause(ctx, restBefore)
}

// once returns the duration of one do in milliseconds.
func (w way) once(ctx context.Context) (float64, error) {
	if err := w.rest(ctx); err != nil {
		return 0, err
	}
	start := time.Now()
	err := w.do(ctx)
	took := millis(start)
	if err == nil && w.after != nil {
		err = w.after(ctx)
	}
	return took, err
}

// hear adds the values from the answers.
func (r *row) hear(answers []answer) {
	if len(answers) == 0 {
		return
	}
	var overhead []float64
	parts := map[string][]float64{}
	hits := 0.0
	for _, a := range answers {
		overhead = append(overhead, a.OverheadMS)
		for part, ms := range a.Times {
			parts[part] = append(parts[part], ms)
		}
		if a.Warm == "hit" {
			hits++
		}
	}
	slices.Sort(overhead)
	median := at(overhead, 0.5)
	hits /= float64(len(answers))
	r.OverheadP50, r.Hits, r.Timings = &median, &hits, map[string]float64{}
	for part, ms := range parts {
		slices.Sort(ms)
		r.Timings[part] = at(ms, 0.5)
	}
}

// setAgainstRaw computes the ratios.
func setAgainstRaw(rows []row) {
	for i := range rows {
		raw := slices.IndexFunc(rows, func(r row) bool { return r.Name == cmp.Or(rows[i].Raw, rawName) })
		if raw >= 0 {
			rows[i].P50ToRaw = rows[i].P50 / rows[raw].P50
			rows[i].P99ToRaw = rows[i].P99 / rows[raw].P99
		}
	}
}

func printRows(w *strings.Builder, rows []row) {
	fmt.Fprintf(w, "busybox `echo hi`, one at a time after a rest of %s, milliseconds\n\n", restBefore)
	t := newTable(w, "", "p50", "p90", "p99", "p50 to raw", "p99 to raw", "overhead p50", "hits", "rounds")
	for _, r := range rows {
		overhead, hits := "", ""
		if r.OverheadP50 != nil {
			overhead, hits = fmt.Sprintf("%.1f", *r.OverheadP50), fmt.Sprintf("%.0f %%", 100**r.Hits)
		}
		t.row("%s\t%.1f\t%.1f\t%.1f\t%.3f\t%.3f\t%s\t%s\t%d", r.Name, r.P50, r.P90, r.P99, r.P50ToRaw, r.P99ToRaw, overhead, hits, r.Rounds)
	}
	t.end()
	printTimingss(w, rows)
}

// timingsParts are the steps in chronological order.
var timingsParts = []string{"accepted", "committed", "queued", "placed", "assigned", "image", "create", "start", "run", "output", "reported", "transfer", "answered"}

func printTimingss(w *strings.Builder, rows []row) {
	if !slices.ContainsFunc(rows, func(r row) bool { return r.Timings != nil }) {
		return
	}
	fmt.Fprintf(w, "durations of the steps according to the answers, p50, milliseconds\n\n")
	t := newTable(w, append([]string{""}, timingsParts...)...)
	for _, r := range rows {
		if r.Timings == nil {
			continue
		}
		columns := []string{r.Name}
		for _, part := range timingsParts {
			columns = append(columns, fmt.Sprintf("%.2f", r.Timings[part+"_ms"]))
		}
		t.row("%s", strings.Join(columns, "\t"))
	}
	t.end()
}
