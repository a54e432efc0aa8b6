package gce

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"
	"google.golang.org/api/compute/v1"

	"ecs/internal/pki/clusterfiles"
)

// Create makes what the cluster lacks, up to its instances, which then make the cluster
// by themselves. With dryRun it only says what it would do. It returns the public address;
// "" if there is none yet.
func (m *Manager) Create(ctx context.Context, p *Packages, dryRun bool) (address string, err error) {
	if err := m.check(p); err != nil {
		return "", err
	}
	if err := m.project.begin(ctx); err != nil {
		return "", err
	}
	all, err := m.Instances(ctx)
	if err != nil {
		return "", err
	}
	if _, missing := os.Stat(m.d.AuthorityFile()); missing == nil && len(ofRole(all, roleControl)) == 0 {
		m.project.say("all control nodes of the earlier cluster %s are gone, and its tasks with them: this creates a new cluster", m.d.Name)
	}
	first, err := m.firstKey(all, dryRun)
	if err != nil {
		return "", err
	}
	for _, r := range m.blueprint.foundation(ctx) {
		if err := m.project.ensure(ctx, r, dryRun); err != nil {
			return "", err
		}
	}
	if address, err = m.Address(ctx); err != nil {
		return "", err
	}
	control, agent, err := m.prepare(ctx, p, address, first, dryRun)
	if err != nil {
		return "", err
	}
	return address, m.populate(ctx, all, control, agent, dryRun)
}

// check reads all files before anything is made.
func (m *Manager) check(p *Packages) error {
	known := len(m.d.Warnings)
	_, err := m.d.PublicFiles("")
	for _, w := range m.d.Warnings[known:] {
		m.project.say("warning: %s", w)
	}
	return errors.Join(err, p.fit(m.d))
}

// firstKey returns the first admin key. It draws one only for a new cluster.
func (m *Manager) firstKey(all []*Instance, dryRun bool) (clusterfiles.Credentials, error) {
	if dryRun || len(all) > 0 {
		return m.d.FirstKey()
	}
	return m.d.drawFirstKey()
}

// prepare uploads the packages and settings, and makes the instance templates.
func (m *Manager) prepare(ctx context.Context, p *Packages, address string, first clusterfiles.Credentials, dryRun bool) (control, agent *compute.InstanceTemplate, err error) {
	files, err := m.d.PublicFiles(address)
	if err != nil {
		return nil, nil, err
	}
	packages := m.d.packagesBucket() + "/" + p.folder
	control, err = m.d.template(machine{role: roleControl, packages: packages, firstKey: firstKeyAttribute(first), settings: hashOf(files)})
	if err != nil {
		return nil, nil, err
	}
	if agent, err = m.d.template(machine{role: roleAgent, packages: packages}); err != nil {
		return nil, nil, err
	}
	if !dryRun {
		if err := errors.Join(m.store.upload(ctx, p), m.store.publish(ctx, files)); err != nil {
			return nil, nil, err
		}
	}
	for _, t := range []*compute.InstanceTemplate{control, agent} {
		if err := m.project.ensure(ctx, m.blueprint.templateResource(ctx, t), dryRun); err != nil {
			return nil, nil, err
		}
	}
	return control, agent, nil
}

// hashOf returns a hash of the control nodes' files, so that changed ones are a reason to
// replace the instances.
func hashOf(files map[string][]byte) string {
	sum := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		fmt.Fprintf(sum, "%s %d\n%s", name, len(files[name]), files[name])
	}
	return hex.EncodeToString(sum.Sum(nil)[:8])
}

// Address returns the cluster's public address, or "" if there is none yet.
func (m *Manager) Address(ctx context.Context) (string, error) {
	f, err := m.blueprint.address(ctx).look(ctx)
	if err != nil || f == nil {
		return "", err
	}
	return f.state, nil
}

// populate creates the instances that are missing, and puts the control instances behind
// the load balancer.
func (m *Manager) populate(ctx context.Context, all []*Instance, control, agent *compute.InstanceTemplate, dryRun bool) error {
	scale, err := m.firstScale(ctx, agent.Name, dryRun)
	if err != nil {
		return err
	}
	older := slices.DeleteFunc(slices.Clone(all), func(i *Instance) bool { return i.madeFrom(control) || i.madeFrom(agent) })
	if len(older) > 0 {
		m.project.say("%d of %d machines have other packages or settings than these: `ecsctl dep upgrade %s` replaces them", len(older), len(all), m.d.Path)
	}
	if dryRun {
		controls, agents := m.d.missing(all, scale)
		if controls+agents > 0 {
			m.project.say("would create %d instances (%s), %d of them with a control node", controls+agents, m.d.MachineType, controls)
		}
		return nil
	}
	if !slices.ContainsFunc(ofRole(present(all), roleControl), func(i *Instance) bool { return i.Founder || i.Authority != "" }) {
		// It has a fixed name, so that two commands at the same time make only one.
		c := &crowd{machines: m.machines, present: present(all)}
		if err := errors.Join(c.add(ctx, control, true), m.project.settle(ctx)); err != nil {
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
		making.Go(func() error { return c.add(ctx, control, false) })
	}
	for range agents {
		making.Go(func() error { return c.add(ctx, agent, false) })
	}
	err = making.Wait()
	for _, zone := range m.d.Zones {
		err = errors.Join(err, m.machines.join(ctx, zone, c.present))
	}
	return err
}

// present returns the instances that run, or will.
func present(all []*Instance) []*Instance {
	return slices.DeleteFunc(slices.Clone(all), func(i *Instance) bool { return i.ends() })
}

// missing returns how many instances to create. A running cluster creates agents itself.
func (d *Deployment) missing(all []*Instance, scale Scale) (controls, agents int) {
	all = present(all)
	if !slices.ContainsFunc(all, func(i *Instance) bool { return i.Authority != "" }) {
		agents = max(0, scale.Min-len(ofRole(all, roleAgent)))
	}
	return max(0, d.ControlNodes-len(ofRole(all, roleControl))), agents
}

// firstScale returns the wanted number of agents. It is set when the cluster is created,
// and from then on changed only by `ecsctl dep scale`.
func (m *Manager) firstScale(ctx context.Context, template string, dryRun bool) (Scale, error) {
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
	if dryRun {
		return first, nil
	}
	return first, m.store.setScale(ctx, first)
}
