package gce

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"

	"ecs/internal/pki/clusterfiles"
	"ecs/proto/api"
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
	if next, err = newRelease(m.d, p, address, first); err != nil {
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
	m.blueprint.keepZonesOf(all)
	others := pf.checkResources(ctx, m.blueprint.foundation(ctx))
	stored, err := m.blueprint.storedScales(ctx)
	pf.add(err)
	pf.checkRemovals(stored)
	scales := m.d.pools.scales(stored)
	changes := []change{{m.d.controlHardware(), missingControls(m.d, all)}}
	for _, s := range scales {
		changes = append(changes, change{m.d.hardware(m.d.pools.named(s.Kind.Name)), missingAgents(all, s)})
	}
	pf.checkChanges(ctx, changes, others)
	if len(all) == 0 {
		pf.warnOfMaximums(ctx, changes, scales, nil)
	}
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
	older := slices.DeleteFunc(slices.Clone(all), r.made)
	scales, err := m.firstScales(ctx, r, len(older) == 0, dryRun)
	if err != nil {
		return err
	}
	if len(older) > 0 {
		m.project.say("%d of %d machines have other packages or settings than these, or an older image: `ecsctl dep upgrade %s` replaces them", len(older), len(all), m.d.Path)
	}
	if dryRun {
		m.wouldPopulate(all, scales)
		return nil
	}
	if founds {
		c := &crowd{machines: m.machines, present: present(all)}
		if err := errors.Join(c.add(ctx, r.control, m.d.founderName()), m.project.settle(ctx)); err != nil {
			return err
		}
		if all, err = m.Instances(ctx); err != nil {
			return err
		}
	}
	c := &crowd{machines: m.machines, present: present(all)}
	var making errgroup.Group
	for range missingControls(m.d, all) {
		making.Go(func() error { return c.add(ctx, r.control, "") })
	}
	for _, p := range m.d.pools {
		own := c
		if !p.isDefault() { // each pool is spread over the zones by itself
			own = &crowd{machines: m.machines, present: ofPool(present(all), p.Name)}
		}
		for range missingAgents(all, scaleOf(scales, p.Name)) {
			making.Go(func() error { return p.blame(own.addIn(ctx, p.zones, r.agents[p.Name], "")) })
		}
	}
	err = making.Wait()
	for _, zone := range m.d.Zones {
		err = errors.Join(err, m.machines.join(ctx, zone, c.present))
	}
	return cmp.Or(err, m.checkFirewall(ctx, c.present))
}

func (m *Manager) wouldPopulate(all []*Instance, scales []*Scale) {
	controls := missingControls(m.d, all)
	if n := controls + missingAgents(all, scaleOf(scales, api.DefaultPool)); n > 0 {
		m.project.say("would create %d instances (%s), %d of them with a control node", n, m.d.MachineType, controls)
	}
	for _, p := range m.d.pools {
		if n := missingAgents(all, scaleOf(scales, p.Name)); n > 0 && !p.isDefault() {
			m.project.say("would create %d instances (%s) of the pool %s", n, p.MachineType, p.Name)
		}
	}
}

// present returns the instances that run, or will.
func present(all []*Instance) []*Instance {
	return slices.DeleteFunc(slices.Clone(all), func(i *Instance) bool { return i.ends() })
}

func missingControls(d *Deployment, all []*Instance) int {
	return max(0, d.ControlNodes-len(ofRole(present(all), roleControl)))
}

// missingAgents returns how many instances to create for a pool, whose scale may be nil. A running cluster creates agents itself.
func missingAgents(all []*Instance, s *Scale) int {
	if all = present(all); s == nil || formed(all) {
		return 0
	}
	return max(0, s.Min-len(ofPool(all, s.Kind.Name)))
}

// storedScales is objectStore.scales for a cluster whose bucket may not exist yet.
func (bp *blueprint) storedScales(ctx context.Context) ([]*Scale, error) {
	if f, err := bp.bucket(ctx, bp.d.controlBucket()).look(ctx); f == nil {
		return nil, err
	}
	return bp.store.scales(ctx)
}

// firstScales returns the wanted numbers of agents, and stores them. The pools of the file and their templates replace
// earlier ones only if the release is the sole one, which means that no machine has another. Otherwise that is the job
// of an upgrade.
func (m *Manager) firstScales(ctx context.Context, r *release, sole, dryRun bool) (scales []*Scale, err error) {
	choose := func(stored []*Scale) ([]*Scale, error) {
		if stored != nil && !sole {
			scales = stored
			scaleOf(scales, api.DefaultPool).Zones = m.d.Zones
			return scales, nil
		}
		scales = m.d.pools.scales(stored)
		for _, s := range scales {
			if template := r.agents[s.Kind.Name].Name; s.Template != template {
				s.Template, s.Rollout = template, nil
			}
		}
		m.project.tellChanges(stored, scales, dryRun)
		return scales, nil
	}
	if !dryRun {
		err = m.store.changeScales(ctx, choose)
		return scales, err
	}
	stored, err := m.blueprint.storedScales(ctx)
	if err != nil {
		return nil, err
	}
	return choose(stored)
}
