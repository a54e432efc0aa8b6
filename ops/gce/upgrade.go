package gce

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"
)

// Upgrade replaces every machine by one with these packages and the present settings of
// deployment.json: the control instances one after the other, the leader last, and then
// the agents. A machine is deleted when its tasks have ended. It can be interrupted and
// run again, also with other packages.
func (m *Manager) Upgrade(ctx context.Context, p *Packages, fleet Fleet, dryRun bool) error {
	if err := m.check(p); err != nil {
		return err
	}
	if err := m.project.begin(ctx); err != nil {
		return err
	}
	if _, err := m.store.presentScale(ctx); err != nil {
		return err
	}
	for _, r := range m.blueprint.balancer(ctx) { // deployment.json may name other zones
		if err := m.project.ensure(ctx, r, dryRun); err != nil {
			return err
		}
	}
	address, err := m.Address(ctx)
	if err != nil {
		return err
	}
	first, err := m.d.FirstKey()
	if err != nil {
		return err
	}
	control, agent, err := m.prepare(ctx, p, address, first, dryRun)
	if err != nil {
		return err
	}
	if dryRun {
		return m.wouldReplace(ctx, control, agent)
	}
	r := &replacement{d: m.d, machines: m.machines, fleet: fleet, template: control}
	err = m.await(ctx, func() (string, bool, error) {
		waits, err := r.step(ctx)
		return waits, waits == "", err
	})
	if err != nil {
		return err
	}
	scale, err := m.store.presentScale(ctx) // `ecsctl dep scale` may have run meanwhile
	if err != nil {
		return err
	}
	scale.Template, scale.Zones = agent.Name, m.d.Zones
	if err := m.store.setScale(ctx, *scale); err != nil {
		return err
	}
	if err := m.AwaitAgents(ctx, fleet); err != nil {
		return err
	}
	return m.tidy(ctx, p, control.Name, agent.Name)
}

func (m *Manager) wouldReplace(ctx context.Context, templates ...*compute.InstanceTemplate) error {
	all, err := m.Instances(ctx)
	for _, i := range all {
		if !slices.ContainsFunc(templates, i.madeFrom) {
			m.project.say("would replace instance %s in %s", i.Name, i.Zone)
		}
	}
	return err
}

func (i *Instance) madeFrom(t *compute.InstanceTemplate) bool {
	return i.Template == t.Properties.Labels[labelTemplate]
}

// tidy deletes the templates and packages that no machine uses any more.
func (m *Manager) tidy(ctx context.Context, p *Packages, used ...string) error {
	templates, err := m.blueprint.templates(ctx)
	if err != nil {
		return err
	}
	for _, t := range templates {
		if !slices.Contains(used, t.Name) {
			if err := m.project.discard(ctx, m.blueprint.templateResource(ctx, t), false); err != nil {
				return err
			}
		}
	}
	return m.store.empty(ctx, m.d.packagesBucket(), func(name string) bool { return !strings.HasPrefix(name, p.folder+"/") })
}
