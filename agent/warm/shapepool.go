package warm

import (
	"cmp"
	"math"
	"slices"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// demandDecay is how long it takes demand to fall to 1/e. So roughly the requests of
	// the last minute count.
	demandDecay = time.Minute
	// minDemand is the demand below which a shape is forgotten: 3 minutes after a single
	// request, 7 minutes after one request per second.
	minDemand = 0.05
	// maxShapes limits the number of remembered shapes.
	maxShapes = 256
)

// shapePool has the warm containers of one shape.
type shapePool struct {
	demand    float64 // at asked
	asked     time.Time
	target    int
	ready     []*warmContainer // in the order of their start
	requested int              // how many were requested by prewarm requests
	key       uint64           // the shape's hash
	ref       string           // the image's reference in the last request
	hint      uint64           // the hash of the shape in the last request
	pauses    wait.Backoff     // after failed starts
	idle      time.Time        // after a failure: when to try again
}

// warmContainer is one warm container of a shape.
type warmContainer struct {
	runtime.WarmContainer
	lease    time.Duration // the end of the lease that the container was told
	since    time.Time
	survived bool // it was warm for minWarmTime
}

// renew renews the container's lease if the new end is later by at least renewStep, as
// each renewal wakes a process.
func (b *warmContainer) renew(end time.Duration) {
	if end-b.lease >= renewStep {
		b.lease = end
		b.Renew(end)
	}
}

// demandAt returns the demand at a point in time.
func (s *shapePool) demandAt(at time.Time) float64 {
	d := s.demand * math.Exp(-at.Sub(s.asked).Seconds()/demandDecay.Seconds())
	if d < minDemand {
		return 0
	}
	return d
}

// addDemand counts one request.
func (s *shapePool) addDemand(at time.Time) { s.demand, s.asked = s.demandAt(at)+1, at }

// targetAt returns how many warm containers are wanted.
func (s *shapePool) targetAt(at time.Time) float64 {
	return max(s.demandAt(at), float64(s.requested))
}

// pop removes and returns the newest container.
func (s *shapePool) pop() *warmContainer {
	last := len(s.ready) - 1
	c := s.ready[last]
	s.ready[last] = nil
	s.ready = s.ready[:last]
	return c
}

// plan distributes slots to demands. If there are enough slots, each demand gets its
// value, rounded up. Otherwise they are divided in proportion, by the highest averages
// method, so that more slots never mean fewer for any demand.
func plan(demands []float64, slots int) []int {
	targets := make([]int, len(demands))
	for range slots {
		best := -1
		for i, d := range demands {
			if float64(targets[i]) >= d {
				continue
			}
			if best < 0 || d/float64(targets[i]+1) > demands[best]/float64(targets[best]+1) {
				best = i
			}
		}
		if best < 0 {
			break
		}
		targets[best]++
	}
	return targets
}

// retargetLocked recalculates how many containers each shape gets, marks surplus ones for
// removal and forgets shapes without demand. It returns the shape that needs a container
// most, if any.
func (p *Pool) retargetLocked(now time.Time) (task.Shape, *shapePool) {
	var shapes []task.Shape
	for shape := range p.mu.shapes {
		shapes = append(shapes, shape)
	}
	// Sort by time and key, because the order of a map is random.
	slices.SortFunc(shapes, func(a, b task.Shape) int {
		x, y := p.mu.shapes[a], p.mu.shapes[b]
		return cmp.Or(y.asked.Compare(x.asked), cmp.Compare(x.key, y.key))
	})
	demands := make([]float64, len(shapes))
	for i, shape := range shapes {
		demands[i] = p.mu.shapes[shape].targetAt(now)
	}
	targets := plan(demands, p.slotsLocked())
	var lacks task.Shape
	var least *shapePool
	for i, shape := range shapes {
		s := p.mu.shapes[shape]
		s.target = targets[i]
		p.inspectLocked(s, now)
		if over := len(s.ready) - s.target; over > 0 {
			for _, b := range s.ready[:over] {
				p.mu.unwanted = append(p.mu.unwanted, b.WarmContainer)
			}
			s.ready = slices.Delete(s.ready, 0, over)
			p.mu.version++
		}
		if s.demandAt(now) == 0 && s.requested == 0 {
			delete(p.mu.shapes, shape)
			continue
		}
		if missing := s.target - len(s.ready); missing > 0 && now.After(s.idle) &&
			(least == nil || len(s.ready) == 0 && len(least.ready) > 0) {
			lacks, least = shape, s
		}
	}
	return lacks, least
}

// inspectLocked marks containers that have ended for removal. If one ended soon after its
// start, the next one probably would too, so the shape has to wait.
func (p *Pool) inspectLocked(s *shapePool, now time.Time) {
	early := false
	s.ready = slices.DeleteFunc(s.ready, func(b *warmContainer) bool {
		gone := isGone(b)
		switch young := now.Sub(b.since) < minWarmTime; {
		case gone:
			early = early || young
			p.mu.unwanted = append(p.mu.unwanted, b.WarmContainer)
			p.mu.version++
		case !young && !b.survived:
			b.survived = true
			s.pauses.Reset()
		}
		return gone
	})
	if early {
		p.pauseLocked(s, now, errEarly)
	}
}

// limitShapesLocked forgets the shape with the least demand if there are too many.
func (p *Pool) limitShapesLocked() {
	if len(p.mu.shapes) < maxShapes {
		return
	}
	now := time.Now()
	var least task.Shape
	var s *shapePool
	for shape, other := range p.mu.shapes {
		if s == nil || cmp.Or(cmp.Compare(other.targetAt(now), s.targetAt(now)), cmp.Compare(other.demandAt(now), s.demandAt(now))) < 0 {
			least, s = shape, other
		}
	}
	p.emptyLocked(least, s)
}
