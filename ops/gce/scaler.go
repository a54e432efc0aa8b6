package gce

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/api/compute/v1"

	"ecs/internal/wait"
	"ecs/ops/drain"
	"ecs/proto/api"
)

// Fleet is what runs on the instances, as the cluster sees it. *api.Client implements it.
type Fleet interface {
	drain.Cluster
	Node(ctx context.Context, id string) (*api.Node, error)
	Cluster(ctx context.Context) (*api.Cluster, error)
	Nodes(ctx context.Context) ([]api.Node, error)
	Drain(ctx context.Context, node string, drain bool) (*api.Node, error)
	Leave(ctx context.Context, node string, force bool) (*api.Leaving, error)
}

// Scaler keeps the number of agents within the Scale, replaces lost and unfit ones and those
// of an older template. One runs on each control instance, and only the leader's acts.
type Scaler struct {
	project  *project
	store    *objectStore
	machines *machines
	setups   *setupWatch
	fleet    Fleet
	leads    bool                 // in the last step
	canGrow  bool                 // in the last step in which it led
	term     uint64               // of Raft, in the last step in which it led
	worked   map[string]time.Time // see agent.worked, by name of the instance
	recent   []sample             // of the last calmFor, since this control node leads
	outage   outage               // in the last step in which it led
	halt     *Halt                // in the last step in which it led
	moves    evacuations
}

// sample is how many agents were needed at a time.
type sample struct {
	at     time.Time
	agents int
}

// NewScaler returns a Scaler. fleet is the local control node.
func NewScaler(m *Manager, fleet Fleet) *Scaler {
	return &Scaler{project: m.project, store: m.store, machines: m.machines, setups: m.setups, fleet: fleet, worked: map[string]time.Time{}}
}

const (
	stepEvery = 5 * time.Second
	// afterError is the pause after an error, such as an exhausted quota, that rarely ends
	// sooner.
	afterError = time.Minute
)

// Run acts until ctx ends. After each step it calls report with the error of the leading Scaler,
// or with "" if that has none, and with whether that can add an agent.
func (s *Scaler) Run(ctx context.Context, report func(ctx context.Context, failure string, canGrow bool) error) error {
	defer s.moves.wait()
	hasSubnet := !s.project.d.subnet.shared
	for {
		pause := stepEvery
		err := s.Step(ctx)
		if err == nil && s.leads && !hasSubnet {
			err = s.store.confirmSubnet(ctx)
			hasSubnet = err == nil
		}
		if err == nil || s.leads {
			err = errors.Join(err, s.share(ctx, scalerErrorOf(err), report))
		}
		if err != nil && ctx.Err() == nil {
			s.project.say("%v; trying again in %s", err, afterError)
			pause = afterError
		}
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// share passes the result of the leader's step on through the bucket, so that every control node
// can show it. own is this Scaler's result.
func (s *Scaler) share(ctx context.Context, own *ScalerError, report func(context.Context, string, bool) error) error {
	if s.leads {
		can := s.canGrow && own == nil
		own = cmp.Or(own, s.halt.summary())
		return errors.Join(report(ctx, own.String(), can), s.store.setScalerError(ctx, own), s.store.setCanGrow(ctx, can))
	}
	leaders, err := s.store.scalerError(ctx)
	if err != nil {
		return err
	}
	can, err := s.store.canGrow(ctx)
	if err != nil {
		return err
	}
	return report(ctx, leaders.String(), can)
}

// Step compares the agents with the Scale once and takes the next step with each. It does
// nothing if the control node is not the leader. Moves of sandboxes continue after it has returned.
func (s *Scaler) Step(ctx context.Context) error {
	before := s.outage.scopes
	scale, demand, agents, err := s.observe(ctx)
	if err != nil || scale == nil {
		// Nobody knows what the agents did meanwhile.
		clear(s.worked)
		s.recent = nil
		return err
	}
	if !slices.Equal(before, s.outage.scopes) {
		s.recent = nil // the samples count the agents of other zones
	}
	if err := s.guard(ctx, scale, agents); err != nil {
		return err
	}
	s.halt, scale.Min = scale.Halt, scale.least()
	full := scale.Max
	*scale = s.outage.remainder(*scale, len(agents))
	s.machines.d.Zones = scale.Zones
	s.canGrow = canGrow(agents, scale.Max)
	now := time.Now()
	want := s.wanted(agents, *scale, demand, now)
	p := decide(agents, want, scale.Max, now)
	if err := s.outage.record(ctx, s.store, agents, p.create, scale.Zones); err != nil {
		return err
	}
	if err = s.carryOut(ctx, p, scale, agents); err == nil && want == scale.Max && want+s.outage.working < full {
		return fmt.Errorf("more agents could exceed the maximum of %d: %w", full, s.outage.scopes)
	}
	return err
}

// wanted returns the number of agents for the present tasks, within the scale. More are
// wanted at once, fewer only when they were enough for calmFor.
func (s *Scaler) wanted(agents []*agent, scale Scale, demand api.Demand, now time.Time) int {
	present := staying(agents, now)
	if len(s.recent) == 0 { // nothing is known of the time before
		s.recent = append(s.recent, sample{now, len(present)})
	}
	s.recent = append(s.recent, sample{now, needed(present, toMove(agents), demand)})
	s.recent = slices.DeleteFunc(s.recent, func(x sample) bool { return now.Sub(x.at) > calmFor })
	most := 0
	for _, x := range s.recent {
		most = max(most, x.agents)
	}
	return min(max(most, scale.Min), scale.Max)
}

// observe returns what a step depends on. scale is nil if there is nothing to do here.
func (s *Scaler) observe(ctx context.Context) (scale *Scale, demand api.Demand, agents []*agent, err error) {
	cluster, err := s.fleet.Cluster(ctx)
	s.leads = err == nil && cluster.Leader == cluster.Node
	if err != nil {
		return nil, demand, nil, fmt.Errorf("ask the control node: %w", err)
	}
	if !s.leads {
		return nil, demand, nil, nil
	}
	s.term = cluster.Term
	scale, err = s.store.scale(ctx)
	if err != nil || scale == nil { // `ecsctl dep create` has not come so far
		return nil, demand, nil, err
	}
	// The Scaler beside the leader before may have begun something.
	if err = s.project.settle(ctx); err != nil && !Partial(err) {
		return nil, demand, nil, err
	}
	s.outage = outage{scopes: unreachableIn(err)}
	if agents, err = s.agents(ctx, scale); err != nil && !Partial(err) {
		return nil, demand, nil, err
	}
	s.outage.scopes.Add(unreachableIn(err)...)
	return scale, cluster.Demand, agents, s.assess(ctx, &s.outage, agents)
}

// agents returns the instances that only run an agent, with what the cluster knows of them.
// If the error is Partial, the result has those of the reachable zones.
func (s *Scaler) agents(ctx context.Context, scale *Scale) ([]*agent, error) {
	instances, incomplete := s.machines.list(ctx)
	if incomplete != nil && !Partial(incomplete) {
		return nil, incomplete
	}
	byName, err := nodesByName(ctx, s.fleet)
	if err != nil {
		return nil, err
	}
	var all []*agent
	worked := map[string]time.Time{}
	for _, i := range ofRole(instances, roleAgent) {
		a := &agent{Instance: i, node: byName[i.Name], current: i.of(scale.Template)}
		a.worked = s.worked[i.Name]
		if a.worked.IsZero() || a.works() {
			a.worked = time.Now()
		}
		worked[i.Name] = a.worked
		all = append(all, a)
	}
	s.worked = worked
	s.setups.judge(ctx, all)
	return all, incomplete
}

func (s *Scaler) carryOut(ctx context.Context, p plan, scale *Scale, agents []*agent) error {
	s.moves.begin(ctx, s.fleet, p.move, func(a *agent) time.Duration {
		if a.current && a.works() && len(agents) <= scale.Max { // it goes only to save money
			return restFor
		}
		return 0
	}, s.project.say)
	var acting errgroup.Group
	each := func(agents []*agent, act func(*agent) error) {
		for _, a := range agents {
			acting.Go(func() error { return act(a) })
		}
	}
	each(p.recall, func(a *agent) error { return s.recall(ctx, a) })
	each(p.choose, func(a *agent) error { return s.choose(ctx, a) })
	each(p.drain, func(a *agent) error { _, err := s.fleet.Drain(ctx, a.node.ID, true); return s.told(a, "drain", err) })
	each(p.leave, func(a *agent) error { _, err := s.fleet.Leave(ctx, a.node.ID, false); return s.told(a, "leave", err) })
	each(p.delete, func(a *agent) error { return s.machines.deleteInstance(ctx, a.Instance) })
	acting.Go(func() error { return s.create(ctx, p.create, scale.inUse(), agents) })
	return acting.Wait()
}

// create adds n instances. A request that Google refuses is repeated for minutes, in which another
// control node may become the leader and fill the same room. So each attempt asks who leads.
func (s *Scaler) create(ctx context.Context, n int, template string, agents []*agent) error {
	leading, deposed := context.WithCancel(ctx)
	defer deposed()
	ms := *s.machines
	ms.beforeInsert = func() {
		if c, err := s.fleet.Cluster(leading); err != nil || c.Leader != c.Node || c.Term != s.term {
			deposed()
		}
	}
	c := &crowd{machines: &ms}
	for _, a := range agents {
		c.present = append(c.present, a.Instance)
	}
	t := &compute.InstanceTemplate{Name: template, Properties: &compute.InstanceProperties{Labels: map[string]string{labelRole: roleAgent}}}
	var making errgroup.Group
	for range n {
		making.Go(func() error { return c.add(leading, t, "") })
	}
	if err := making.Wait(); leading.Err() == nil {
		return err
	}
	return ctx.Err()
}

// choose marks an agent that is to go. Only one that was starting or taking tasks can be taken back, so that
// an operator's drain is never undone.
func (s *Scaler) choose(ctx context.Context, a *agent) error {
	how, why := forGood, ""
	if a.ready() || a.node == nil {
		how = asSurplus
	} else if !a.silent() && a.node.Unfit != "" {
		why = ", which is unhealthy: " + a.node.Unfit
	}
	s.project.say("removing agent %s%s", a.Name, why)
	return s.machines.setLeaving(ctx, a.Instance, how)
}

// recall takes a leaving agent back. Its label goes last, because without the label the next step
// would take the drain for an operator's.
func (s *Scaler) recall(ctx context.Context, a *agent) error {
	s.project.say("taking agent %s back", a.Name)
	if _, err := s.fleet.Drain(ctx, a.node.ID, false); err != nil {
		return s.told(a, "take tasks again", err)
	}
	return s.machines.setLeaving(ctx, a.Instance, "")
}

// told returns the error of a request to the cluster.
func (s *Scaler) told(a *agent, what string, err error) error {
	if err = leavingAlready(err); err != nil {
		return fmt.Errorf("have agent %s %s: %w", a.Name, what, err)
	}
	return nil
}

// leavingAlready ignores the refusal of a node that has left since it was listed, or is
// leaving now, or can't leave yet. The next step looks again.
func leavingAlready(err error) error {
	if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) || errors.Is(err, &api.Problem{Code: api.CodeMembership}) {
		return nil
	}
	return err
}
