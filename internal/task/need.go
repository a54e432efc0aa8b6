package task

import (
	"cmp"
	"math/bits"
	"slices"
	"strings"
)

// Need holds the properties of a task that decide which nodes can run it. Two tasks of one owner with
// equal needs fit on the same nodes.
type Need struct {
	Reserved, Whole Capacity
	Features        Features
	Zones           string // the allowed zones, sorted and separated by commas; empty: all
	Constraints     string // see Placement.ConstraintsKey
	Datasets        string // see Spec.DatasetsKey
}

// Need returns the task's need.
func (t *Task) Need() Need {
	s := &t.Spec
	n := Need{Reserved: s.Resources.Reserved(), Whole: s.Resources.Whole(), Features: t.Features(),
		Constraints: s.Placement.ConstraintsKey(), Datasets: t.Spec.DatasetsKey(t.Owner)}
	if zones := s.Placement.Zones; len(zones) > 0 {
		n.Zones = strings.Join(slices.Sorted(slices.Values(zones)), ",")
	}
	return n
}

// Features is a set of capabilities that only some nodes offer. It has one bit for each entry of FeatureFields.
type Features uint32

// The features that have a name.
const (
	FeatureEgress Features = 1 // the oldest feature, so it has the lowest bit
	AllFeatures            = ^Features(0)
)

// FeatureFields are the entries of Fields that have an attribute, the oldest first, and then diskLimitField.
var FeatureFields = func() []Field {
	all := slices.DeleteFunc(slices.Clone(Fields), func(f Field) bool { return f.Attribute == "" })
	slices.SortStableFunc(all, func(a, b Field) int { return cmp.Compare(a.Since, b.Since) })
	return append(all, diskLimitField)
}()

// AttributeDiskLimit is the registration attribute that is "false" for a node that cannot enforce Resources.Disk.
const AttributeDiskLimit = "disk_limit"

// diskLimitField keeps tasks with a disk limit from nodes that cannot enforce it. It is not in Fields, because the limit
// is older than this rule, and must not be refused in earlier log versions.
var diskLimitField = Field{Name: "resources.disk", Since: 11, Attribute: AttributeDiskLimit, Presumed: true,
	Used: func(t *Task) bool { return t.Spec.Resources.Disk != 0 },
	Without: Phrase{One: "can't enforce a disk limit", Many: "can't enforce a disk limit",
		Detail: " (resources.disk needs an agent that can read Docker's data directory, usually as root)"}}

// featureDiskLimit is the bit of diskLimitField. It moves when Fields grows, so it must never be stored.
var featureDiskLimit = Features(1) << (len(FeatureFields) - 1)

// Features returns the features that the task needs.
func (t *Task) Features() (needed Features) {
	for i := range FeatureFields {
		if FeatureFields[i].Used(t) {
			needed |= 1 << i
		}
	}
	return needed
}

// Lacks returns the features in f that the node does not offer.
func (n *Node) Lacks(f Features) Features {
	for i := range FeatureFields {
		if f&(1<<i) != 0 && n.offers(&FeatureFields[i]) {
			f &^= 1 << i
		}
	}
	return f
}

func (n *Node) offers(f *Field) bool {
	value := n.Attributes[f.Attribute]
	return value == "true" || f.Presumed && value != "false"
}

// Oldest returns the entry of the oldest feature in f, which must not be empty.
func (f Features) Oldest() *Field { return &FeatureFields[bits.TrailingZeros(uint(f))] }

// ConstraintsKey returns a text that is equal for equal constraints, and empty for none.
func (p *Placement) ConstraintsKey() (key string) {
	for _, c := range p.Constraints {
		key += c.String() + ";"
	}
	return key
}
