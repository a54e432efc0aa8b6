package check

import (
	"slices"
	"time"
)

// RejoinWithin is the limit of L7. A damaged node asks for 30 s to be admitted, and may need a
// second start. Then up to two comparisons have to end, which take 25 s each late in a long run.
const RejoinWithin = 120 * time.Second

// Kinds of Alarm.
const (
	Panicked    = "panicked"
	Differed    = "differed" // a replica's state is not that of the majority
	FoundDamage = "found damage"
)

// Alarm is a line in the log of a node.
type Alarm struct {
	Kind, Node, Line string
	Offset           int64 // of the line in the log, in bytes
}

// explains reports whether a node logged an alarm while the fault damaged its files.
func (f Fault) explains(a Alarm) bool {
	return a.Kind == FoundDamage && f.Damages && f.Target == a.Node && f.LogFrom <= a.Offset && a.Offset <= f.LogTo
}

// alarms checks S18, no process panics; S16, the leader's comparisons never find a difference;
// and S19, a control node finds no damage where there is none.
func (r *report) alarms(h *History) {
	for _, a := range h.Alarms {
		switch {
		case a.Kind == Panicked:
			r.add("S18", "a process of %s panicked: %s", a.Node, a.Line)
		case a.Kind == Differed:
			r.add("S16", "%s logged: %s", a.Node, a.Line)
		case !slices.ContainsFunc(h.Faults, func(f Fault) bool { return f.explains(a) }):
			r.add("S19", "no file of %s was damaged at the time, but it logged: %s", a.Node, a.Line)
		}
	}
}

// Found returns how many of the damages a control node has found.
func Found(h *History) (n int) {
	for _, f := range h.Faults {
		if slices.ContainsFunc(h.Alarms, f.explains) {
			n++
		}
	}
	return n
}

// rejoined checks L7: after damage or a fault of its disk a control node is a voter again, with
// the same state as the others. At the end every one is a voter.
func (r *report) rejoined(h *History) {
	for _, f := range h.Faults {
		if f.Stranded {
			r.add("L7", "%s was not back as a voter with the same state %s after the fault %q at %s", f.Target, RejoinWithin, f.Kind, f.Begin)
		}
	}
	if !h.AllVote {
		r.add("L7", "at the end not every control node is ready and has its vote")
	}
}
