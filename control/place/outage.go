package place

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"ecs/control/place/failedstart"
	"ecs/control/state"
	"ecs/internal/task"
)

// ReviewOutages returns the commands that end up to most tasks which have waited too long for the source of their
// image. It also reports whether any task waits for that. If one does, the caller must call it again within a second.
func ReviewOutages(p *Planner, most int) (ends []state.Expire, waiting bool) {
	overdue, waiting := p.router().failures.Review()
	for _, reason := range slices.Sorted(maps.Keys(overdue)) {
		ids := slices.DeleteFunc(overdue[reason], func(id task.ID) bool {
			_, decided := p.unsettled[id]
			return decided || p.hold != nil && p.hold(p.sn.UnfinishedTask(id))
		})
		ids = ids[:min(len(ids), most)]
		most -= len(ids)
		if len(ids) > 0 {
			ends = append(ends, state.Expire{Tasks: ids, Outage: reason})
		}
	}
	return ends, waiting
}

// hasNoChance reports whether a task that waits for an outage is certain to find no node, without a search.
func (q *queue) hasNoChance(wait failedstart.Wait) bool {
	probed, searched := q.outages[wait.Group]
	return wait.BacksOff || searched && (probed || !wait.ProbeDue)
}

// leaveInOutage is leaveWaiting for a task that waits for an outage. No node is kept free for it, unless the source
// works on that node.
func (q *queue) leaveInOutage(p *Planner, t *task.Task, wait failedstart.Wait) {
	if !wait.Shared {
		p.didNotFit(q, turn{task: t, share: q.share})
	}
	if p.c.choose(t, nil) == nil {
		p.capacityMatters = true
		q.skipNeed(p.sn, t)
		return
	}
	if q.outages == nil {
		q.outages = make(map[failedstart.Group]bool)
	}
	q.outages[wait.Group] = wait.ProbeDue
	q.skipForOutage(p, t)
}

// skipForOutage goes on to the next task even if that has the same need, because it may have another image.
func (q *queue) skipForOutage(p *Planner, t *task.Task) {
	p.capacityMatters = true
	p.detoured = true
	q.skipped++
	if q.skipped < failedstart.MaxWaiting {
		q.advance(p.sn, t)
	} else {
		q.skipNeed(p.sn, t)
	}
}

// explainOutage says that a task waits for the source of its image, or returns "".
func explainOutage(sn *state.Snapshot, h Hints, t *task.Task) string {
	wait, _ := viewOf(sn, h, h.Now).WaitOf(t)
	if !wait.Shared {
		return ""
	}
	const text = "it cannot start now (%s); ECS keeps trying until %s"
	return fmt.Sprintf(text, wait.Reason, wait.Until.UTC().Format(time.RFC3339))
}
