package gce

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"
)

// Upgrade replaces every machine by one with these packages, the newest image and the present settings of
// deployment.json: the control instances one after the other, the leader last, and then
// the agents. It also adds, changes and removes pools. A machine is deleted when its tasks have ended and its
// sandboxes have moved. It can be interrupted and run again, also with other packages.
func (m *Manager) Upgrade(ctx context.Context, p *Packages, fleet Fleet, dryRun bool) error {
	next, err := m.checkUpgrade(ctx, p)
	if err != nil {
		return err
	}
	for _, r := range m.blueprint.adjustable(ctx) {
		if err := m.project.ensure(ctx, r, dryRun); err != nil {
			return err
		}
	}
	if !dryRun || m.d.subnet.shared { // otherwise the rules are not yet as they would be
		all, err := m.Instances(ctx)
		if err = cmp.Or(err, m.checkFirewall(ctx, all)); err != nil {
			return err
		}
	}
	if err := m.prepare(ctx, next, dryRun); err != nil {
		return err
	}
	all, err := m.Instances(ctx)
	if err == nil {
		all, err = m.removeFailed(ctx, all, nil, dryRun)
	}
	if err != nil {
		return err
	}
	if dryRun {
		m.wouldReplace(all, next)
		stored, err := m.store.presentScales(ctx)
		m.project.tellChanges(stored, m.d.pools.rollOut(stored, next), true)
		return err
	}
	r := &replacement{d: m.d, machines: m.machines, setups: m.setups, fleet: fleet, template: next.control, moves: newEvacuation()}
	err = m.await(ctx, func() (string, bool, error) {
		waits, err := r.step(ctx)
		return waits, waits == "", err
	})
	if err != nil {
		return err
	}
	// The pools change only now, because the Scaler of release 1.4.0 would take their machines for old ones of the default pool.
	err = m.store.changeScales(ctx, func(stored []*Scale) ([]*Scale, error) {
		scales := m.d.pools.rollOut(stored, next)
		m.project.tellChanges(stored, scales, false)
		return scales, nil
	})
	if err != nil {
		return err
	}
	if err := m.AwaitAgents(ctx, fleet); err != nil {
		return err
	}
	err = m.store.changeScales(ctx, func(stored []*Scale) ([]*Scale, error) {
		scales := m.d.pools.scales(stored)
		for _, s := range scales {
			s.Rollout, s.former = nil, nil
		}
		return scales, nil
	})
	if err != nil {
		return err
	}
	return m.tidy(ctx, next)
}

// checkUpgrade returns every obstacle to Upgrade, and what the new machines are made from.
func (m *Manager) checkUpgrade(ctx context.Context, p *Packages) (*release, error) {
	pf := m.preflight()
	if err := pf.checkDeployment(ctx, p); err != nil {
		return nil, err
	}
	stored, err := m.store.presentScales(ctx)
	if err != nil {
		return nil, pf.stop(err)
	}
	pf.checkRemovals(stored)
	all, err := m.Instances(ctx)
	if err != nil {
		return nil, pf.stop(err)
	}
	if !m.d.Setup.GVisor && slices.ContainsFunc(all, func(i *Instance) bool { return i.gvisor }) {
		m.project.say("warning: new machines no longer install gVisor. Without it, sandboxes in gVisor cannot move, " +
			"and keys with the quota isolation cannot run tasks; `ecsctl keys ls` shows those")
	}
	address, err := m.Address(ctx)
	pf.add(err)
	first, err := m.d.Local().FirstKey()
	pf.add(err)
	current := func(*Instance) bool { return false }
	next, err := newRelease(m.d, p, address, first)
	if pf.add(err); err == nil {
		current = next.made
	}
	m.blueprint.keepZonesOf(all)
	others := pf.checkResources(ctx, m.blueprint.adjustable(ctx))
	scales := m.d.pools.scales(stored)
	changes := replacing(m.d, all, current, scales)
	pf.checkChanges(ctx, changes, others)
	pf.warnOfMaximums(ctx, changes, scales, slices.DeleteFunc(all, func(i *Instance) bool { return !current(i) }))
	return next, pf.result(ctx)
}

// replacing returns the changes that an upgrade can't do without, in their order. A control
// instance is deleted only when its successor runs, whereas an agent may go first.
func replacing(d *Deployment, all []*Instance, current func(*Instance) bool, scales []*Scale) []change {
	controls, agents := ofRole(all, roleControl), ofRole(all, roleAgent)
	// An interrupted upgrade may have left a successor.
	ahead := len(controls) - d.ControlNodes
	changes := []change{{d.controlHardware(), max(0, -ahead)}}
	for n, old := range slices.DeleteFunc(controls, current) {
		if n >= ahead {
			changes = append(changes, change{d.controlHardware(), 1})
		}
		changes = append(changes, change{old.hardware, -1})
	}
	staying := map[string]int{}
	for _, i := range agents {
		if current(i) {
			staying[i.Pool]++
		} else {
			changes = append(changes, change{i.hardware, -1})
		}
	}
	for _, s := range scales {
		changes = append(changes, change{d.hardware(d.pools.named(s.Kind.Name)), max(0, s.Min-staying[s.Kind.Name])})
	}
	return changes
}

func (m *Manager) wouldReplace(all []*Instance, next *release) {
	for _, i := range all {
		if i.Role == roleAgent && next.agents[i.Pool] == nil {
			m.project.say("would drain and delete instance %s in %s", i.Name, i.Zone)
		} else if !next.made(i) {
			m.project.say("would replace instance %s in %s", i.Name, i.Zone)
		}
	}
}

func (i *Instance) madeFrom(t *compute.InstanceTemplate) bool {
	return i.Template == t.Properties.Labels[labelTemplate]
}

// tidy deletes the templates, the packages, the scripts, the permissions and the Cloud NAT that no machine
// uses any more, and takes the zones that the control nodes have left out of the load balancer.
func (m *Manager) tidy(ctx context.Context, used *release) error {
	all, err := m.Instances(ctx)
	if err != nil {
		return err
	}
	m.blueprint.keepZonesOf(all)
	for _, r := range m.blueprint.balancer(ctx) {
		if err := m.project.ensure(ctx, r, false); err != nil {
			return err
		}
	}
	if m.d.ExternalAddresses {
		if err := m.project.discard(ctx, m.blueprint.router(ctx), false); err != nil {
			return err
		}
	}
	templates, err := m.blueprint.templates(ctx)
	if err != nil {
		return err
	}
	for _, r := range m.blueprint.formerReaders(templates) {
		if err := m.project.discard(ctx, r, false); err != nil {
			return err
		}
	}
	for _, t := range templates {
		if !slices.ContainsFunc(used.templates(), func(u *compute.InstanceTemplate) bool { return u.Name == t.Name }) {
			if err := m.project.discard(ctx, m.blueprint.templateResource(ctx, t), false); err != nil {
				return err
			}
		}
	}
	return m.store.empty(ctx, m.d.packagesBucket(), func(name string) bool {
		isScript := slices.ContainsFunc(m.d.pools, func(p *pool) bool { return name == p.setup.object() })
		return !isScript && !strings.HasPrefix(name, used.packages.folder+"/")
	})
}
