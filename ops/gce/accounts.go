package gce

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/api/cloudresourcemanager/v1"
	"google.golang.org/api/googleapi"
	"google.golang.org/api/iam/v1"
)

// Roles of the instances' accounts. Agents only look for control nodes. Control instances
// also create and delete agents, and label themselves.
const (
	agentRole   = "roles/compute.viewer"
	controlRole = "roles/compute.instanceAdmin.v1"
	// limitedRole stands for controlRole with the condition ownMachines. Google does not know this name.
	limitedRole = controlRole + " for the cluster's machines"
	// userRole, on the agents' account, lets control instances create instances with it.
	userRole = "roles/iam.serviceAccountUser"
)

// projectPermissions is the kind of the resource that blueprint.permissions returns.
const projectPermissions = "permissions in project"

// accounts returns the instances' service accounts and their permissions in the project.
func (bp *blueprint) accounts(ctx context.Context) []*resource {
	return []*resource{bp.serviceAccount(ctx, roleControl), bp.serviceAccount(ctx, roleAgent), bp.permissions(ctx), bp.useOfAgents(ctx)}
}

func member(email string) string { return "serviceAccount:" + email }

func (bp *blueprint) serviceAccount(ctx context.Context, role string) *resource {
	d, accounts := bp.d, bp.project.IAM.Projects.ServiceAccounts
	email, name := d.account(role), d.named(role)
	path := "projects/" + d.Project + "/serviceAccounts/" + email
	r := &resource{kind: "service account", name: name}
	r.look = func(ctx context.Context) (*found, error) {
		have, err := bp.readAccount(ctx, role)
		if have == nil {
			return nil, err
		}
		return &found{state: have.Email, foreign: have.Description != d.mark()}, nil
	}
	r.create = func(ctx context.Context) error {
		return bp.project.request(ctx, "create "+r.String(), func() error {
			_, err := accounts.Create("projects/"+d.Project, &iam.CreateServiceAccountRequest{AccountId: name,
				ServiceAccount: &iam.ServiceAccount{DisplayName: "ECS " + role + " instances of " + d.Name, Description: d.mark()}}).Context(ctx).Do()
			return err
		})
	}
	r.remove = func(ctx context.Context) error {
		return bp.project.request(ctx, "remove "+r.String(), func() error {
			_, err := accounts.Delete(path).Context(ctx).Do()
			return bp.aboutAccount(ctx, email, "delete", err)
		})
	}
	return r
}

// readAccount returns the service account for a role, or nil if it does not exist.
func (bp *blueprint) readAccount(ctx context.Context, role string) (have *iam.ServiceAccount, err error) {
	email := bp.d.account(role)
	err = bp.project.request(ctx, "look for service account "+bp.d.named(role), func() (err error) {
		have, err = bp.project.IAM.Projects.ServiceAccounts.Get("projects/" + bp.d.Project + "/serviceAccounts/" + email).Context(ctx).Do()
		return bp.aboutAccount(ctx, email, "get", err)
	})
	if missing(err) {
		return nil, nil
	}
	return have, err
}

// aboutAccount finds out what the error of a request about a service account means. IAM answers
// 403 if the caller lacks the permission, but also for a while after the account was created, and
// after it was deleted. The result is a 404 if the account is not in the project's list, and a
// temporary error if it is there and the caller has the permission for the method.
func (bp *blueprint) aboutAccount(ctx context.Context, email, method string, refusal error) error {
	if bad := new(googleapi.Error); !errors.As(refusal, &bad) || bad.Code != http.StatusForbidden {
		return refusal
	}
	listed := false
	err := bp.project.IAM.Projects.ServiceAccounts.List("projects/"+bp.d.Project).Pages(ctx, func(page *iam.ListServiceAccountsResponse) error {
		listed = listed || slices.ContainsFunc(page.Accounts, func(a *iam.ServiceAccount) bool { return a.Email == email })
		return nil
	})
	if err != nil {
		return err
	}
	if !listed {
		return &googleapi.Error{Code: http.StatusNotFound, Message: "the service account " + email + " does not exist"}
	}
	if lacking, err := bp.project.lacks(ctx, "iam.serviceAccounts."+method); err != nil || len(lacking) > 0 {
		return refusal
	}
	return fmt.Errorf("IAM has not finished creating or deleting the service account %s", email)
}

// ownMachines returns the condition of IAM that holds for the cluster's instances, and for the disks
// and templates of its agents. Conditions cannot see labels. A prefix is not enough either, because
// ecs-agent-control-abcdef belongs to the cluster "agent". So the rest of a name must have no hyphen,
// which takes two more tests without regular expressions. That makes 11 of the 12 operators that IAM allows.
func (d *Deployment) ownMachines() string {
	agent := d.named(roleAgent)
	var kinds []string
	for _, prefix := range []string{"/instances/" + d.named(roleControl), "/instances/" + agent, "/disks/" + agent, "/instanceTemplates/" + agent} {
		kinds = append(kinds, fmt.Sprintf(`resource.name.extract("%[1]s-{id}") != "" && resource.name.extract("%[1]s-{id}-") == "" && resource.name.extract("%[1]s--{id}") == ""`, prefix))
	}
	return strings.Join(kinds, " || ")
}

// permissions are the accounts' roles in the project's IAM policy, which also has other
// members.
func (bp *blueprint) permissions(ctx context.Context) *resource {
	projects, project := bp.project.Projects.Projects, bp.d.Project
	var policy *cloudresourcemanager.Policy
	get := func(ctx context.Context) (err error) {
		// Version 3 includes conditions, which would be lost otherwise.
		policy, err = projects.GetIamPolicy(project, &cloudresourcemanager.GetIamPolicyRequest{
			Options: &cloudresourcemanager.GetPolicyOptions{RequestedPolicyVersion: 3}}).Context(ctx).Do()
		return err
	}
	control, own := member(bp.d.account(roleControl)), bp.d.ownMachines()
	// The condition does not hold for lists, operations, the subnetwork and the image, so those need roles of their own.
	grants := []grant{{limitedRole, control}, {agentRole, control}, {networkUserRole, control}, {"roles/compute.imageUser", control},
		{agentRole, member(bp.d.account(roleAgent))}}
	return bp.policy(projectPermissions, project, grants, access{
		former: []grant{{controlRole, control}},
		get: func(ctx context.Context) ([]binding, error) {
			err := get(ctx)
			if err != nil {
				return nil, err
			}
			var all []binding
			for _, b := range policy.Bindings {
				if b.Role == controlRole && b.Condition != nil && b.Condition.Expression == own {
					all = append(all, binding{role: limitedRole, members: &b.Members})
					continue
				}
				all = append(all, binding{b.Role, &b.Members, b.Condition != nil})
			}
			return all, nil
		},
		add: func(g grant) {
			if i := slices.IndexFunc(policy.Bindings, func(b *cloudresourcemanager.Binding) bool { return b.Role == g.role && b.Condition == nil }); i >= 0 {
				policy.Bindings[i].Members = append(policy.Bindings[i].Members, g.member) // it was added for the other account
				return
			}
			b := &cloudresourcemanager.Binding{Role: g.role, Members: []string{g.member}}
			if g.role == limitedRole {
				b.Role, b.Condition = controlRole, &cloudresourcemanager.Expr{Title: "Machines of " + bp.d.mark(), Expression: own}
			}
			policy.Bindings = append(policy.Bindings, b)
		},
		set: func(ctx context.Context) error {
			policy.Version = 3
			policy.Bindings = slices.DeleteFunc(policy.Bindings, func(b *cloudresourcemanager.Binding) bool { return len(b.Members) == 0 })
			_, err := projects.SetIamPolicy(project, &cloudresourcemanager.SetIamPolicyRequest{Policy: policy}).Context(ctx).Do()
			return err
		},
	})
}

// useOfAgents lets control instances create instances with the agents' account.
func (bp *blueprint) useOfAgents(ctx context.Context) *resource {
	accounts := bp.project.IAM.Projects.ServiceAccounts
	email := bp.d.account(roleAgent)
	path := "projects/" + bp.d.Project + "/serviceAccounts/" + email
	var policy *iam.Policy
	return bp.policy("permission to use account", bp.d.named(roleAgent), []grant{{userRole, member(bp.d.account(roleControl))}}, access{
		get: func(ctx context.Context) (all []binding, err error) {
			if policy, err = accounts.GetIamPolicy(path).OptionsRequestedPolicyVersion(3).Context(ctx).Do(); err != nil {
				return nil, bp.aboutAccount(ctx, email, "getIamPolicy", err)
			}
			for _, b := range policy.Bindings {
				all = append(all, binding{b.Role, &b.Members, b.Condition != nil})
			}
			return all, nil
		},
		add: func(g grant) {
			policy.Bindings = append(policy.Bindings, &iam.Binding{Role: g.role, Members: []string{g.member}})
		},
		set: func(ctx context.Context) error {
			policy.Version = 3
			policy.Bindings = slices.DeleteFunc(policy.Bindings, func(b *iam.Binding) bool { return len(b.Members) == 0 })
			_, err := accounts.SetIamPolicy(path, &iam.SetIamPolicyRequest{Policy: policy}).Context(ctx).Do()
			return bp.aboutAccount(ctx, email, "setIamPolicy", err)
		},
	})
}
