package gce

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/api/cloudresourcemanager/v1"
)

// preflight collects everything that would stop a command, and changes nothing. It reports only
// what is certain: if it can't read a policy or does not know a quota, the command goes ahead,
// and Google's own refusal has the remedy.
type preflight struct {
	project   *project
	catalog   *catalog
	blueprint *blueprint
	d         *Deployment

	found obstacles
	needs []string // the permissions that the changes need in the project
}

// obstacles is the error of a preflight.
type obstacles []error

// Error implements error.
func (all obstacles) Error() string {
	if len(all) == 1 {
		return all[0].Error()
	}
	text := fmt.Sprintf("nothing was changed, because of %d obstacles:", len(all))
	for _, err := range all {
		text += "\n- " + strings.ReplaceAll(err.Error(), "\n", "\n  ")
	}
	return text
}

// Unwrap lets errors.As find each obstacle.
func (all obstacles) Unwrap() []error { return all }

func (m *Manager) preflight() *preflight {
	return &preflight{project: m.project, catalog: m.catalog, blueprint: m.blueprint, d: m.d}
}

// add notes the obstacles in an error, which may be nil. Of the refusals that have the same
// remedy, such as those of a disabled API, it keeps the first.
func (pf *preflight) add(err error) {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, one := range joined.Unwrap() {
			pf.add(one)
		}
		return
	}
	if err != nil && !slices.ContainsFunc(pf.found, func(known error) bool {
		return err.Error() == known.Error() || remedyOf(err) != "" && remedyOf(err) == remedyOf(known)
	}) {
		pf.found = append(pf.found, err)
	}
}

// stop returns the obstacles so far, with one that makes further checks impossible.
func (pf *preflight) stop(err error) error {
	pf.add(err)
	return pf.found
}

// result checks the permissions that the other checks have asked for, and returns all obstacles.
func (pf *preflight) result(ctx context.Context) error {
	pf.checkPermissions(ctx)
	if ctx.Err() != nil || len(pf.found) == 0 {
		return ctx.Err()
	}
	return pf.found
}

// checkDeployment checks the files, zones, machine types, images, repositories and subnet that deployment.json
// names. It returns an error only if the project can't be reached or the subnet can't be used.
func (pf *preflight) checkDeployment(ctx context.Context, p *Packages) error {
	known := len(pf.d.Warnings)
	_, err := pf.d.PublicFiles("")
	for _, w := range pf.d.Warnings[known:] {
		pf.project.say("warning: %s", w)
	}
	pf.add(err)
	pf.add(errors.Join(pf.d.misspelled...))
	pf.d.pools = pf.d.listed.complete(pf.d)
	for _, kind := range pf.d.pools {
		pf.add(errors.Join(p.fit(kind.MachineType), kind.setup.load(kind.image)))
	}
	if err := pf.project.begin(ctx); err != nil {
		return pf.stop(err)
	}
	o, err := pf.catalog.offer(ctx, pf.d.MachineType)
	if err != nil {
		return pf.stop(err)
	}
	pf.add(o.serves(pf.d, min(pf.d.ControlNodes, defaultControlNodes)))
	o.complete(pf.d)
	// A zone that does not exist is one obstacle, and not one for each resource in it.
	pf.d.Zones = slices.DeleteFunc(slices.Clone(pf.d.Zones), func(zone string) bool { return !slices.Contains(o.region, zone) })
	for _, kind := range pf.d.pools {
		if err := pf.checkPool(ctx, kind); err != nil {
			return pf.stop(err)
		}
	}
	pf.checkRepositories(ctx)
	if err := pf.checkNetwork(ctx); err != nil {
		return pf.stop(err)
	}
	return nil
}

// checkPool checks the machine type, the GPUs and the images of a pool, and completes it. It returns an error only if
// Google does not answer.
func (pf *preflight) checkPool(ctx context.Context, p *pool) error {
	o, err := pf.catalog.offer(ctx, p.MachineType)
	if err != nil {
		return err
	}
	pf.add(p.blame(o.completePool(pf.d, p)))
	pf.add(p.blame(pf.catalog.checkImage(ctx, p, o.machineType)))
	if p.isDefault() || p.image != pf.d.Image {
		pf.tellImageRole(p.image)
	}
	pf.add(p.blame(pf.checkGPUs(ctx, p)))
	pf.checkDatasets(ctx, p)
	return nil
}

// tellImageRole says which role an image of another project needs. Only the owner of that project may grant it, and
// a pool that is empty at first would fail much later.
func (pf *preflight) tellImageRole(image string) {
	if project := privateImageProject(image, pf.d.Project); project != "" {
		pf.project.say("unless the image %s is public, the scaler needs a role in its project to create machines:\n"+
			"    gcloud projects add-iam-policy-binding %s --member %s --role roles/compute.imageUser",
			image, project, member(pf.d.account(roleControl)))
	}
}

// checkRemovals refuses to remove pools because of a key that may be a misspelled keyPools.
func (pf *preflight) checkRemovals(stored []*Scale) {
	if pf.d.listed == nil && len(pf.d.ignored) > 0 && len(stored) > 1 {
		pf.add(fmt.Errorf(`the cluster has pools, but %s lacks the key %s, and has the unknown key %q. Correct that, `+
			`or add "%[2]s": [] to remove all pools`, pf.d.Path, keyPools, pf.d.ignored[0]))
	}
}

// warnOfMaximums warns of each pool that cannot reach its maximum after the changes. have are the agents that stay.
func (pf *preflight) warnOfMaximums(ctx context.Context, changes []change, scales []*Scale, have []*Instance) {
	if len(pf.found) > 0 {
		return
	}
	for _, s := range scales {
		more := s.Max - max(s.Min, len(ofPool(have, s.Kind.Name)))
		if more <= 0 {
			continue
		}
		growth := change{pf.d.hardware(pf.d.pools.named(s.Kind.Name)), more}
		if err := pf.checkMachines(ctx, append(slices.Clip(changes), growth), nil); err != nil {
			pf.project.say("warning: the pool %s can't grow to %d machines: %v", s.Kind.Name, s.Max, err)
		}
	}
}

// checkResources checks that the resources can be made as wanted. It returns how much of the
// quotas the missing ones need.
func (pf *preflight) checkResources(ctx context.Context, all []*resource) amounts {
	need := amounts{}
	for _, r := range all {
		f, err := r.look(ctx)
		switch {
		case err != nil:
			pf.add(err)
		case f != nil:
			pf.add(pf.project.conflict(r, f))
			if r.kind == projectPermissions && len(f.differs) > 0 {
				pf.need(createPermissions[r.kind])
			}
		default:
			pf.need(createPermissions[r.kind])
			if r.kind == "service account" { // nobody can have a role on the account itself yet
				pf.need("iam.serviceAccounts.actAs")
			}
			if metric := resourceMetrics[r.kind]; metric != "" {
				need[metric]++
			}
		}
	}
	return need
}

func (pf *preflight) need(permission string) {
	if permission != "" && !slices.Contains(pf.needs, permission) {
		pf.needs = append(pf.needs, permission)
	}
}

// checkPermissions reports the missing permissions, with one obstacle for each role.
func (pf *preflight) checkPermissions(ctx context.Context) {
	if len(pf.needs) == 0 {
		return
	}
	lacking, _ := pf.project.lacks(ctx, pf.needs...) // without an answer, nothing is certain
	byRole := map[string][]string{}
	for _, permission := range lacking {
		role := roleFor(pf.d, permission)
		byRole[role] = append(byRole[role], permission)
	}
	for _, role := range slices.Sorted(maps.Keys(byRole)) {
		pf.add(&Fault{What: "permissions", Reason: "you lack " + strings.Join(byRole[role], ", "), Remedy: pf.project.howToGrant(role)})
	}
}

// checkChanges checks that this command may create the machines, and that the quotas suffice for
// them and for others, which is what the other resources need.
func (pf *preflight) checkChanges(ctx context.Context, changes []change, others amounts) {
	if slices.ContainsFunc(changes, func(c change) bool { return c.count > 0 }) {
		pf.need("compute.instances.create")
	}
	pf.add(pf.checkMachines(ctx, changes, others))
}

// checkMachines returns the obstacles that the organization and the quotas put in the way of
// anybody who makes these changes.
func (pf *preflight) checkMachines(ctx context.Context, changes []change, others amounts) error {
	var forbidden error
	if slices.ContainsFunc(changes, func(c change) bool { return c.count > 0 && c.external }) && pf.forbidsExternalAddresses(ctx) {
		forbidden = &Fault{What: "organization policy", Reason: externalAddressConstraint + " forbids external addresses on the machines", Remedy: pf.project.withoutAddresses()}
	}
	q, err := readQuotas(ctx, pf.project, pf.catalog)
	if err == nil {
		err = q.check(ctx, changes, others)
	}
	return errors.Join(forbidden, err)
}

func (pf *preflight) forbidsExternalAddresses(ctx context.Context) bool {
	var policy *cloudresourcemanager.OrgPolicy
	err := pf.project.request(ctx, "read the organization's policy", func() (err error) {
		policy, err = pf.project.Projects.Projects.GetEffectiveOrgPolicy("projects/"+pf.d.Project,
			&cloudresourcemanager.GetEffectiveOrgPolicyRequest{Constraint: externalAddressConstraint}).Context(ctx).Do()
		return err
	})
	// A list of allowed instances can't have ours, whose names are random.
	return err == nil && policy.ListPolicy != nil && (policy.ListPolicy.AllValues == "DENY" || len(policy.ListPolicy.AllowedValues) > 0)
}
