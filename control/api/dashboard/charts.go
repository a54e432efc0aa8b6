package dashboard

import (
	"cmp"
	"fmt"
	"math"
	"strings"

	"ecs/proto/api"
)

// chart has one column for each minute. In SVG units, each column is 10 wide and the chart is 100 high.
type chart struct {
	Title, Figure, Note string
	Tone                string
	Top                 string // the value at its upper edge; empty if it has no data
	Series              []series
	Columns             []column
}

// series has one value for each minute. If a chart has two series, the first is usually the larger one, and is drawn in a
// pale colour behind the second.
type series struct {
	Name  string
	Path  string // for SVG
	value func(api.Period) float64
}

// column is the area of one minute in a chart. Its text appears when the mouse hovers over it.
type column struct {
	X    int
	Text string
}

// unit says how the values of a chart are written.
type unit struct {
	format func(float64) string
	round  func(float64) float64 // rounds up to a value that looks good on an axis
}

var (
	inTasks = unit{func(v float64) string { return count(int(v)) }, roundDecimal}
	inCores = unit{func(v float64) string { return cores(api.CPU(v)) }, func(v float64) float64 { return roundDecimal(max(10, v)) }}
	inBytes = unit{func(v float64) string { return size(int64(v)) }, func(v float64) float64 {
		step := math.Exp2(math.Floor(math.Log2(v)) - 2)
		return step * math.Ceil(v/step)
	}}
	inMillis = unit{durationMS, func(v float64) float64 {
		for _, step := range []float64{3_600_000, 60_000} {
			if v > step*5/6 {
				return step * roundDecimal(v/step)
			}
		}
		return roundDecimal(v)
	}}
)

// roundDecimal rounds up to a whole number with one significant digit.
func roundDecimal(v float64) float64 {
	step := math.Pow(10, math.Floor(math.Log10(max(1, v))))
	return step * math.Ceil(v/step)
}

func chartsOf(o *api.Overview) []chart {
	cpu, memory := "reserved now", "reserved now"
	if o.Cluster != nil {
		var all api.Capacity
		for _, z := range o.Cluster.Zones {
			all.CPU, all.Memory = all.CPU+z.Capacity.CPU, all.Memory+z.Capacity.Memory
		}
		cpu, memory = "of "+cores(all.CPU)+" "+cpu, "of "+size(int64(all.Memory))+" "+memory
	}
	// A few failures among many tasks should not fill their chart.
	alarming := float64(finished(o.Hour)) / float64(max(1, len(o.Minutes))) * failureShare / 100
	inFailures := unit{inTasks.format, func(v float64) float64 { return roundDecimal(max(v, alarming)) }}
	return []chart{
		chart{Title: "Finished tasks", Tone: "good", Figure: count(finished(o.Hour)), Note: "in the last hour"}.draw(o, inTasks,
			series{Name: "per minute", value: func(p api.Period) float64 { return float64(finished(p)) }}),
		chart{Title: "Failed tasks", Tone: "bad", Figure: count(o.Hour.Failed), Note: fmt.Sprintf("(%g%% of the finished ones)", percent(o.Hour.Failed, finished(o.Hour)))}.draw(o, inFailures,
			series{Name: "per minute", value: func(p api.Period) float64 { return float64(p.Failed) }}),
		timeChart("Waiting time", o, func(p api.Period) *api.Percentiles { return p.Waited }),
		timeChart("Run time", o, func(p api.Period) *api.Percentiles { return p.Ran }),
		chart{Title: "CPU cores", Tone: "load", Figure: cores(o.Reserved.CPU), Note: cpu}.draw(o, inCores,
			series{Name: "reserved", value: func(p api.Period) float64 { return float64(p.Reserved.CPU) }},
			series{Name: "used by finished tasks", value: func(p api.Period) float64 { return float64(p.Used.CPU) }}),
		chart{Title: "Memory", Tone: "load", Figure: size(int64(o.Reserved.Memory)), Note: memory}.draw(o, inBytes,
			series{Name: "reserved", value: func(p api.Period) float64 { return float64(p.Reserved.Memory) }},
			series{Name: "used by finished tasks", value: func(p api.Period) float64 { return float64(p.Used.Memory) }}),
	}
}

func timeChart(title string, o *api.Overview, of func(api.Period) *api.Percentiles) chart {
	c, none := chart{Title: title, Tone: "live", Figure: "–"}, new(api.Percentiles)
	if hour := of(o.Hour); hour != nil {
		c.Figure, c.Note = durationMS(hour.P50), "median; 95% within "+durationMS(hour.P95)
	}
	return c.draw(o, inMillis,
		series{Name: "95th percentile", value: func(p api.Period) float64 { return cmp.Or(of(p), none).P95 }},
		series{Name: "median", value: func(p api.Period) float64 { return cmp.Or(of(p), none).P50 }})
}

func (c chart) draw(o *api.Overview, u unit, all ...series) chart {
	highest := 0.0
	for i, m := range o.Minutes {
		var values []string
		for _, s := range all {
			highest = max(highest, s.value(m))
			values = append(values, u.format(s.value(m))+" "+s.Name)
		}
		c.Columns = append(c.Columns, column{10 * i, m.Start.UTC().Format("15:04 UTC: ") + strings.Join(values, ", ")})
	}
	c.Series = all
	if highest == 0 {
		return c
	}
	top := u.round(highest)
	c.Top = u.format(top)
	for i, s := range all {
		var path strings.Builder
		for x, m := range o.Minutes {
			if v := s.value(m); v > 0 {
				fmt.Fprintf(&path, "M%d 100v-%.1fh7.5V100z", 10*x+1, max(2, 100*v/top)) // even a single failure is visible
			}
		}
		c.Series[i].Path = path.String()
	}
	return c
}
