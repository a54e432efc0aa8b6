package task

import (
	"slices"
	"strings"
)

// Need holds the properties of a task that decide which nodes can run it. Two tasks of one owner with
// equal needs fit on the same nodes.
type Need struct {
	Reserved, Whole Capacity
	Egress, Exec    bool
	Zones           string // the allowed zones, sorted and separated by commas; empty: all
	Isolation       Isolation
	Constraints     string // see Placement.ConstraintsKey
}

// Need returns the task's need.
func (s *Spec) Need() Need {
	n := Need{Reserved: s.Resources.Reserved(), Whole: s.Resources.Whole(), Egress: s.Network == NetworkEgress,
		Exec: s.Exec, Isolation: s.Isolation, Constraints: s.Placement.ConstraintsKey()}
	if zones := s.Placement.Zones; len(zones) > 0 {
		n.Zones = strings.Join(slices.Sorted(slices.Values(zones)), ",")
	}
	return n
}

// ConstraintsKey returns a text that is equal for equal constraints, and empty for none.
func (p *Placement) ConstraintsKey() (key string) {
	for _, c := range p.Constraints {
		key += c.String() + ";"
	}
	return key
}
