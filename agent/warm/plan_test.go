package warm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// kind describes a shape that one owner has just requested that many times.
type kind struct {
	owner            string
	times, requested int
	held             int
}

func planned(kinds []kind, slots int) (targets []int) {
	now := time.Now()
	var shapes []*shapePool
	for i, k := range kinds {
		s := &shapePool{key: uint64(i), requested: k.requested, held: k.held}
		for range k.times {
			s.addDemand(k.owner, now)
		}
		shapes = append(shapes, s)
	}
	plan(shapes, slots, now)
	for _, s := range shapes {
		targets = append(targets, s.target)
	}
	return targets
}

func TestPlan(t *testing.T) {
	a := func(times int) kind { return kind{owner: "a", times: times} }
	for name, tt := range map[string]struct {
		kinds []kind
		slots int
		want  []int
	}{
		"no slots":                      {[]kind{a(1)}, 0, []int{0}},
		"no more than the demand":       {[]kind{a(2), a(1), a(3)}, 8, []int{2, 1, 3}},
		"one each comes first":          {[]kind{a(30), a(1)}, 4, []int{3, 1}},
		"the rest is in proportion":     {[]kind{a(30), a(10)}, 8, []int{6, 2}},
		"repeated before single":        {[]kind{{owner: "b", times: 1, held: 1}, a(2), a(2)}, 2, []int{0, 1, 1}},
		"owners take turns":             {[]kind{a(90), a(80), {owner: "b", times: 2}}, 2, []int{1, 0, 1}},
		"a place is held":               {[]kind{a(5), {owner: "a", times: 2, held: 1}}, 1, []int{0, 1}},
		"but not against any demand":    {[]kind{a(9), {owner: "a", times: 2, held: 1}}, 1, []int{1, 0}},
		"a further place is held":       {[]kind{a(11), {owner: "a", times: 10, held: 2}}, 3, []int{1, 2}},
		"but not against twice as much": {[]kind{a(20), {owner: "a", times: 10, held: 2}}, 3, []int{2, 1}},
		"prewarming leaves one":         {[]kind{{requested: 4}, a(50)}, 4, []int{3, 1}},
		"prewarming is before a single": {[]kind{{requested: 3}, a(1), a(1)}, 4, []int{3, 1, 0}},
	} {
		if got := planned(tt.kinds, tt.slots); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}

func TestPlansAreFair(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 500 {
		kinds, slots := make([]kind, 1+random.IntN(12)), random.IntN(12)
		wanted := 0
		for i := range kinds {
			kinds[i] = kind{owner: fmt.Sprint(random.IntN(3)), times: 1 + random.IntN(2)*random.IntN(20), held: random.IntN(2)}
			wanted += kinds[i].times
		}
		targets := planned(kinds, slots)
		given, served := 0, map[string]int{}
		for i, k := range kinds {
			if given += targets[i]; targets[i] > 0 && k.times > 1 {
				served[k.owner]++
			}
		}
		fair := given == min(slots, wanted) && (slices.Min(targets) > 0 || slices.Max(targets) <= 1)
		for i, k := range kinds {
			for j, other := range kinds {
				if k.times > 1 && targets[i] == 0 && targets[j] > 0 && (other.times == 1 || served[other.owner] > served[k.owner]+1) {
					fair = false
				}
			}
		}
		if !fair {
			t.Fatalf("%d slots for %+v: got %v", slots, kinds, targets)
		}
	}
}
