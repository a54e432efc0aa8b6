package statuspage

import (
	"cmp"
	"net/http"
	"slices"
	"time"
)

// Point is a point of a metric.
type Point struct {
	At      time.Time // as rounded by Cachet
	Value   float64
	Counter int // how many points were merged

	stored string // the time in the database, which has no zone
}

func (c *Cachet) servePoints(w http.ResponseWriter, r *http.Request, metric int) {
	if r.Method == http.MethodGet {
		points := slices.Clone(c.points[metric])
		switch order := r.URL.Query().Get("sort"); {
		case !c.Early && (c.Version == 2 || order == "-created_at"):
			slices.SortStableFunc(points, func(a, b Point) int { return cmp.Compare(b.stored, a.stored) })
		case c.Version == 2, order == "": // in the order in which they were added
		case order == "-id":
			slices.Reverse(points)
		default:
			answer(w, http.StatusBadRequest, object{"message": "The sort " + order + " is not allowed."})
			return
		}
		items := []any{}
		for _, p := range points {
			items = append(items, c.show(p, r))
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
	answer(w, status, object{"data": c.shown(c.show(point, r))})
}

// zone returns the zone in which Cachet reads the times in its database.
func (c *Cachet) zone() *time.Location {
	if c.Zone == nil || c.Version == 2 && c.Early { // 2.3 has no such setting
		return time.UTC
	}
	return c.Zone
}

// store returns the time of a point as Cachet writes it to its database. Only the later
// version 3 writes it in the zone in which it is read.
func (c *Cachet) store(at time.Time) string {
	if c.Version == 3 && !c.Early {
		return at.In(c.zone()).Format(time.DateTime)
	}
	return at.UTC().Format(time.DateTime)
}

// load returns the time that Cachet believes a point to have.
func (c *Cachet) load(p Point) time.Time {
	at, _ := time.ParseInLocation(time.DateTime, p.stored, c.zone()) // store has written it
	if first := at.Add(-time.Hour); first.Format(time.DateTime) == p.stored {
		return first // of the two times with this text when the clocks go back
	}
	if at.Format(time.DateTime) < p.stored {
		return at.Add(time.Hour) // a time that the clocks skip is moved forward
	}
	return at
}

// show returns a point for the answer to a request.
func (c *Cachet) show(p Point, r *http.Request) object {
	if c.Version == 3 {
		return object{"value": p.Value, "counter": p.Counter, "created": object{"human": "before", "string": p.stored}}
	}
	zone := time.FixedZone("the dashboard's", 5*3600)
	if r.Header.Get("Time-Zone") == "UTC" {
		zone = time.UTC
	}
	return object{"value": p.Value, "counter": p.Counter, "created_at": c.load(p).In(zone).Format(time.DateTime)}
}

// keep adds a point, or merges it with another one as the release does.
func (c *Cachet) keep(metric int, at time.Time, value float64) Point {
	threshold := time.Duration(c.metrics[metric]["threshold"].(float64)) * time.Minute
	points := c.points[metric]
	if same := c.mergedWith(points, threshold, at, value); same >= 0 {
		points[same].Counter++
		return points[same]
	}
	if c.points == nil {
		c.points = make(map[int][]Point)
	}
	if c.Version == 3 || !c.Early {
		at = at.Round(30 * time.Second)
	}
	p := Point{At: at, Value: value, Counter: 1, stored: c.store(at)}
	c.points[metric] = append(points, p)
	return p
}

// mergedWith returns the index of the point that counts a new one, or -1. In version 2 it is
// a recent point with the same value. In version 3 it is the newest point if it is near.
func (c *Cachet) mergedWith(points []Point, threshold time.Duration, at time.Time, value float64) int {
	if c.Version == 2 {
		recent := time.Now().Add(-threshold)
		if !c.Early {
			recent = recent.Add(time.Minute).Truncate(time.Minute)
		}
		since := recent.In(c.zone()).Format(time.DateTime)
		return slices.IndexFunc(points, func(p Point) bool { return p.Value == value && p.stored >= since })
	}
	newest := -1
	for i, p := range points {
		if newest < 0 || points[newest].stored < p.stored {
			newest = i
		}
	}
	if newest < 0 || at.Truncate(time.Minute).Sub(c.load(points[newest]).Truncate(time.Minute)).Abs() >= threshold {
		return -1
	}
	return newest
}
