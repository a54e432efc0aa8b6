package statuspage

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ecs/ops/statuspage/cachet"
	"ecs/ops/statuspage/pingdom"
	"ecs/ops/statuspage/rest"
)

// showStatus changes a component when the status of its check has changed. In between,
// operators may change it.
func (r *Runner) showStatus(ctx context.Context, checks []pingdom.Check) error {
	changed := make(map[string]string)
	for _, w := range r.settings.watches() {
		c := named(checks, w.check)
		// The other states say nothing about the service: not confirmed, paused, not yet known.
		if w.component == "" || c == nil || c.Status != pingdom.Up && c.Status != pingdom.Down || c.Status == r.shown[w.component] {
			continue
		}
		changed[w.component] = c.Status
	}
	if len(changed) == 0 {
		return nil
	}
	components, err := r.page.Components(ctx)
	if err != nil {
		return err
	}
	if r.shown == nil {
		r.shown = make(map[string]string)
	}
	for _, c := range components {
		status, is := changed[c.Name]
		if !is {
			continue
		}
		delete(changed, c.Name)
		if next := statusAfter(c.Status, status); next != c.Status {
			if err := r.page.SetStatus(ctx, c, next); err != nil {
				return err
			}
		}
		r.shown[c.Name] = status
	}
	for name := range changed {
		return fmt.Errorf("the status page has no component %q: run `ecsctl statuspage setup`", name)
	}
	return nil
}

// statusAfter returns the status of a component after its check went up or down. What an
// operator has set stays: a planned maintenance, and a remaining fault when the check is up
// again.
func statusAfter(now cachet.Status, check string) cachet.Status {
	switch {
	case check == pingdom.Down && now <= cachet.Major:
		return cachet.Major
	case check == pingdom.Up && (now == cachet.Major || now == cachet.Unknown):
		return cachet.Operational
	}
	return now
}

// point is a value of a metric for one minute. Cachet keeps one point in a minute.
type point struct {
	minute time.Time
	value  time.Duration
}

const (
	// settled is how old results must be: Pingdom shows them with a delay.
	settled = 3 * time.Minute
	// firstHour is how much an empty metric gets at first.
	firstHour = time.Hour
)

// feed is where the points of a metric come from.
type feed struct {
	metric string
	since  func(context.Context, time.Time) ([]point, error)
}

func (r *Runner) insideFeed() feed {
	return feed{r.settings.insideMetric(), func(_ context.Context, from time.Time) ([]point, error) { return r.inside.since(from), nil }}
}

// checkFeeds returns the response times of the checks.
func (r *Runner) checkFeeds(checks []pingdom.Check, now time.Time) []feed {
	var feeds []feed
	for _, w := range r.settings.watches() {
		if w.metric == "" {
			continue
		}
		feeds = append(feeds, feed{w.metric, func(ctx context.Context, from time.Time) ([]point, error) {
			c := named(checks, w.check)
			if c == nil {
				return nil, fmt.Errorf("the check %q is missing at Pingdom: run `ecsctl statuspage setup`", w.check)
			}
			results, err := r.checks.Results(ctx, c.ID, from, now.Add(-settled).Truncate(time.Minute))
			return perMinute(results), err
		}})
	}
	return feeds
}

// copyPoints adds to each metric the points after its newest one. So a point is added once,
// whoever has added the earlier ones, also if the answer to a request was lost.
func (r *Runner) copyPoints(ctx context.Context, feeds []feed, now time.Time) error {
	metrics, err := r.page.Metrics(ctx)
	if err != nil {
		return err
	}
	ids := make(map[string]int)
	for _, m := range metrics {
		ids[m.Name] = m.ID
	}
	var failed []error
	for _, f := range feeds {
		id, exists := ids[f.metric]
		if !exists {
			failed = append(failed, fmt.Errorf("the status page has no metric %q: run `ecsctl statuspage setup`", f.metric))
			continue
		}
		err := r.copyMetric(ctx, id, f, now)
		failed = append(failed, err)
		if e, ok := errors.AsType[*rest.Error](err); ok && e.After > 0 {
			break // it wants no more requests now
		}
	}
	return errors.Join(failed...)
}

func (r *Runner) copyMetric(ctx context.Context, id int, f feed, now time.Time) error {
	newest, err := r.page.Latest(ctx, id)
	if err != nil {
		return err
	}
	from := newest.Add(time.Minute)
	if newest.IsZero() {
		from = now.Add(-firstHour)
	}
	if oldest := now.Add(-KeptFor); from.Before(oldest) {
		from = oldest
	}
	points, err := f.since(ctx, from.Truncate(time.Minute))
	if err != nil {
		return err
	}
	var zone *cachet.ZoneError
	for _, p := range points {
		if err := r.page.Add(ctx, id, p.minute, float64(p.value.Milliseconds())); err != nil && !errors.As(err, &zone) {
			return err
		}
	}
	if zone != nil {
		return zone
	}
	return nil
}

// perMinute returns the average response time of each minute that has one. The results must
// be sorted by time.
func perMinute(results []pingdom.Result) []point {
	var points []point
	count := time.Duration(0)
	for _, r := range results {
		if r.Status != pingdom.Up {
			continue // it has no response time
		}
		minute := r.Time.Truncate(time.Minute)
		if last := len(points) - 1; last >= 0 && points[last].minute.Equal(minute) {
			count++
			points[last].value += (r.Took - points[last].value) / count
			continue
		}
		points, count = append(points, point{minute, r.Took}), 1
	}
	return points
}

// insideTimes keeps the points of the last KeptFor that this node has measured.
type insideTimes struct {
	mu     sync.Mutex
	points []point // one for each minute, the oldest first
}

func (t *insideTimes) add(p point) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last := len(t.points) - 1; last >= 0 && t.points[last].minute.Equal(p.minute) {
		return
	}
	t.points = append(t.points, p)
	if extra := len(t.points) - int(KeptFor/time.Minute); extra > 0 {
		t.points = append([]point(nil), t.points[extra:]...)
	}
}

// since returns the points from a time on, and forgets those before.
func (t *insideTimes) since(from time.Time) []point {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.points) > 0 && t.points[0].minute.Before(from) {
		t.points = t.points[1:]
	}
	return append([]point(nil), t.points...)
}
