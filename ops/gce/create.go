package gce

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"

	"ecs/internal/pki/clusterfiles"
)

// Create makes what the cluster lacks, up to its instances, which then make the cluster
// by themselves. With dryRun it only says what it would do. It returns the cluster's address;
// "" if there is none yet.
func (m *Manager) Create(ctx context.Context, p *Packages, dryRun bool) (address string, err error) {
	all, err := m.checkCreate(ctx, p)
	if err != nil {
		return "", err
	}
	if needsFounder(all) {
		if err := m.checkFounding(ctx, all); err != nil {
			return "", err
		}
	}
	if _, missing := os.Stat(m.d.Local().AuthorityFile); missing == nil && len(ofRole(all, roleControl)) == 0 {
		m.project.say("all control nodes of the earlier cluster %s are gone, and its tasks with them: this creates a new cluster", m.d.Name)
		m.project.say("results and backups of the earlier cluster stay in the bucket %s until you delete them or remove the cluster", m.d.resultsBucket())
	}
	first, err := m.firstKey(all, dryRun)
	if err != nil {
		return "", err
	}
	address, r, err := m.provide(ctx, p, all, first, dryRun)
	if err != nil {
		return "", err
	}
	if all, err = m.removeFailed(ctx, all, r, dryRun); err != nil {
		return "", err
	}
	return address, m.populate(ctx, all, r, needsFounder(all), dryRun)
}

func needsFounder(all []*Instance) bool {
	return !slices.ContainsFunc(ofRole(present(all), roleControl), func(i *Instance) bool { return i.Founder || i.Authority != "" })
}

// provide makes everything that new instances need. It returns the cluster's address, and what to make them from.
func (m *Manager) provide(ctx context.Context, p *Packages, all []*Instance, first clusterfiles.Credentials, dryRun bool) (address string, next *release, err error) {
	if err := (sharedVPC{m}).request(ctx, dryRun); err != nil {
		return "", nil, err
	}
	for _, r := range m.blueprint.foundation(ctx) {
		if err := m.project.ensure(ctx, r, dryRun); err != nil {
			return "", nil, err
		}
	}
	if address, err = m.Address(ctx); err != nil {
		return "", nil, err
	}
	if next, err = newRelease(m.d, p, all, address, first); err != nil {
		return "", nil, err
	}
	return address, next, m.prepare(ctx, next, dryRun)
}

// checkCreate returns every obstacle to Create, and the instances that exist.
func (m *Manager) checkCreate(ctx context.Context, p *Packages) ([]*Instance, error) {
	pf := m.preflight()
	if err := pf.checkDeployment(ctx, p); err != nil {
		return nil, err
	}
	all, err := m.Instances(ctx)
	if err != nil {
		return nil, pf.stop(err)
	}
	if len(all) == 0 {
		pf.add(errors.Join(m.d.misspelled...))
	}
	m.blueprint.keepZonesOf(all)
	others := pf.checkResources(ctx, m.blueprint.foundation(ctx))
	scale, err := m.firstScale(ctx, "", false, true)
	pf.add(err)
	controls, agents := m.d.missing(all, scale)
	pf.checkChanges(ctx, []change{{m.d.hardware(roleControl), controls}, {m.d.hardware(roleAgent), agents}}, others)
	return all, pf.result(ctx)
}

// firstKey returns the first admin key. It draws one only for a new cluster.
func (m *Manager) firstKey(all []*Instance, dryRun bool) (clusterfiles.Credentials, error) {
	if dryRun || len(all) > 0 {
		return m.d.Local().FirstKey()
	}
	return m.d.Local().drawFirstKey()
}

// Address returns the cluster's address, or "" if there is none yet.
func (m *Manager) Address(ctx context.Context) (string, error) {
	f, err := m.blueprint.address(ctx).look(ctx)
	if err != nil || f == nil {
		return "", err
	}
	return f.state, nil
}

// populate creates the instances that are missing, and puts the control instances behind
// the load balancer. With founds, the first of them makes a new cluster.
func (m *Manager) populate(ctx context.Context, all []*Instance, r *release, founds, dryRun bool) error {
	control, agent := r.control, r.agent
	older := slices.DeleteFunc(slices.Clone(all), r.made)
	scale, err := m.firstScale(ctx, agent.Name, len(older) == 0, dryRun)
	if err != nil {
		return err
	}
	if len(older) > 0 {
		m.project.say("%d of %d machines have other packages or settings than these, or an older image: `ecsctl dep upgrade %s` replaces them", len(older), len(all), m.d.Path)
	}
	if dryRun {
		controls, agents := m.d.missing(all, scale)
		if controls+agents > 0 {
			m.project.say("would create %d instances (%s), %d of them with a control node", controls+agents, m.d.MachineType, controls)
		}
		return nil
	}
	if founds {
		c := &crowd{machines: m.machines, present: present(all)}
		if err := errors.Join(c.add(ctx, control, m.d.founderName()), m.project.settle(ctx)); err != nil {
			return err
		}
		if all, err = m.Instances(ctx); err != nil {
			return err
		}
	}
	c := &crowd{machines: m.machines, present: present(all)}
	controls, agents := m.d.missing(all, scale)
	var making errgroup.Group
	for range controls {
		making.Go(func() error { return c.add(ctx, control, "") })
	}
	for range agents {
		making.Go(func() error { return c.add(ctx, agent, "") })
	}
	err = making.Wait()
	for _, zone := range m.d.Zones {
		err = errors.Join(err, m.machines.join(ctx, zone, c.present))
	}
	return cmp.Or(err, m.checkFirewall(ctx, c.present))
}

// present returns the instances that run, or will.
func present(all []*Instance) []*Instance {
	return slices.DeleteFunc(slices.Clone(all), func(i *Instance) bool { return i.ends() })
}

// missing returns how many instances to create. A running cluster creates agents itself.
func (d *Deployment) missing(all []*Instance, scale Scale) (controls, agents int) {
	all = present(all)
	if !formed(all) {
		agents = max(0, scale.Min-len(ofRole(all, roleAgent)))
	}
	return max(0, d.ControlNodes-len(ofRole(all, roleControl))), agents
}

// firstScale returns the wanted number of agents. It is set when the cluster is created,
// and from then on changed only by `ecsctl dep scale`. The template replaces an earlier one only if it is
// the sole one, which means that no machine has another. Otherwise that is the job of an upgrade.
func (m *Manager) firstScale(ctx context.Context, template string, sole, dryRun bool) (Scale, error) {
	agents := m.d.Nodes - m.d.ControlNodes
	first := Scale{Min: agents, Max: agents, Template: template, Zones: m.d.Zones}
	if dryRun {
		if f, err := m.blueprint.bucket(ctx, m.d.controlBucket()).look(ctx); f == nil {
			return first, err
		}
	}
	old, err := m.Scale(ctx)
	switch {
	case err != nil:
		return first, err
	case old != nil:
		first = *old
		first.Zones = m.d.Zones
	}
	if sole && first.Template != template {
		first.Template, first.Rollout = template, nil
	}
	if dryRun {
		return first, nil
	}
	return first, m.store.setScale(ctx, first)
}
