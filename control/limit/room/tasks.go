package room

import (
	"cmp"
	"fmt"
	"iter"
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
	limit, owners := recordLimit(kind, most).plus(margin(t, most)), int64(sn.RecordTotals()+1)
	if own.plus(one).within(amount{limit.count / owners, limit.bytes / owners}) { // saves the look at all owners
		return nil
	}
	p := recordPool(sn, kind, most)
	if p.limit = limit; p.allows(t.Owner, one) {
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

// margin returns the further room for a detached task whose caller may still wait for it in a second request. An upgrade
// can leave the pool full of results for which nobody has noted that they were read, and these must not stop such a caller.
func margin(t *task.Task, most int) amount {
	if most < leastForBursts || state.KindOf(t) != state.Promised || !state.SpareOnceRead(t) {
		return amount{}
	}
	return limitFor(most / 10)
}

func noRoom(format string, args ...any) error {
	return &task.Error{Code: task.CodeNoRoom, Message: fmt.Sprintf(format, args...)}
}

// SurplusTasks returns up to n spare records that must go. If it returns some, a further call may find more.
func SurplusTasks(sn *state.Snapshot, most int, now time.Time, n int) []task.ID {
	if sn.LogVersion() < state.LogVersionPromises {
		return surplusOfAllKinds(sn, most, n)
	}
	var spare []state.Records
	promised := pool{limit: limitFor(most), held: make(map[string]amount)}
	for r := range sn.Records() {
		switch r.Kind {
		case state.Item:
		case state.Spare:
			spare = append(spare, r)
		default:
			promised.add(r.Owner, amountOf(r))
		}
	}
	rest, ceiling := promised.spareLimit(), limitFor(Unpromised(most))
	flood := limitFor(max(Unpromised(most), leastForBursts))
	pastGrace := func(t *task.Task) bool { return now.Sub(state.UnusedSince(t)) >= Grace }
	for _, measure := range dimensions {
		if old := surplus(sn.Oldest, spare, min(measure(rest), measure(ceiling)), measure, pastGrace, n); len(old) > 0 {
			return old
		}
		if old := surplus(sn.Oldest, spare, measure(flood), measure, anyTask, n); len(old) > 0 {
			return old
		}
	}
	return nil
}

func anyTask(*task.Task) bool { return true }

// surplusOfAllKinds is SurplusTasks for the log versions that cannot tell which results were read. A refusal would stop a
// synchronous service there, so the oldest records go, whatever their kind.
func surplusOfAllKinds(sn *state.Snapshot, most, n int) []task.ID {
	var owners []state.Records
	kinds := make(map[string][]state.Records)
	for r := range sn.Records() {
		if r.Kind == state.Item {
			continue
		}
		if len(kinds[r.Owner]) == 0 {
			owners = append(owners, state.Records{Owner: r.Owner})
		}
		kinds[r.Owner] = append(kinds[r.Owner], r)
		sum := &owners[len(owners)-1]
		sum.Count, sum.Bytes = sum.Count+r.Count, sum.Bytes+r.Bytes
	}
	oldest := func(of state.Records) iter.Seq[*task.Task] { return slices.Values(oldestOf(sn, kinds[of.Owner], n)) }
	for _, measure := range dimensions {
		if old := surplus(oldest, owners, measure(limitOfOlderNodes(most)), measure, anyTask, n); len(old) > 0 {
			return old
		}
	}
	return nil
}

// oldestOf returns the n oldest tasks of each of the totals, in the order in which they finished.
func oldestOf(sn *state.Snapshot, totals []state.Records, n int) (all []*task.Task) {
	for _, r := range totals {
		full := len(all) + n
		for t := range sn.Oldest(r) {
			if all = append(all, t); len(all) == full {
				break
			}
		}
	}
	slices.SortStableFunc(all, func(a, b *task.Task) int { return a.FinishedAt.Compare(b.FinishedAt) })
	return all
}

// surplus returns up to n tasks whose records must go so that all fit into a limit. They are the oldest of the owners
// who have the most. No owner with an equal share of the limit, or less, loses any. An owner's first record for which
// mayGo is false protects the later ones too.
func surplus(oldest func(state.Records) iter.Seq[*task.Task], owners []state.Records, limit int64, measure func(amount) int64,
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
		for t := range oldest(r) {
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
