package state

import (
	"slices"
	"time"

	"ecs/internal/task"
)

const (
	// The pause before a trial begins with firstTrial, and doubles with each failed one up to longestTrial.
	firstTrial, longestTrial = 5 * time.Second, time.Minute
	// A start that hangs holds its task up. The pause is therefore at least slowTrial times as long as the failed start has
	// taken, up to slowTrial times longestTrial.
	slowTrial = 5
	// A node keeps at most maxSetAside records, and maxOwnSetAside of one owner.
	maxSetAside, maxOwnSetAside = 64, 8
	// widenAt is for how many images of an owner the service must have failed on a node until the image no longer matters.
	widenAt = 3
)

// editSetAside replaces the records of a node by what edit makes of a copy of them.
func (c *change) editSetAside(id task.NodeID, edit func([]task.SetAside) []task.SetAside) {
	old := c.node(id)
	if old == nil {
		return
	}
	if all := edit(slices.Clone(old.SetAside)); !slices.Equal(all, old.SetAside) {
		n := *old
		n.SetAside = append([]task.SetAside(nil), all...) // an empty list is nil, as after a restore
		c.putNode(&n)
	}
}

// beginTrial postpones the next trial of a node that gets a task as one, so that a start which hangs is the only one.
func (c *change) beginTrial(t *task.Task, node task.NodeID) {
	c.editSetAside(node, func(all []task.SetAside) []task.SetAside {
		for i := range all {
			if s := &all[i]; s.Includes(t) && c.now.After(s.TrialAt.Add(-time.Second)) { // the proposer's time may be a little older than its decision
				s.TrialAt = c.now.Add(longestTrial)
			}
		}
		return all
	})
}

// nextTrial returns the time of the trial that follows so many failed ones, and a failed start of that duration.
func (c *change) nextTrial(failed int, took time.Duration) time.Time {
	return c.now.Add(max(min(firstTrial<<min(failed, 8), longestTrial), slowTrial*min(took, longestTrial)))
}

// isTrial reports whether the live attempt of a task shows if a record of its node still holds.
func isTrial(t *task.Task, s task.SetAside) bool {
	return s.Includes(t) && !t.Live().PlacedAt.Before(s.Since)
}

// noteFailedStart sets the time of the next trial if the live attempt of a task was one.
func (c *change) noteFailedStart(t *task.Task, r *task.Result) {
	c.editSetAside(t.Live().Node, func(all []task.SetAside) []task.SetAside {
		for i := range all {
			if s := &all[i]; isTrial(t, *s) {
				if r.Outcome == s.Outcome && r.Blame != task.BlameTask {
					s.Trials++
				}
				s.TrialAt = c.nextTrial(s.Trials, c.now.Sub(t.Live().PlacedAt))
			}
		}
		return all
	})
}

// noteStart is called when the program of a task's live attempt has started. Its node gets such work again, and the nodes of
// the disproved attempts are set aside.
func (c *change) noteStart(t *task.Task, disproved []int32) {
	if c.logVersion < LogVersionPassOn {
		return
	}
	c.editSetAside(t.Live().Node, func(all []task.SetAside) []task.SetAside {
		return slices.DeleteFunc(all, func(s task.SetAside) bool { return isTrial(t, s) })
	})
	for _, a := range t.PassedOn() {
		n := c.node(a.Node)
		if n == nil || n.Epoch != a.Epoch || n.SetAsideFor(t) || !slices.Contains(disproved, int32(a.Number)) {
			continue
		}
		s := task.SetAside{Work: task.WorkOf(t, a.Outcome), Outcome: a.Outcome, Reason: a.Reason, Since: c.now, TrialAt: c.nextTrial(0, a.EndedAt.Sub(a.PlacedAt))}
		c.editSetAside(a.Node, func(all []task.SetAside) []task.SetAside { return withRecord(all, s) })
	}
}

// withRecord adds a record to those of a node, within their limits.
func withRecord(all []task.SetAside, s task.SetAside) []task.SetAside {
	own := func(other task.SetAside) bool { return other.Owner == s.Owner }
	alike := func(other task.SetAside) bool {
		return own(other) && other.Outcome == task.Interrupted && other.Features == s.Features
	}
	count := func(is func(task.SetAside) bool) int { return len(all) - len(slices.DeleteFunc(slices.Clone(all), is)) }
	switch {
	case s.Outcome == task.Interrupted && count(alike)+1 >= widenAt:
		all, s.Image = slices.DeleteFunc(all, alike), ""
	case count(own) >= maxOwnSetAside:
		oldest := slices.IndexFunc(all, own)
		all = slices.Delete(all, oldest, oldest+1)
	case len(all) >= maxSetAside:
		all = all[1:]
	}
	return append(all, s)
}

// expireSetAside drops the records of a node for which no trial has come in time.
func (c *change) expireSetAside(node task.NodeID) {
	c.editSetAside(node, func(all []task.SetAside) []task.SetAside {
		return slices.DeleteFunc(all, func(s task.SetAside) bool { return !c.now.Before(s.Expires()) })
	})
}
