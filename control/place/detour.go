package place

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

const (
	// A task that fails to start is placed by the usual rules at first, which favour broken nodes because those are empty. After
	// usualTries failures it goes only to a panel of nodes that are drawn by lot. If a twentieth of the nodes are broken, all
	// of a panel are for one task in 160,000.
	usualTries, panelSize = 2, 4
	// mistakeWaits is how long a task that has probably failed by its caller's mistake waits for room on another node. An item
	// waits longer, because its verdict may hold for its whole batch.
	mistakeWaits, itemMistakeWaits = 3 * time.Second, 30 * time.Second
	// oddRoomWaits replaces both if the node that has failed is likely to be broken; see hasOddRoom and contradicts.
	oddRoomWaits = 5 * time.Minute
	// repairTime is how long a node has to recover before it gets a task again whose start was interrupted there.
	repairTime = 2 * time.Second
	// firstReturn is how long a task waits for room on other nodes before a node that has failed it may try again, because
	// that may have recovered. Each further failure makes the wait four times as long.
	firstReturn = 10 * time.Second
	// maxWitnesses limits the nodes whose tasks are read for signs that a failure is no mistake.
	maxWitnesses = 64
)

// standing says how likely a node is to start a task. The lowest is the best.
type standing int

const (
	untried standing = iota
	interruptedOnce
	setAside
	ruledOut
)

// detour holds a task and its most recent consecutive failed starts. Most tasks have no failed starts.
type detour struct {
	task    *task.Task
	failed  []task.Attempt
	doubted map[task.NodeID]time.Time // these nodes count as set aside
}

func (d detour) standingOf(n *task.Node) standing {
	found := untried
	for i := range d.failed {
		if a := &d.failed[i]; a.Node == n.ID {
			if found != untried || a.Outcome != task.Interrupted {
				return ruledOut
			}
			found = interruptedOnce
		}
	}
	if _, doubted := d.doubted[n.ID]; doubted || n.SetAsideFor(d.task) {
		return setAside
	}
	return found
}

// mayWaitFor reports whether a node can run the task now or later. An unfit node counts, because a broken one would
// otherwise fail the whole queue while the engine of the only other one restarts.
func (d detour) mayWaitFor(n *task.Node) bool {
	return n.Status == task.Ready && !n.Drain && !n.IsLeaving() && permanentObstacle(n, d.task) == ""
}

// best returns the best standing of a node for which the task may wait.
func (d detour) best(sn *state.Snapshot) standing {
	best := ruledOut
	for n := range sn.Nodes() {
		if d.mayWaitFor(n) {
			if best = min(best, d.standingOf(n)); best == untried {
				break
			}
		}
	}
	return best
}

// mistake returns the first attempt that points to a mistake of the caller, or nil.
func (d detour) mistake(sn *state.Snapshot) *task.Attempt {
	for i := range d.failed {
		if a := &d.failed[i]; a.Outcome.LikelyMistake() {
			if n := sn.Node(a.Node); n == nil || !n.SetAsideFor(d.task) {
				return a
			}
		}
	}
	return nil
}

// nodeFilter says whether a task may be placed on a node. A nil filter allows all nodes.
type nodeFilter func(*task.Node) bool

func (f nodeFilter) allows(s *host) bool { return f == nil || f(s.node) }

// router keeps tasks away from the nodes that have failed to start them, or their like.
type router struct {
	*cluster
	sn        *state.Snapshot
	now       time.Time
	doubts    doubts
	downloads *downloads
}

// filter returns the nodes on which a task may be placed now.
func (r router) filter(t *task.Task) nodeFilter {
	d := detour{task: t, failed: t.PassedOn()}
	if r.doubts.note(d, r.now); len(d.failed) == 0 && len(r.doubts) > 0 {
		d.doubted = r.doubts[imageOf(t)]
	}
	if len(d.failed)+len(d.doubted) == 0 && !slices.ContainsFunc(r.aside, func(s *host) bool { return s.node.SetAsideFor(t) }) {
		return nil
	}
	best := d.best(r.sn)
	switch mistake := d.mistake(r.sn); {
	case best == ruledOut:
		return nil
	case mistake != nil && (best > interruptedOnce || r.waitedEnough(d, mistake)):
		return func(n *task.Node) bool { return !n.SetAsideFor(t) } // a second failure on the same node is final
	case best == interruptedOnce && r.within(d.failed[len(d.failed)-1].EndedAt, repairTime):
		return func(*task.Node) bool { return false }
	case mistake == nil && r.mayReturn(d):
		return func(n *task.Node) bool { return d.standingOf(n) <= best || !n.SetAsideFor(t) }
	case len(d.failed) >= usualTries:
		if panel := r.panel(d); len(panel) > 0 {
			return func(n *task.Node) bool { return slices.Contains(panel, n) }
		}
	}
	return func(n *task.Node) bool { return d.standingOf(n) <= best }
}

// within reports whether less than limit has passed since a time. A time far ahead is from a wrong clock, and must not hold a task up.
func (r router) within(since time.Time, limit time.Duration) bool {
	return r.now.Sub(since).Abs() < limit
}

// mayReturn reports whether a task has waited so long for other nodes that those which have failed it get another try.
func (r router) mayReturn(d detour) bool {
	if len(d.failed) == 0 {
		return false
	}
	last := d.failed[len(d.failed)-1]
	if r.within(last.EndedAt, firstReturn<<(2*(len(d.failed)-1))+last.EndedAt.Sub(last.PlacedAt)) {
		return false
	}
	// The choice would fall on the emptiest node, which is the one that has failed.
	return len(d.failed) >= usualTries && len(r.list) > usualTries+panelSize ||
		!slices.ContainsFunc(r.list, func(s *host) bool { return s.takes(d.task) && d.standingOf(s.node) == untried })
}

// waitedEnough reports whether the caller should now get the answer to a likely mistake, although other nodes have not been tried.
func (r router) waitedEnough(d detour, mistake *task.Attempt) bool {
	t, limit := d.task, mistakeWaits
	if t.Batch != "" {
		limit = itemMistakeWaits
	}
	ended := d.failed[len(d.failed)-1].EndedAt
	patient := r.within(ended, oddRoomWaits)
	if r.within(ended, limit) || patient && r.hasOddRoom(d, mistake.Node) {
		return false
	}
	read := 0
	for _, s := range r.list {
		if d.standingOf(s.node) > interruptedOnce || !d.mayWaitFor(s.node) {
			continue
		}
		if patient && mistake.Outcome == task.ImageNotFound && t.Spec.Pull != task.PullAlways && r.images.Has(s.slot, t.Spec.PinnedImage()) {
			return false
		}
		if read++; read > maxWitnesses {
			continue
		}
		for other := range r.sn.On(s.node.ID) {
			if (patient || inOneBatch(t, other)) && contradicts(other, t, mistake.Outcome) {
				return false
			}
		}
	}
	return true
}

func inOneBatch(a, b *task.Task) bool { return a.Batch != "" && a.Batch == b.Batch }

// contradicts reports whether a task on another node would fail too if the outcome of t were the caller's mistake.
func contradicts(other, t *task.Task, o task.Outcome) bool {
	switch {
	case !task.WorkOf(t, o).Includes(other):
		return false
	case o == task.StartFailed:
		return startOf(&t.Spec) == startOf(&other.Spec)
	}
	// Other tasks may have other credentials, or an image that the registry has since deleted.
	return inOneBatch(t, other) || o != task.ImageDenied && t.Spec.Pull != task.PullAlways
}

// hasOddRoom reports whether a node runs nothing although most of many others are full.
func (r router) hasOddRoom(d detour, node task.NodeID) bool {
	for t := range r.sn.On(node) {
		if t.State == task.Running {
			return false
		}
	}
	var full, free int
	for _, s := range r.list {
		switch {
		case !d.mayWaitFor(s.node):
		case s.fits(d.task.Spec.Resources):
			free++
		default:
			full++
		}
	}
	return full > max(free, panelSize)
}

var startSeed = maphash.MakeSeed()

// startOf returns a hash that is equal for tasks which start the same program of the same image in the same way.
func startOf(s *task.Spec) uint64 {
	return maphash.Comparable(startSeed, [...]string{s.PinnedImage(), cmp.Or(s.Entrypoint...), cmp.Or(s.Command...), s.User, s.Workdir})
}

// panel returns the members of a task's panel that have not tried it yet. The first member has the image if any node does,
// because it may be one that the operator has brought to only a few.
func (r router) panel(d detour) (members []*task.Node) {
	before, image := detour{task: d.task, failed: d.failed[:usualTries]}, d.task.Spec.PinnedImage()
	lot := sha256.Sum256(fmt.Append(nil, d.task.ID, d.failed[0].Number))
	draw := func(withImage bool) bool {
		from := int(binary.LittleEndian.Uint32(lot[4*len(members):]) % uint32(len(r.list)))
		for i := range r.list {
			s := r.list[(from+i)%len(r.list)]
			if (!withImage || r.images.Has(s.slot, image)) && !slices.Contains(members, s.node) && before.standingOf(s.node) == untried && d.mayWaitFor(s.node) {
				members = append(members, s.node)
				return true
			}
		}
		return false
	}
	draw(true)
	for len(members) < panelSize && draw(false) {
	}
	return slices.DeleteFunc(members, func(n *task.Node) bool { return d.standingOf(n) != untried })
}

// trial returns a node that is set aside for a new task and should try it all the same, or nil.
func (r router) trial(t *task.Task) *host {
	if len(t.Attempts) > 0 {
		return nil
	}
	early := func(s task.SetAside) bool {
		return s.Includes(t) && r.now.Before(s.TrialAt) && r.within(s.TrialAt, 10*time.Minute)
	}
	for _, s := range r.aside {
		// A decision that the snapshot lacks may be a trial already.
		if s.node.SetAsideFor(t) && !slices.ContainsFunc(s.node.SetAside, early) && s.decided == (task.Capacity{}) && s.takes(t) {
			return s
		}
	}
	return nil
}

// hasRoute reports whether route would find a node. Unlike route, it does not count the task as placed.
func (r router) hasRoute(t *task.Task) bool {
	return r.trial(t) != nil || r.choose(t, r.filter(t)) != nil
}

// route returns the node for a task of a shape, or nil.
func (r router) route(t *task.Task, shape uint64) *host {
	if s := r.trial(t); s != nil {
		return s
	}
	q := queryFor(t, shape, r.filter(t))
	if s := r.lastHost(t); s != nil && q.only.allows(s) {
		return s
	}
	usual := r.search(t, &q)
	switch {
	case usual == nil:
		return nil
	case r.hasWarm(usual, shape):
		return r.relieve(t, q, usual)
	case r.images == nil:
		return usual
	}
	if near := r.nearImage(t, &q, usual); near != usual {
		return r.relieve(t, q, near)
	}
	return usual
}
