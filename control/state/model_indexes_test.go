package state_test

import (
	"maps"
	"reflect"
	"slices"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

// indexes recomputes all indexes and counts from the tasks.
func (m *model) indexes() {
	sn := m.w.sn()
	var want state.Counts
	total, due, spooled := 0, 0, 0
	keys := make(map[string]task.ID)
	seq := ^uint64(0)
	for t := range sn.Newest(0) {
		total++
		if t.Seq >= seq || !alike(sn.Task(t.ID), t) {
			m.Errorf("task %s is in the wrong place or differs", t.ID)
		}
		seq = t.Seq
		if _, ok := state.Deadline(t); ok {
			due++
		}
		switch {
		case t.Deferred():
			want.BackingOff++
			want.BackingOffBytes += state.Size(t)
		case t.State == task.Pending:
			want.Pending++
			want.PendingBytes += state.Size(t)
		case t.State == task.Finished:
			want.Finished++
			want.FinishedBytes += state.Size(t)
			if t.Result.OutputAddr != "" {
				spooled++
			}
		default:
			want.Live++
		}
		if t.Key == "" {
			continue
		}
		if other, ok := keys[t.Owner+"/"+t.Key]; ok {
			m.Errorf("tasks %s and %s have the same key", t.ID, other)
		}
		keys[t.Owner+"/"+t.Key] = t.ID
		if !alike(sn.ByKey(t.Owner, t.Key), t) {
			m.Errorf("key %q of %s does not find %s", t.Key, t.Owner, t.ID)
		}
	}
	if got := sn.Counts(); got != want {
		m.Errorf("counts: got %+v, want %+v", got, want)
	}
	sizes := map[string]int{"accepted": total, "owners": total, "keys": len(keys), "ended": want.Finished, "due": due,
		"past": want.Finished, "tasks": total - want.Finished, "spooled": spooled, "touched": 0}
	sizes["on"] = want.Live // and one entry per node
	for range sn.Nodes() {
		sizes["on"]++
		sizes["touched"]++
	}
	if got := sn.IndexSizes(); !maps.Equal(got, sizes) {
		m.Errorf("indexes: got %v, want %v", got, sizes)
	}
	if total != len(m.accepted) {
		m.Errorf("got %d tasks, want the %d accepted", total, len(m.accepted))
	}
	m.lists(sn, want, due)
}

func (m *model) lists(sn *state.Snapshot, want state.Counts, due int) {
	n, seq := 0, uint64(0)
	for t := range sn.Pending() {
		if n++; t.Seq <= seq || t.State != task.Pending || t.BackingOff || sn.Task(t.ID) != t {
			m.Errorf("pending: %s is in the wrong place", t.ID)
		}
		seq = t.Seq
	}
	ended := 0
	var at time.Time
	for t := range sn.FinishedSince(time.Unix(0, 0)) {
		if ended++; t.FinishedAt.Before(at) || t.State != task.Finished {
			m.Errorf("ended: %s is in the wrong place", t.ID)
		}
		at = t.FinishedAt
	}
	live := 0
	for node := range sn.Nodes() {
		for t := range sn.On(node.ID) {
			if live++; t.Live() == nil || t.Live().Node != node.ID || sn.Task(t.ID) != t {
				m.Errorf("on %s: %s is in the wrong place", node.ID, t.ID)
			}
		}
	}
	deadlines := 0
	at = time.Time{}
	for when, t := range sn.Deadlines() {
		d, ok := state.Deadline(t)
		if deadlines++; !ok || !when.Equal(d) || when.Before(at) {
			m.Errorf("deadlines: %s at %v is in the wrong place", t.ID, when)
		}
		at = when
	}
	if n != want.Pending || ended != want.Finished || live != want.Live || deadlines != due {
		m.Errorf("got %d pending, %d ended, %d live, %d due, want %+v, %d due", n, ended, live, deadlines, want, due)
	}
}

// alike compares two copies of a task. Every read of a finished task returns a new copy.
func alike(a, b *task.Task) bool { return a == b || reflect.DeepEqual(a, b) }

// queue checks the order of an owner's waiting tasks.
func (m *model) queue(sn *state.Snapshot, owner string, waiting []*task.Task) {
	slices.SortStableFunc(waiting, func(a, b *task.Task) int { return b.Spec.Priority - a.Spec.Priority })
	if listed := maps.Collect(sn.Owners())[owner].Tasks; listed != len(waiting) {
		m.Errorf("Owners has %s with %d waiting tasks, want %d", owner, listed, len(waiting))
	}
	for i, t := range waiting {
		if got := sn.Position(t); got != i+1 {
			m.Errorf("position of %s is %d, want %d", t.ID, got, i+1)
		}
		if next := sn.NextSeq(t); i+1 < len(waiting) && next != waiting[i+1].Seq || i+1 == len(waiting) && next != 0 {
			m.Errorf("NextSeq(%s) is %d, which is not the next task in the queue", t.ID, next)
		}
	}
	if got := sn.First(owner); (got == nil) != (len(waiting) == 0) || got != nil && got != waiting[0] {
		m.Errorf("First(%s) is %+v", owner, got)
	}
	left := make(map[task.Need][]*task.Task)
	for _, t := range waiting {
		left[t.Need()] = append(left[t.Need()], t)
	}
	for t := range sn.Heads(owner) {
		need := t.Need()
		var got []*task.Task
		for ; t != nil; t = sn.After(t) {
			got = append(got, t)
		}
		if !slices.Equal(got, left[need]) {
			m.Errorf("%s: %d tasks follow each other with %+v, want %d", owner, len(got), need, len(left[need]))
		}
		delete(left, need)
	}
	if len(left) > 0 {
		m.Errorf("%s: Heads lacks %d needs", owner, len(left))
	}
}
