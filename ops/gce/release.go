package gce

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/api/compute/v1"

	"ecs/internal/pki/clusterfiles"
	"ecs/proto/api"
)

// release is everything that new machines are made from.
type release struct {
	packages *Packages
	files    map[string][]byte // certificates and settings of the control nodes
	control  *compute.InstanceTemplate
	agents   map[string]*compute.InstanceTemplate // by pool
}

// The values of Deployment.Runtime.
const runtimeAuto, runtimeDocker = "auto", "docker"

// newRelease describes the machines of a cluster with this public address and this first admin key.
func newRelease(d *Deployment, p *Packages, address string, first clusterfiles.Credentials) (r *release, err error) {
	r = &release{packages: p, agents: map[string]*compute.InstanceTemplate{}}
	if r.files, err = d.PublicFiles(address); err != nil {
		return nil, err
	}
	packages, runtime := d.packagesBucket()+"/"+p.folder, cmp.Or(d.Runtime, runtimeAuto)
	r.control, err = d.template(machine{role: roleControl, pool: d.pools.named(api.DefaultPool), packages: packages, runtime: runtime,
		firstKey: firstKeyAttribute(first), settings: hashOf(r.files)})
	if err != nil {
		return nil, err
	}
	for _, kind := range d.pools {
		if r.agents[kind.Name], err = d.template(machine{role: roleAgent, pool: kind, packages: packages, runtime: runtime}); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// templates returns that of the control instances, and then those of the pools.
func (r *release) templates() []*compute.InstanceTemplate {
	all := []*compute.InstanceTemplate{r.control}
	for _, name := range slices.Sorted(maps.Keys(r.agents)) {
		all = append(all, r.agents[name])
	}
	return all
}

// made reports whether an instance was made from the release.
func (r *release) made(i *Instance) bool { return slices.ContainsFunc(r.templates(), i.madeFrom) }

// prepare uploads the packages and settings, and makes the instance templates.
func (m *Manager) prepare(ctx context.Context, r *release, dryRun bool) error {
	if !dryRun {
		err := errors.Join(m.store.upload(ctx, r.packages), m.store.publish(ctx, r.files))
		for _, p := range m.d.pools {
			err = cmp.Or(err, m.store.uploadScript(ctx, &p.setup))
		}
		if err != nil {
			return err
		}
	}
	for _, p := range m.d.pools {
		if dryRun && p.setup.Script != "" {
			m.project.say("new machines of the pool %s would run %s", p.Name, p.setup.Script)
		}
	}
	if dryRun && m.d.Setup.GVisor {
		m.project.say("new machines would install gVisor")
	}
	for _, t := range r.templates() {
		if err := m.project.ensure(ctx, m.blueprint.templateResource(ctx, t), dryRun); err != nil {
			return err
		}
	}
	return nil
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
