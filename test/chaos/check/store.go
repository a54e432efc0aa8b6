package check

import (
	"slices"
	"time"
)

const (
	// CopyWithin is the limit of L8: how long after the faults a result may still be only on its agent.
	// The leader's pause between two tries may have grown to a minute by then.
	CopyWithin = 90 * time.Second
	// retryPause is how long after the end of a fault an upload may still wait for its next try.
	retryPause = 5 * time.Second
	// overloaded: one in this number of uploads may be given up without a fault, because the machine is busy.
	overloaded = 100
)

// StoreTarget is the target of the faults of the object store.
const StoreTarget = "store"

// What a task says about the object store. It says nothing if its record holds all of its output.
const (
	Stored    = "stored"
	NotStored = "not stored"
)

// Store is what was seen of the object store.
type Store struct {
	// Unable is an agent that cannot use the store, like one of an earlier release.
	Unable string
	// Copied has the tasks whose results a leader has copied to the store, so they were not stored at first.
	Copied map[string]bool
	// Reads are the streams of all tasks that exited, after all agents were killed and their disks deleted.
	Reads []Fetch
}

// stored checks the promises of an object store: S20, L8 and L9.
func (r *report) stored(h *History, floor Floor) {
	if h.Store == nil {
		return
	}
	records := firstFinals(h)
	for _, op := range h.Ops {
		if t, known := records[op.Seen.ID]; known && op.Seen.Stored == Stored && t.Stored != Stored {
			r.add("S20", "task %s was stored according to %s at %s, and at the end it is not", t.ID, op.Node, op.Return)
		}
	}
	for _, f := range h.Store.Reads {
		t := records[f.Task]
		if f.Err != "" && t.Stored != NotStored {
			r.add("S20", "%s of task %s through %s cannot be read without its agent: %s", f.Stream, f.Task, f.Node, f.Err)
		}
		r.content(h.Tasks[f.Key], "S20", t, f)
	}
	for _, t := range Uncopied(h) {
		r.add("L8", "task %s is still not stored, although its agent %s has kept its disk: %s", t.ID, t.agent(), t.NotStoredBecause)
	}
	u := CountUploads(h)
	if len(u.Unexplained) > u.All/overloaded {
		r.add("L9", "%d of %d results were not stored at first, without a fault of the store or of their agent: %v", len(u.Unexplained), u.All, u.Unexplained)
	}
	if 2*u.AtOnce < u.All {
		r.add("L9", "only %d of %d results were stored when their task ended", u.AtOnce, u.All)
	}
	if u.AtOnce < floor.Stored || u.Later < floor.Copied {
		r.add("floor", "%d results were stored at once and %d later, want %d and %d", u.AtOnce, u.Later, floor.Stored, floor.Copied)
	}
}

// Uncopied returns the tasks that are not stored, although their agent must still have the result.
func Uncopied(h *History) (waiting []Record) {
	records := firstFinals(h)
	for _, id := range sorted(records) {
		if t := records[id]; t.Stored == NotStored && !OutputHit(h, t) && !wiped(h, t) {
			waiting = append(waiting, t)
		}
	}
	return waiting
}

// Uploads counts the results of the agents that can use the store, if they needed it.
type Uploads struct {
	All, AtOnce, Later int
	Unexplained        []string // tasks that were not stored at once, without a fault that explains it
}

// CountUploads returns how the uploads of a run with an object store have ended.
func CountUploads(h *History) (u Uploads) {
	seenWaiting := make(map[string]bool)
	for _, op := range h.Ops {
		if op.Seen.Stored == NotStored {
			seenWaiting[op.Seen.ID] = true
		}
	}
	records := firstFinals(h)
	for _, id := range sorted(records) {
		t := records[id]
		if t.Stored == "" || t.agent() == h.Store.Unable {
			continue
		}
		u.All++
		if t.Stored == Stored && !seenWaiting[id] && !h.Store.Copied[id] {
			u.AtOnce++
			continue
		}
		if t.Stored == Stored {
			u.Later++
		}
		if !disturbed(h, t, StoreTarget) && !disturbed(h, t, t.agent()) {
			u.Unexplained = append(u.Unexplained, id)
		}
	}
	return u
}

// last returns the last attempt, or the zero value.
func (t Record) last() Attempt {
	if len(t.Attempts) == 0 {
		return Attempt{}
	}
	return t.Attempts[len(t.Attempts)-1]
}

func (t Record) agent() string { return t.last().Node }

// disturbed reports whether a target had a fault during the last attempt of a task, or shortly before.
func disturbed(h *History, t Record, target string) bool {
	return slices.ContainsFunc(h.Faults, func(f Fault) bool {
		f.End += retryPause
		return f.Target == target && h.during(f, t.last().Placed, t.last().Ended)
	})
}

// wiped reports whether a task's result was only on an agent whose disk was deleted.
func wiped(h *History, t Record) bool {
	return t.Stored == NotStored && slices.ContainsFunc(h.Faults, func(f Fault) bool {
		return f.Wipes && f.Target == t.agent() && f.End >= h.when(t.last().Placed)
	})
}
