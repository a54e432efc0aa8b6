package gce

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/api/compute/v1"

	"ecs/proto/api"
)

// replacement replaces control instances that were not made from the template. It needs no
// state from earlier steps, so that it goes on after an interruption.
type replacement struct {
	d        *Deployment
	machines *machines
	setups   *setupWatch
	fleet    Fleet
	template *compute.InstanceTemplate
	moves    *evacuation // of the instance that is being replaced
	awaited  *agent      // the new instance that did not work in the last step
}

// fleetView is the cluster at one time.
type fleetView struct {
	*api.Cluster
	agents map[string]*api.Node // by name
}

// control returns the control node on an instance: its id, whether it has a vote, and
// whether it can be reached. id is "" if it is no member.
func (v *fleetView) control(i *Instance) (id string, votes, reachable bool) {
	for _, m := range v.Members {
		if m.Role == api.NodeControl && m.Name == i.Name {
			id, reachable = m.ID, true
		}
	}
	for _, voter := range v.Voters {
		if voter.ID == id || id == "" && voter.Name == i.Name {
			return voter.ID, voter.Voter, reachable
		}
	}
	return "", false, reachable
}

func (v *fleetView) votes() (n int) {
	for _, voter := range v.Voters {
		if voter.Voter {
			n++
		}
	}
	return n
}

func lookAt(ctx context.Context, fleet Fleet) (*fleetView, error) {
	c, err := fleet.Cluster(ctx)
	if err != nil {
		return nil, fmt.Errorf("get the state of the cluster: %w", err)
	}
	agents, err := nodesByName(ctx, fleet)
	return &fleetView{c, agents}, err
}

// step takes the next step, and returns what it waits for; "" if every control instance is
// replaced.
func (r *replacement) step(ctx context.Context) (waits string, err error) {
	all, err := r.machines.list(ctx)
	if err != nil {
		return "", err
	}
	view, err := lookAt(ctx, r.fleet)
	if err != nil {
		return "", err
	}
	controls := slices.DeleteFunc(ofRole(all, roleControl), func(i *Instance) bool { return i.Status == "STOPPING" })
	old := slices.DeleteFunc(slices.Clone(controls), func(i *Instance) bool { return i.madeFrom(r.template) })
	made := slices.DeleteFunc(slices.Clone(controls), func(i *Instance) bool { return !i.madeFrom(r.template) })
	if f := r.setups.firstFailure(ctx, made, view.agents); f != nil {
		return "", giveUp(r.d, f, "upgrade")
	}
	for _, i := range made {
		// Only the agent can tell whether the setup has left a machine that runs tasks.
		a := &agent{Instance: i, node: view.agents[i.Name]}
		if id, _, _ := view.control(i); id == "" || i.hasSetup() && len(old) > 0 && !a.works() {
			return r.await(a)
		}
	}
	r.awaited = nil
	if votes := view.votes(); votes < r.d.ControlNodes && len(controls) >= r.d.ControlNodes && !slices.ContainsFunc(old, func(i *Instance) bool { return i.Leaving }) {
		return fmt.Sprintf("waiting until %d control nodes vote; %d do", r.d.ControlNodes, votes), nil
	}
	// An interrupted run may have left a new one outside of its group.
	for _, zone := range r.d.Zones {
		if err := r.machines.join(ctx, zone, controls); err != nil {
			return "", err
		}
	}
	r.order(old, view)
	staying := controls
	switch {
	case len(controls) < r.d.ControlNodes: // one was lost
	case len(old) == 0:
		return "", nil
	case len(controls) > r.d.ControlNodes || old[0].Leaving:
		return r.sendAway(ctx, old[0], view)
	default:
		staying = slices.DeleteFunc(slices.Clone(controls), func(i *Instance) bool { return i == old[0] })
	}
	c := &crowd{machines: r.machines, present: staying}
	return "waiting until a new control node has joined", c.add(ctx, r.template, "")
}

// await waits for a new instance. It gives up at last if a Setup may have spoiled that.
func (r *replacement) await(a *agent) (waits string, err error) {
	a.worked = time.Now()
	if r.awaited != nil && r.awaited.Name == a.Name {
		a.worked = r.awaited.worked
	}
	r.awaited = a
	if f := a.overdue(time.Now()); f != nil && a.hasSetup() {
		return "", giveUp(r.d, f, "upgrade")
	}
	return fmt.Sprintf("waiting until the new control node %s has joined. If that takes more than 10 minutes, see its log (%s), "+
		"correct the cause, and run ecsctl dep upgrade again", a.Name, r.d.logOf(a.Instance)), nil
}

// order sorts the instances to replace: one that is leaving already first, then those whose
// control node is no member, then those whose agent does not work, the leader last.
func (r *replacement) order(old []*Instance, view *fleetView) {
	rank := func(i *Instance) int {
		id, _, _ := view.control(i)
		switch {
		case i.Leaving:
			return 0
		case id == "":
			return 1
		case id == view.Leader:
			return 4
		case !(&agent{node: view.agents[i.Name]}).works():
			return 2
		}
		return 3
	}
	slices.SortStableFunc(old, func(a, b *Instance) int { return cmp.Compare(rank(a), rank(b)) })
}

// sendAway takes the next step with an instance that is to go. First its agent finishes
// its tasks, has its sandboxes moved and leaves, then its control node, which accepts requests until the load
// balancer has noticed.
func (r *replacement) sendAway(ctx context.Context, i *Instance, view *fleetView) (waits string, err error) {
	if !i.Leaving {
		r.moves = newEvacuation()
		return "replacing " + i.Name, r.machines.setLeaving(ctx, i, forGood)
	}
	a := &agent{Instance: i, node: view.agents[i.Name]}
	id, _, reachable := view.control(i)
	switch {
	case !a.silent() && !a.node.Drain:
		_, err = r.fleet.Drain(ctx, a.node.ID, true)
		return "draining the agent on " + i.Name, err
	case a.movable():
		return r.moves.step(ctx, r.fleet, a, 0), nil
	case !a.silent() && a.node.Attempts > 0:
		return fmt.Sprintf("waiting until the tasks on %s have ended: %d", i.Name, a.node.Attempts), nil
	case !a.silent():
		return r.leave(ctx, "the agent on "+i.Name, a.node.ID, false)
	case id != "":
		return r.leave(ctx, "the control node on "+i.Name, id, !reachable)
	}
	return "deleting " + i.Name, r.machines.deleteInstance(ctx, i)
}

// leave asks a node to leave. The answer may be that it is leaving already, or why it can't
// leave now.
func (r *replacement) leave(ctx context.Context, what, id string, force bool) (waits string, err error) {
	refused := new(api.Problem)
	if _, err = r.fleet.Leave(ctx, id, force); errors.As(err, &refused) && refused.Code == api.CodeMembership {
		return fmt.Sprintf("waiting until %s has left: %s", what, refused.Detail), nil
	}
	return "waiting until " + what + " has left", leavingAlready(err)
}
