package statuspage

import (
	"net/http"
	"slices"
	"time"
)

// Point is a point of a metric.
type Point struct {
	At      time.Time // as rounded by Cachet
	Value   float64
	Counter int // how many points were merged
}

func (c *Cachet) servePoints(w http.ResponseWriter, r *http.Request, metric int) {
	zone := c.Zone
	if zone == nil || c.Version == 2 && r.Header.Get("Time-Zone") == "UTC" {
		zone = time.UTC
	}
	show := func(p Point) object {
		text := p.At.In(zone).Format(time.DateTime)
		if c.Version == 2 {
			return object{"value": p.Value, "counter": p.Counter, "created_at": text}
		}
		return object{"value": p.Value, "counter": p.Counter, "created": object{"human": "before", "string": text}}
	}
	if r.Method == http.MethodGet {
		points := slices.Clone(c.points[metric])
		switch order := r.URL.Query().Get("sort"); {
		case !c.Early && (c.Version == 2 || order == "-created_at"):
			slices.SortStableFunc(points, func(a, b Point) int { return b.At.Compare(a.At) })
		case c.Version == 2, order == "": // in the order in which they were added
		case order == "-id":
			slices.Reverse(points)
		default:
			answer(w, http.StatusBadRequest, object{"message": "The sort " + order + " is not allowed."})
			return
		}
		items := []any{}
		for _, p := range points {
			items = append(items, show(p))
		}
		c.page(w, r, items)
		return
	}
	body, err := read(r, map[string]any{"value!": 1.0, "timestamp": 1})
	if err != nil {
		c.invalid(w, err.Error())
		return
	}
	at := time.Now()
	if seconds, is := body["timestamp"].(float64); is {
		at = time.Unix(int64(seconds), 0)
	}
	point := c.keep(metric, at, body["value"].(float64))
	status := http.StatusOK
	if c.Version == 3 {
		status = http.StatusCreated
	}
	answer(w, status, object{"data": c.shown(show(point))})
}

// keep adds a point, or merges it with another one as the version does.
func (c *Cachet) keep(metric int, at time.Time, value float64) Point {
	threshold := time.Duration(c.metrics[metric]["threshold"].(float64)) * time.Minute
	points := c.points[metric]
	merged := -1
	for i, p := range points {
		if c.Version == 2 && p.Value == value && !p.At.Before(time.Now().Add(time.Minute-threshold).Truncate(time.Minute)) {
			merged = i
			break
		}
		if c.Version == 3 && (merged < 0 || points[merged].At.Before(p.At)) {
			merged = i // the newest one
		}
	}
	if c.Version == 3 && merged >= 0 && at.Truncate(time.Minute).Sub(points[merged].At.Truncate(time.Minute)).Abs() >= threshold {
		merged = -1
	}
	if merged >= 0 {
		points[merged].Counter++
		return points[merged]
	}
	if c.points == nil {
		c.points = make(map[int][]Point)
	}
	p := Point{At: at.Round(30 * time.Second), Value: value, Counter: 1}
	c.points[metric] = append(points, p)
	return p
}
