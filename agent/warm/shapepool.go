package warm

import (
	"cmp"
	"slices"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// shapePool has the warm containers of one shape.
type shapePool struct {
	shape     task.Shape
	demands   []*demand // one for each owner
	repeats   bool      // the last request was not the only recent one
	requested int       // how many were requested by prewarm requests
	target    int
	held      int              // how many slots the last plan has given it
	ready     []*warmContainer // in the order of their start
	wanted    time.Time        // since when it waits for the start of a container; zero: it does not
	key       uint64           // the shape's hash
	ref       string           // the image's reference in the last request
	hint      uint64           // the hash of the shape in the last request
	pauses    wait.Backoff     // after failed starts
	idle      time.Time        // after a failure: when to try again
}

// addShapeLocked adds a shape, which counts as having room until the next plan.
func (p *Pool) addShapeLocked(shape task.Shape) *shapePool {
	s := &shapePool{shape: shape, key: shape.Hash(), target: 1, pauses: wait.Backoff{First: firstPause, Longest: mostPause}}
	p.mu.shapes[shape] = s
	return s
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

// pop removes and returns the newest container.
func (s *shapePool) pop() *warmContainer {
	last := len(s.ready) - 1
	c := s.ready[last]
	s.ready[last] = nil
	s.ready = s.ready[:last]
	return c
}

// retargetLocked recalculates how many containers each shape gets, marks surplus ones for
// removal and forgets shapes without demand. It returns the shape that needs a container
// most, if any: one that has none, and otherwise the one that has waited longest.
func (p *Pool) retargetLocked(now time.Time) (lacking *shapePool) {
	shapes := make([]*shapePool, 0, len(p.mu.shapes))
	for _, s := range p.mu.shapes {
		if s.forgetFaded(now); len(s.demands) > 0 || s.requested > 0 {
			shapes = append(shapes, s)
		} else {
			p.emptyLocked(s)
		}
	}
	plan(shapes, p.slotsLocked(), now)
	limitWaiting(shapes)
	for _, s := range shapes {
		p.inspectLocked(s, now)
		if over := len(s.ready) - s.target; over > 0 {
			for _, b := range s.ready[:over] {
				p.mu.unwanted = append(p.mu.unwanted, b.WarmContainer)
			}
			s.ready = slices.Delete(s.ready, 0, over)
			p.mu.version++
		}
		if len(s.ready) == s.target || !now.After(s.idle) {
			s.wanted = time.Time{}
			continue
		}
		if s.wanted.IsZero() {
			s.wanted = now
		}
		if lacking == nil || cmp.Or(cmp.Compare(min(len(s.ready), 1), min(len(lacking.ready), 1)),
			s.wanted.Compare(lacking.wanted), cmp.Compare(s.key, lacking.key)) < 0 {
			lacking = s
		}
	}
	return lacking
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
