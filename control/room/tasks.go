package room

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

// Grace is how long a spare record stays at least, unless a flood of newer ones follows. Its caller may still fetch the
// files, or repeat a request whose response was lost on the way. The clients do that for 20 s.
const Grace = 30 * time.Second

// RefuseTask returns an error if there is no room for the record of a new task. most is the setting max_finished.
func RefuseTask(sn *state.Snapshot, t *task.Task, most int) error {
	kind := state.KindOf(t)
	if kind == state.Spare || sn.LogVersion() < state.LogVersionPromises {
		return nil
	}
	own, one := amountOf(sn.RecordsOf(t.Owner, kind)), amount{count: 1}
	limit, owners := recordLimit(kind, most), int64(sn.RecordTotals()+1)
	if own.plus(one).within(amount{limit.count / owners, limit.bytes / owners}) { // saves the look at all owners
		return nil
	}
	if recordPool(sn, kind, most).allows(t.Owner, one) {
		return nil
	}
	what, instead := "tasks that are detached or have a chosen retention", "wait for the results without setting --retention"
	if kind == state.Awaited {
		what, instead = "results that no waiting caller has fetched", "wait until each task has finished"
	}
	return noRoom("the cluster has no room for another result, because %s has used its share with %d %s (%d MiB). "+
		"Delete finished ones with `ecsctl tasks rm`, or ask an admin to raise the setting max_finished, which is %d. "+
		"To need less room, choose a shorter --retention, or %s",
		access.OwnerText(t.Owner), own.count, what, own.bytes>>20, most, instead)
}

func noRoom(format string, args ...any) error {
	return &task.Error{Code: task.CodeNoRoom, Message: fmt.Sprintf(format, args...)}
}

// SurplusTasks returns up to n spare records that must go. If it returns some, a further call may find more.
func SurplusTasks(sn *state.Snapshot, most int, now time.Time, n int) []task.ID {
	var spare []state.Records
	promised := pool{limit: limitFor(most), held: make(map[string]amount)}
	for r := range sn.Records() {
		switch {
		case r.Kind == state.Item:
		// Earlier log versions cannot tell which results were read, and a refusal would stop a synchronous service.
		case r.Kind == state.Spare || sn.LogVersion() < state.LogVersionPromises:
			spare = append(spare, r)
		default:
			promised.add(r.Owner, amountOf(r))
		}
	}
	rest, ceiling := promised.spareLimit(), limitFor(Unpromised(most))
	flood := limitFor(max(Unpromised(most), leastForBursts))
	pastGrace := func(t *task.Task) bool { return now.Sub(state.UnusedSince(t)) >= Grace }
	for _, measure := range dimensions {
		if old := surplus(sn, spare, min(measure(rest), measure(ceiling)), measure, pastGrace, n); len(old) > 0 {
			return old
		}
		if old := surplus(sn, spare, measure(flood), measure, func(*task.Task) bool { return true }, n); len(old) > 0 {
			return old
		}
	}
	return nil
}

// surplus returns up to n tasks whose records must go so that all fit into a limit. They are the oldest of the owners
// who have the most. No owner with an equal share of the limit, or less, loses any. An owner's first record for which
// mayGo is false protects the later ones too.
func surplus(sn *state.Snapshot, owners []state.Records, limit int64, measure func(amount) int64,
	mayGo func(*task.Task) bool, n int) (old []task.ID) {
	sizeOf := func(r state.Records) int64 { return measure(amount{int64(r.Count), r.Bytes}) }
	excess := -limit
	for _, r := range owners {
		excess += sizeOf(r)
	}
	if excess <= 0 {
		return nil
	}
	slices.SortStableFunc(owners, func(a, b state.Records) int { return cmp.Compare(sizeOf(b), sizeOf(a)) })
	// The largest owners share equally what the others leave.
	for last := len(owners) - 1; sizeOf(owners[last]) <= limit/int64(len(owners)); last-- {
		limit, owners = limit-sizeOf(owners[last]), owners[:last]
	}
	for _, r := range owners {
		beyond := sizeOf(r) - limit/int64(len(owners))
		for t := range sn.Oldest(r) {
			if beyond <= 0 || !mayGo(t) {
				break
			}
			size := measure(amount{1, state.Size(t)})
			old, beyond, excess = append(old, t.ID), beyond-size, excess-size
			if excess <= 0 || len(old) == n {
				return old
			}
		}
	}
	return old
}
