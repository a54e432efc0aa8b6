package warm

import (
	"cmp"
	"slices"
	"time"
)

// holdFactor is how many times the demand of a shape counts while it has a place. Otherwise shapes with about
// the same demand would keep replacing each other's containers.
const holdFactor = 4

// keepFactor is the same for the further slots that a shape has. It is small, so that they still follow the demand.
const keepFactor = 1.5

// claim is what one owner asks for: the first container of a shape.
type claim struct {
	pool   *shapePool
	owner  string // empty for a prewarm request
	weight float64
	turn   int // how many of the owner's claims come before this one
}

// plan sets the targets of the shapes. It gives out the slots in this order, until none is left:
//
//  1. one to each shape that repeats or has a prewarm request
//  2. the rest of the prewarm requests
//  3. one to each shape that was requested only once
//  4. up to its demand to each shape
func plan(shapes []*shapePool, slots int, now time.Time) {
	var repeated, single []claim
	for _, s := range shapes {
		s.target = 0
		if s.repeats || s.requested > 0 {
			repeated = s.appendClaims(repeated, now)
		} else {
			single = s.appendClaims(single, now)
		}
	}
	slots = giveFirst(repeated, slots)
	slots = giveMore(shapes, slots, func(s *shapePool) float64 { return float64(s.requested) })
	slots = giveFirst(single, slots)
	giveMore(shapes, slots, func(s *shapePool) float64 { return s.demandAt(now) })
	for _, s := range shapes {
		s.held = s.target
	}
}

func (s *shapePool) appendClaims(all []claim, now time.Time) []claim {
	factor := 1.0
	if s.held > 0 {
		factor = holdFactor
	}
	if s.requested > 0 {
		all = append(all, claim{pool: s, weight: factor * float64(s.requested)})
	}
	for _, d := range s.demands {
		all = append(all, claim{pool: s, owner: d.owner, weight: factor * d.at(now)})
	}
	return all
}

// giveFirst gives one slot to the shape of each claim, and returns how many are left. The owners take turns, so
// that none gains by having more shapes or more tasks.
func giveFirst(claims []claim, slots int) (left int) {
	slices.SortFunc(claims, func(a, b claim) int {
		return cmp.Or(cmp.Compare(b.weight, a.weight), cmp.Compare(a.pool.key, b.pool.key))
	})
	turns := map[string]int{}
	for i, c := range claims {
		claims[i].turn = turns[c.owner]
		turns[c.owner]++
	}
	slices.SortStableFunc(claims, func(a, b claim) int { return cmp.Compare(a.turn, b.turn) })
	for _, c := range claims {
		if slots > 0 && c.pool.target == 0 {
			c.pool.target, slots = 1, slots-1
		}
	}
	return slots
}

// giveMore raises each target to what the shape wants, rounded up, and returns how many slots are left. If they
// are too few, it divides them in proportion by the highest averages method, so that more slots never mean fewer
// for any shape.
func giveMore(shapes []*shapePool, slots int, wants func(*shapePool) float64) (left int) {
	for ; slots > 0; slots-- {
		var best *shapePool
		var highest float64
		for _, s := range shapes {
			want := wants(s)
			average := want / float64(s.target+1)
			if s.target < s.held {
				average *= keepFactor
			}
			if want > float64(s.target) && (average > highest || average == highest && s.key < best.key) {
				best, highest = s, average
			}
		}
		if best == nil {
			break
		}
		best.target++
	}
	return slots
}
