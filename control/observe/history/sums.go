package history

import (
	"cmp"
	"math"
	"slices"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

// sums are the totals of a period.
type sums struct {
	succeeded, failed, cancelled int
	waited, ran                  histogram
	reserved, used               load
}

// load is an amount of resources, multiplied by the seconds for which it was held.
type load struct{ milliCPU, memory float64 }

func (l *load) add(o load, factor float64) {
	l.milliCPU += o.milliCPU * factor
	l.memory += o.memory * factor
}

func (l load) average(over time.Duration) api.Capacity {
	if over <= 0 {
		return api.Capacity{}
	}
	const most = 1 << 60 // an agent may report any usage
	mean := func(sum float64) int64 { return int64(min(most, max(0, math.Round(sum/over.Seconds())))) }
	return api.Capacity{CPU: api.CPU(mean(l.milliCPU)), Memory: api.Size(mean(l.memory))}
}

// countEnd counts a task that has finished in this period.
func (s *sums) countEnd(t *task.Task) {
	switch {
	case t.Failed():
		s.failed++
	case t.Result.Outcome == task.Cancelled:
		s.cancelled++
	default:
		s.succeeded++
	}
	placed := t.FinishedAt
	if len(t.Attempts) > 0 {
		placed = t.Attempts[0].PlacedAt
	}
	if t.LastAttempt() <= len(t.Attempts) { // otherwise its first attempt is no longer listed
		s.waited.count(placed.Sub(t.SubmittedAt))
	}
	if t.Timings.Run > 0 {
		s.ran.count(t.Timings.Run)
	}
}

// spread adds the resources of a task's attempts to the periods in which they were on nodes, within the scale that ends
// at the given time. Usage is only measured for a whole attempt, so it is spread evenly.
func (s scale) spread(t *task.Task, until time.Time, at func(period) *sums) {
	reserved := load{float64(t.Spec.Resources.MilliCPU), float64(t.Spec.Resources.Reserved().Memory)}
	oldest := s.start(until).UnixNano()
	for i := range t.Attempts {
		a := &t.Attempts[i]
		from, to := a.PlacedAt.UnixNano(), until.UnixNano()
		if !a.EndedAt.IsZero() {
			to = min(to, a.EndedAt.UnixNano())
		}
		var used load
		if r := t.Result; r != nil && r.Attempt == a.Number && to > from {
			used = load{1000 * float64(r.Usage.CPU) / float64(to-from), float64(r.Usage.MemoryPeak)}
		}
		for from = max(from, oldest); from < to; {
			p := s.at(time.Unix(0, from))
			end := min(to, (p.start+p.length)*int64(time.Second))
			sum, seconds := at(p), float64(end-from)/float64(time.Second)
			sum.reserved.add(reserved, seconds)
			sum.used.add(used, seconds)
			from = end
		}
	}
}

func (s *sums) add(o *sums) {
	s.succeeded += o.succeeded
	s.failed += o.failed
	s.cancelled += o.cancelled
	s.waited.add(o.waited)
	s.ran.add(o.ran)
	s.reserved.add(o.reserved, 1)
	s.used.add(o.used, 1)
}

func (s *sums) period(start time.Time, length time.Duration) api.Period {
	return api.Period{Start: start, Succeeded: s.succeeded, Failed: s.failed, Cancelled: s.cancelled,
		Waited: s.waited.percentiles(), Ran: s.ran.percentiles(), Reserved: s.reserved.average(length), Used: s.used.average(length)}
}

// histogram counts durations in bins that grow by 9% each. It has only the bins that are in use,
// sorted, because there are two histograms for each owner and period, and most have few tasks.
type histogram []bin

type bin struct{ number, count int32 }

const binsPerDoubling = 8

func (h *histogram) count(d time.Duration) {
	h.addBin(bin{int32(math.Round(binsPerDoubling * math.Log2(float64(max(1, d.Microseconds()))))), 1})
}

func (h *histogram) addBin(b bin) {
	if i, found := slices.BinarySearchFunc(*h, b, func(a, b bin) int { return cmp.Compare(a.number, b.number) }); found {
		(*h)[i].count += b.count
	} else {
		*h = slices.Insert(*h, i, b)
	}
}

func (h *histogram) add(o histogram) {
	if len(*h) == 0 {
		*h = slices.Clone(o)
		return
	}
	for _, b := range o {
		h.addBin(b)
	}
}

// percentiles returns nil for an empty histogram.
func (h histogram) percentiles() *api.Percentiles {
	if len(h) == 0 {
		return nil
	}
	total := 0
	for _, b := range h {
		total += int(b.count)
	}
	milliseconds := func(percent int) float64 {
		i := 0
		for seen := int(h[0].count); 100*seen < percent*total; seen += int(h[i].count) {
			i++
		}
		return math.Round(math.Exp2(float64(h[i].number)/binsPerDoubling)/100) / 10
	}
	return &api.Percentiles{P50: milliseconds(50), P95: milliseconds(95)}
}
