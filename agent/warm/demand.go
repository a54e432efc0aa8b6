package warm

import (
	"math"
	"slices"
	"time"
)

const (
	// demandDecay is how long it takes demand to fall to 1/e. So roughly the requests of
	// the last minute count.
	demandDecay = time.Minute
	// A demand is forgotten when it has decayed below minDemand. That happens 3 minutes after a single
	// request, or 7 minutes after the end of a steady load of one request per second.
	minDemand = 0.05
	// maxWaiting limits the remembered demands for shapes that have no place. The owners share it equally.
	maxWaiting = 256
)

// demand counts the recent requests of one owner for one shape.
type demand struct {
	owner string
	value float64 // at asked
	asked time.Time
}

func (d *demand) at(now time.Time) float64 {
	return d.value * math.Exp(-now.Sub(d.asked).Seconds()/demandDecay.Seconds())
}

// demandAt returns the demand of all owners at a point in time.
func (s *shapePool) demandAt(now time.Time) (sum float64) {
	for _, d := range s.demands {
		sum += d.at(now)
	}
	return sum
}

// addDemand counts one request.
func (s *shapePool) addDemand(owner string, now time.Time) {
	s.repeats = len(s.demands) > 0
	if i := slices.IndexFunc(s.demands, func(d *demand) bool { return d.owner == owner }); i >= 0 {
		*s.demands[i] = demand{owner, s.demands[i].at(now) + 1, now}
	} else {
		s.demands = append(s.demands, &demand{owner, 1, now})
	}
}

// forgetFaded removes the demands that have fallen below minDemand.
func (s *shapePool) forgetFaded(now time.Time) {
	s.demands = slices.DeleteFunc(s.demands, func(d *demand) bool { return d.at(now) < minDemand })
}

// limitWaiting makes the oldest demands fade at once if their owner has more than its part of maxWaiting.
func limitWaiting(shapes []*shapePool) {
	byOwner := map[string][]*demand{}
	for _, s := range shapes {
		if s.held == 0 {
			for _, d := range s.demands {
				byOwner[d.owner] = append(byOwner[d.owner], d)
			}
		}
	}
	for _, waiting := range byOwner {
		if over := len(waiting) - max(1, maxWaiting/len(byOwner)); over > 0 {
			slices.SortFunc(waiting, func(a, b *demand) int { return a.asked.Compare(b.asked) })
			for _, d := range waiting[:over] {
				d.value = 0
			}
		}
	}
}
