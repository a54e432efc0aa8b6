// Package place chooses a node for each pending task, and explains why a task has to
// wait.
//
// It is deterministic: the same snapshot, hints and time give the same result. It starts no
// goroutine and does not use the clock, Raft or gRPC. Its decisions are proposals:
// state.Place checks each of them again when it is applied.
//
// Owners take turns. The next one is the owner whose running tasks have the smallest share of the
// cluster, divided by the owner's weight. An owner whose next task would exceed a ceiling is
// skipped. Among the owner's tasks that fit on a node, the one with the highest priority is
// placed, and among equal ones the oldest. If too many other tasks overtake a task that does not
// fit (see passes.count), a node is kept free for it. GPUs have further rules for that; see gpus.go.
//
// The task's node is chosen by these rules, in this order:
//
//  1. The node must accept tasks, must be connected to the leader, must be in one of the
//     task's zones, must have the features (task.Features) that the task needs, must meet
//     its constraints, must not be reserved for another team, and must have enough free capacity.
//     A node of a pool that is only for tasks that need it, or that has another architecture than the
//     default pool, takes only the tasks that are exempt from that restriction (see package restrict).
//     It must have the task's data sets for the task's team, and must not have withdrawn them.
//     It must not have failed to start the task or a similar one (see package failedstart).
//  2. Nodes where an attempt of the task was lost or failed are used last. Other nodes in
//     a zone where a node was lost during an attempt come second to last.
//  3. Among the remaining nodes, those that are reserved for the task's team come first.
//     Next, a task without GPUs prefers the nodes without GPUs. Then the zone with the fewest live attempts is chosen.
//  4. In that zone, and among equal zones: a node with a suitable warm container, then the
//     emptiest node (or the fullest, if the task asks for that), then the lowest ID.
//  5. If that node would have to download the image, another one that is as good by the rules 1 and 2, its team and
//     its GPUs takes its place if it has less to download, and is not much busier (see imageSearch).
//  6. After 16 tasks of one image have gone to much busier nodes for a warm container or by rule 5, the next one goes
//     to the emptiest node. That node then has the image and warm containers too (see router.relieve).
package place

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"ecs/control/inventory"
	"ecs/control/place/failedstart"
	"ecs/control/state"
	"ecs/control/state/restrict"
	"ecs/internal/access"
	"ecs/internal/task"
)

// Hints are what the leader knows beyond the replicated state. They may be outdated.
type Hints struct {
	// Images has the images and stored layers of the nodes. If it is nil, placement ignores images.
	Images *inventory.Index
	// Warm is the number of warm containers by node and hash of their shape.
	Warm map[task.NodeID]map[uint64]int
	// Avoid are the nodes that are not connected to the leader. They get no new tasks.
	Avoid map[task.NodeID]bool
	// Failures has the recent failed starts. If it is nil, only each task's own attempts count.
	Failures *failedstart.Memory
	// Favours and Now are used only by Explain. A Planner has its own.
	Favours Favours
	Now     time.Time
}

// mostPids is the number of process IDs assumed for a node that reports none: Linux's PID_MAX_LIMIT.
const mostPids = 1 << 22

// cluster is the snapshot's nodes, with reservations that the snapshot does not contain
// yet.
type cluster struct {
	zones    []*zone // by live attempts, then name
	hosts    map[task.NodeID]*host
	list     []*host // all hosts, by ID
	aside    []*host // those that are set aside for some work
	usedWarm usedWarm
	images   *inventory.Index // see Hints
	bySlot   []*host          // those that accept tasks; the other elements are nil
	teams    map[string]int32 // a number from 1 on for each owner that has reserved nodes or pools
	total    task.Capacity    // of the nodes that are not lost and have not left
	released bool             // there may be more capacity than at the last call of Place
	changed  []*host          // hosts whose reservations have changed since that call
	steps    *int             // see Planner.Steps
	exempt   *exemptions
}

// moreCapacity reports whether any node may have more capacity than at the last call of Place.
func (c *cluster) moreCapacity() bool {
	for _, s := range c.changed {
		c.released = c.released || !s.offered.Fits(s.free) || s.free.Pids > s.offered.Pids
	}
	return c.released
}

// offerAll makes the present free capacity the baseline for moreCapacity.
func (c *cluster) offerAll() {
	for _, s := range c.changed {
		s.changed = false
	}
	c.changed, c.released = c.changed[:0], false
}

// zone is the nodes of one zone.
type zone struct {
	name  string
	live  int         // attempts on all nodes, including those that accept no new ones
	nodes *hostForest // the nodes that accept tasks
	// warmHosts are the nodes with warm containers, withWarm those with one of a shape. A
	// tree is created when its shape is first needed.
	warmHosts []*host
	withWarm  map[uint64]*hostForest
	// full are the needs for which no node had capacity. They are not tried again until
	// something is released.
	full map[need]bool
}

// maxFull limits zone.full, because callers choose the needs.
const maxFull = 1 << 14

// need is what a task needs of a node.
type need struct {
	reserved, whole task.Capacity // see task.Resources
	features        task.Features
	team            int32 // see host.team
	sparesGPUs      bool  // see searchGPUsLast
	exempt          restrict.Set
	constraints     string
	datasets        string // see task.Spec.DatasetsKey
}

func needOf(t *task.Task) need {
	s := &t.Spec
	return need{reserved: s.Resources.Reserved(), whole: s.Resources.Whole(), features: t.Features(),
		constraints: s.Placement.ConstraintsKey(), datasets: t.Spec.DatasetsKey(t.Owner)}
}

// teamOf returns host.team for a node.
func (c *cluster) teamOf(n *task.Node) int32 {
	if n.Team() == "" {
		return 0
	}
	owner := access.TeamOwner(n.Team())
	if c.teams[owner] == 0 {
		c.teams[owner] = int32(len(c.teams)) + 1
	}
	return c.teams[owner]
}

func newCluster(sn *state.Snapshot, h Hints, steps *int) *cluster {
	c := &cluster{hosts: make(map[task.NodeID]*host), teams: make(map[string]int32), released: true, steps: steps}
	c.exempt = &exemptions{pools: sn.Pools(), teams: c.teams, known: make(map[exemptionKey]restrict.Set)}
	for _, p := range sn.Pools() {
		c.teamOf(new(p.NewNode(""))) // even an empty pool of a team changes the exemptions of its tasks
	}
	byName := make(map[string]*zone)
	hosts := make(map[*zone][]*host)
	for n := range sn.Nodes() {
		z := byName[n.Zone]
		if z == nil {
			z = &zone{name: n.Zone, withWarm: make(map[uint64]*hostForest), full: make(map[need]bool)}
			byName[n.Zone] = z
			c.zones = append(c.zones, z)
		}
		z.live += n.Attempts
		s := &host{node: n, zone: z, rank: len(hosts[z]), team: c.teamOf(n), attempts: n.Attempts, slots: n.MaxTasks() - n.Attempts,
			features: task.AllFeatures &^ n.Lacks(task.AllFeatures), restrictions: restrict.Of(sn.Pools(), n)}
		c.exempt.matter = c.exempt.matter || s.restrictions != 0
		s.update()
		c.hosts[n.ID], c.list = s, append(c.list, s)
		if len(n.SetAside) > 0 {
			c.aside = append(c.aside, s)
		}
		if n.Status != task.Lost && n.Status != task.Left {
			c.total.MilliCPU += n.Capacity.MilliCPU
			c.total.Memory += n.Capacity.Memory
			c.total.GPUs += n.Capacity.GPUs
			c.total.Pids += cmp.Or(n.Capacity.Pids, mostPids)
		}
		if n.AcceptsTasks() && !h.Avoid[n.ID] {
			hosts[z] = append(hosts[z], s)
		}
	}
	for _, z := range c.zones {
		z.nodes = newHostForest(hosts[z], steps)
	}
	slices.SortFunc(c.zones, compareZones)
	c.setWarm(h.Warm)
	c.setImages(h.Images)
	return c
}

func compareZones(a, b *zone) int {
	if a.live != b.live {
		return a.live - b.live
	}
	return strings.Compare(a.name, b.name)
}

func hasRoom(n *task.Node, r task.Resources) bool {
	return n.HasCapacity(r) && n.Attempts < n.MaxTasks()
}

// choose returns a node that can take a task, or nil. It ignores images and warm containers.
func (c *cluster) choose(t *task.Task, only nodeFilter) *host {
	q := queryFor(t, 0, only, c.exempt)
	return c.search(t, &q)
}

// search returns the best node by the rules 1 to 4, or nil. It leaves in q what that node was chosen among.
func (c *cluster) search(t *task.Task, q *query) *host {
	q.avoidZones, q.avoid = previousPlaces(t)
	if s := c.searchOwnFirst(t, q); s != nil || len(q.avoid) == 0 {
		return s
	}
	q.avoidZones = nil
	if s := c.searchOwnFirst(t, q); s != nil {
		return s
	}
	q.avoid = nil
	return c.searchOwnFirst(t, q)
}

// lastHost returns the node on which a sandbox was paused, if it can resume there. That node has its layers.
func (c *cluster) lastHost(t *task.Task) *host {
	if !t.EndedSaved(t.LastAttempt()) {
		return nil
	}
	s := c.hosts[t.Attempt(t.LastAttempt()).Node]
	if s == nil || !s.takes(t, c.exempt) {
		return nil
	}
	return s
}

// previousPlaces returns where earlier attempts of the task ended badly: their nodes, and
// the zones in which a node was lost during an attempt. A failed program or a removed
// container does not count against the zone.
func previousPlaces(t *task.Task) (zones []string, nodes []task.NodeID) {
	for _, a := range t.Attempts {
		if a.Outcome == task.Paused { // it has ended well, so earlier trouble is over
			zones, nodes = nil, nil
			continue
		}
		if a.Returned() {
			continue
		}
		nodes = append(nodes, a.Node)
		if a.Outcome == task.NodeLost {
			zones = append(zones, a.Zone)
		}
	}
	return zones, nodes
}

// searchOwnFirst returns the best node that q does not avoid, or nil. It sets q.team.
func (c *cluster) searchOwnFirst(t *task.Task, q *query) *host {
	if q.team = c.teams[t.Owner]; q.team != 0 {
		if s := searchGPUsLast(c, q); s != nil {
			return s
		}
		q.team = 0
	}
	return searchGPUsLast(c, q)
}

// searchTeam returns the best of the nodes of q.team that q allows, or nil.
func (c *cluster) searchTeam(q *query) *host {
	var best candidate
	for _, z := range c.zones {
		if best.host != nil && z.live > best.host.zone.live {
			break // zones are sorted by live attempts
		}
		if !q.allowsZone(z) {
			continue
		}
		if found := z.search(q, c.usedWarm); found.host != nil && found.before(best, q.pack) {
			best = found
		}
	}
	return best.host
}

// candidate is the best node of one zone.
type candidate struct {
	host *host
	warm bool // it has a suitable warm container
}

// before reports whether a is better than b, the best of an equally busy zone.
func (a candidate) before(b candidate, pack bool) bool {
	switch {
	case b.host == nil:
		return true
	case a.warm != b.warm:
		return a.warm
	case a.host.share != b.host.share:
		return (a.host.share < b.host.share) != pack
	}
	return a.host.node.ID < b.host.node.ID
}

// search returns the zone's best node for a query.
func (z *zone) search(q *query, left usedWarm) candidate {
	if z.full[q.need] {
		return candidate{}
	}
	if q.shape != 0 {
		if s := z.hostsWithWarm(q.shape, left).best(q); s != nil {
			return candidate{host: s, warm: true}
		}
	}
	s := z.nodes.best(q)
	if s == nil && len(q.avoid) == 0 && q.only == nil {
		if len(z.full) >= maxFull {
			clear(z.full)
		}
		z.full[q.need] = true
	}
	return candidate{host: s}
}

// reserve reserves the resources for a decision.
func (c *cluster) reserve(s *host, r task.Resources) {
	s.decided = s.decided.Plus(1, s.node.Reserves(r))
	c.reservationsChanged(s, 1)
}

// release is the inverse of reserve.
func (c *cluster) release(s *host, r task.Resources) {
	s.decided = s.decided.Plus(-1, s.node.Reserves(r))
	clear(s.zone.full)
	c.reservationsChanged(s, -1)
}

// updateNode replaces a node's record by a newer one that differs only in the
// reservations and in what it is set aside for.
func (c *cluster) updateNode(s *host, n *task.Node) {
	more := n.Attempts - s.node.Attempts
	if len(n.SetAside) != len(s.node.SetAside) {
		c.aside, c.released = slices.DeleteFunc(c.aside, func(other *host) bool { return other == s }), true
		if len(n.SetAside) > 0 {
			c.aside = append(c.aside, s)
		}
	}
	s.node = n
	clear(s.zone.full)
	c.reservationsChanged(s, more)
}

// reservationsChanged updates everything that depends on a node's reservations. more is
// the change in the number of its attempts.
func (c *cluster) reservationsChanged(s *host, more int) {
	if !s.changed {
		s.changed, s.offered = true, s.free
		c.changed = append(c.changed, s)
	}
	s.attempts, s.slots = s.attempts+more, s.slots-more
	s.update()
	for _, at := range s.entries {
		at.tree.update(at.leaf)
	}
	s.zone.live += more
	// Only this zone can be out of order now.
	i := slices.Index(c.zones, s.zone)
	for ; i+1 < len(c.zones) && compareZones(c.zones[i], c.zones[i+1]) > 0; i++ {
		c.zones[i], c.zones[i+1] = c.zones[i+1], c.zones[i]
	}
	for ; i > 0 && compareZones(c.zones[i-1], c.zones[i]) > 0; i-- {
		c.zones[i-1], c.zones[i] = c.zones[i], c.zones[i-1]
	}
}
