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

// checkDeployment checks the files, zones, machine type, image, repositories and subnet that deployment.json
// names. It returns an error only if the project can't be reached or the subnet can't be used.
func (pf *preflight) checkDeployment(ctx context.Context, p *Packages) error {
	known := len(pf.d.Warnings)
	_, err := pf.d.PublicFiles("")
	for _, w := range pf.d.Warnings[known:] {
		pf.project.say("warning: %s", w)
	}
	pf.add(errors.Join(err, p.fit(pf.d), pf.d.Setup.load(pf.d.Image)))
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
	pf.add(pf.catalog.checkImage(ctx, o.machineType))
	pf.checkRepositories(ctx)
	if err := pf.checkNetwork(ctx); err != nil {
		return pf.stop(err)
	}
	return nil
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
