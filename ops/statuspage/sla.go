package statuspage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"ecs/ops/statuspage/pingdom"
)

// Availability says how much of a period the cluster was available. It was available when
// a test task was answered with 201, a request that does nothing with 200, and the task took
// less than the threshold longer than that request.
type Availability struct {
	From, To  time.Time
	Threshold time.Duration
	Available time.Duration
	Measured  time.Duration // the rest of the period has no results
	Outages   []Outage
}

// MarshalJSON implements json.Marshaler. Durations are numbers of seconds, and percent is
// null if nothing was measured.
func (a *Availability) MarshalJSON() ([]byte, error) {
	var percent *float64
	if p, measured := a.Percent(); measured {
		percent = &p
	}
	return json.Marshal(struct {
		From      time.Time `json:"from"`
		To        time.Time `json:"to"`
		Percent   *float64  `json:"percent"`
		Available float64   `json:"available_s"`
		Measured  float64   `json:"measured_s"`
		Threshold float64   `json:"threshold_s"`
		Outages   []Outage  `json:"outages"`
	}{a.From, a.To, percent, a.Available.Seconds(), a.Measured.Seconds(), a.Threshold.Seconds(), a.Outages})
}

// Outage is a period in which the cluster was not available.
type Outage struct {
	From   time.Time `json:"from"`
	To     time.Time `json:"to"`
	Reason string    `json:"reason"` // at its beginning, for people
}

// Percent returns the available part of the measured time, and false if nothing was
// measured.
func (a *Availability) Percent() (float64, bool) {
	if a.Measured == 0 {
		return 0, false
	}
	return 100 * float64(a.Available) / float64(a.Measured), true
}

// Measure computes the availability between two times from Pingdom's results.
func Measure(ctx context.Context, s *Settings, transport http.RoundTripper, from, to time.Time) (*Availability, error) {
	client, err := s.pingdom(timeout, transport)
	if err != nil {
		return nil, err
	}
	if !from.Before(to) {
		return nil, fmt.Errorf("the period from %s to %s is empty", from.Format(time.RFC3339), to.Format(time.RFC3339))
	}
	checks, err := client.Checks(ctx)
	if err != nil {
		return nil, err
	}
	tasks, noops := named(checks, s.taskCheck()), named(checks, s.noopCheck())
	if tasks == nil || noops == nil {
		return nil, fmt.Errorf("there is no check %q or no check %q at Pingdom: run `ecsctl statuspage setup`", s.taskCheck(), s.noopCheck())
	}
	interval := max(tasks.Resolution, noops.Resolution, time.Minute)
	// The last result before the period says how it began.
	early, late := from.Add(-2*interval), to.Add(interval)
	t, err := client.Results(ctx, tasks.ID, early, to)
	n, err2 := client.Results(ctx, noops.ID, early, late)
	if err := errors.Join(err, err2); err != nil {
		return nil, err
	}
	return available(t, n, from, to, interval, time.Duration(s.Service.Threshold)), nil
}

// available computes the availability. Each result of a task counts until the next one, but
// at most for two intervals. The results must be sorted by time.
func available(tasks, noops []pingdom.Result, from, to time.Time, interval, threshold time.Duration) *Availability {
	a := &Availability{From: from, To: to, Threshold: threshold, Outages: []Outage{}}
	for i, t := range tasks {
		begin, end := t.Time, t.Time.Add(2*interval)
		if i+1 < len(tasks) && tasks[i+1].Time.Before(end) {
			end = tasks[i+1].Time
		}
		if begin.Before(from) {
			begin = from
		}
		if to.Before(end) {
			end = to
		}
		noop, found := nearest(noops, t.Time, interval)
		if !begin.Before(end) || !found || !known(t) || !known(noop) {
			continue
		}
		a.Measured += end.Sub(begin)
		reason := why(t, noop, threshold)
		if reason == "" {
			a.Available += end.Sub(begin)
			continue
		}
		if last := len(a.Outages) - 1; last >= 0 && a.Outages[last].To.Equal(begin) {
			a.Outages[last].To = end
			continue
		}
		a.Outages = append(a.Outages, Outage{begin.In(from.Location()), end.In(from.Location()), reason})
	}
	for i := range a.Outages {
		a.Outages[i].To = a.Outages[i].To.In(from.Location())
	}
	return a
}

// known reports whether a result says anything about the service.
func known(r pingdom.Result) bool {
	return r.Status == pingdom.Up || r.Status == pingdom.Down
}

// why returns why the service was not available, or "".
func why(task, noop pingdom.Result, threshold time.Duration) string {
	switch added := task.Took - noop.Took; {
	case noop.Status != pingdom.Up:
		return "a request that does nothing failed: " + noop.Reason
	case task.Status != pingdom.Up:
		return "a task failed: " + task.Reason
	case added >= threshold:
		return fmt.Sprintf("a task took %s longer than a request that does nothing", added)
	}
	return ""
}

// nearest returns the result that is nearest to a time, and false if it is farther away than
// most. The results must be sorted by time.
func nearest(results []pingdom.Result, at time.Time, most time.Duration) (pingdom.Result, bool) {
	next, _ := slices.BinarySearchFunc(results, at, func(r pingdom.Result, at time.Time) int { return r.Time.Compare(at) })
	best, distance := pingdom.Result{}, most+1
	for _, r := range results[max(0, next-1):min(len(results), next+1)] {
		if d := r.Time.Sub(at).Abs(); d < distance {
			best, distance = r, d
		}
	}
	return best, distance <= most
}

// ParseTime reads a time with its zone, such as 2026-04-30T09:00:00-05:00, or without: then
// it is one of the given zone, and the time of day may be absent.
func ParseTime(text string, zone *time.Location) (time.Time, error) {
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return at, nil
	}
	for _, layout := range []string{"2006-01-02T15:04:05", "2006-01-02T15:04", time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if at, err := time.ParseInLocation(layout, text, zone); err == nil {
			return at, nil
		}
	}
	return time.Time{}, fmt.Errorf("%q is not a time: write it like 2026-04-30, 2026-04-30T09:00 or 2026-04-30T09:00:00-05:00", text)
}
