package gce

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/api/cloudresourcemanager/v1"

	gcefake "ecs/test/fake/gce"
)

// roleColumns has the keys of a deployment for each column of the manual's table of roles. Together they
// ask for every kind of resource.
var roleColumns = map[string]string{
	"own network":     `, "external_addresses": false`,
	"existing subnet": `, "subnetwork": "apps"`,
	"Shared VPC":      `, "subnetwork": "projects/host-project/regions/europe-west1/subnetworks/apps", "internal": true`,
}

func documentedRoles(t *testing.T, column string) []string {
	t.Helper()
	roles, err := gcefake.DocumentedRoles("../..", column)
	if err != nil {
		t.Fatal(err)
	}
	return roles
}

// cloudWithRoles returns a project in which the operator is a user with only these roles. The owner of
// its Shared VPC has already let the operator use the subnet.
func cloudWithRoles(t *testing.T, roles []string) *cloud {
	t.Helper()
	c := newCloud(t, gcefake.Config{OperatorRoles: roles, Quotas: map[string]float64{"SSD_TOTAL_GB": 1000},
		Repositories: []string{"projects/demo-project/locations/europe-west1/repositories/apps"}})
	c.login = userLogin(t, gcefake.RefreshToken)
	for _, project := range []string{"demo-project", "host-project"} {
		c.AddNetwork(gcefake.Network{Project: project, Name: "company", Subnetwork: "apps", Region: "europe-west1", Range: "10.8.0.0/24"})
	}
	c.must(c.AsNetworkOwner("gcloud compute shared-vpc associated-projects add demo-project --host-project host-project"))
	c.must(c.AsNetworkOwner(subnetCommand(subnet{project: "host-project", region: "europe-west1", name: "apps"}, "add", "user:YOU")))
	return c
}

// changeProjectPolicy changes the bindings of the project as the operator.
func (c *cloud) changeProjectPolicy(change func(*cloudresourcemanager.Binding)) error {
	projects := c.manager(deployment(c.t, "")).project.Projects.Projects
	policy, err := projects.GetIamPolicy("demo-project", &cloudresourcemanager.GetIamPolicyRequest{}).Do()
	c.must(err)
	policy.Version = 3
	for _, b := range policy.Bindings {
		change(b)
	}
	_, err = projects.SetIamPolicy("demo-project", &cloudresourcemanager.SetIamPolicyRequest{Policy: policy}).Do()
	return err
}

// limitGrants adds the manual's condition to the operator's role projectIamAdmin, and checks its effect.
func (c *cloud) limitGrants() {
	manual, err := os.ReadFile("../../docs/operate/gce.md")
	c.must(err)
	condition := regexp.MustCompile(`api\.getAttribute.*`).Find(manual)
	c.must(c.changeProjectPolicy(func(b *cloudresourcemanager.Binding) {
		if b.Role == "roles/resourcemanager.projectIamAdmin" {
			b.Condition = &cloudresourcemanager.Expr{Title: "Only the cluster's roles", Expression: string(condition)}
		}
	}))
	err = c.changeProjectPolicy(func(b *cloudresourcemanager.Binding) { b.Condition = nil })
	wantError(c.t, err, "resourcemanager.projects.setIamPolicy")
}

func TestTheDocumentedRolesSufficeForALife(t *testing.T) {
	for column, keys := range roleColumns {
		t.Run(column, func(t *testing.T) {
			c, ctx := cloudWithRoles(t, append(documentedRoles(t, column), "roles/artifactregistry.admin")), t.Context()
			c.limitGrants()
			d := deployment(t, keys+`, "control_nodes": 1, "number_of_nodes": 1,
				"artifact_registry": ["europe-west1-docker.pkg.dev/demo-project/apps"]`)
			_, err := c.manager(d).Create(ctx, packages(t, "1.0"), true)
			c.must(err)
			if column == "Shared VPC" {
				_, err := c.manager(d).Create(ctx, packages(t, "1.0"), false)
				for _, command := range regexp.MustCompile(`gcloud .*`).FindAllString(fmt.Sprint(err), -1) {
					c.must(c.AsNetworkOwner(command))
				}
			}
			c.create(d)
			c.output()
			_, err = c.manager(d).Inspect(ctx)
			if said := c.output(); err != nil || strings.Contains(said, "warning") {
				t.Errorf("inspect: %v\n%s", err, said)
			}
			_, err = c.manager(d).Console(ctx, c.names()[0])
			c.must(err)
			for _, dryRun := range []bool{true, false} {
				c.must(c.manager(d).SetAgents(ctx, Scale{Min: 0, Max: 2}, dryRun))
				c.must(c.manager(d).Upgrade(ctx, packages(t, "2.0"), newFleet(c.manager(d)), dryRun))
			}

			lost := loseCluster(c, d)
			lost.boot(nil)
			r, err := lost.restore(ctx, "", time.Minute, false)
			c.must(err)
			c.must(r.Finish(ctx, newFleet(c.manager(d))))

			for _, dryRun := range []bool{true, false} {
				c.must(c.manager(d).Remove(ctx, dryRun))
			}
			if left := c.Leftovers(); len(left) > 0 {
				t.Errorf("remove left %q", left)
			}
		})
	}
}

func TestEachDocumentedRoleIsNeededAndAskedFor(t *testing.T) {
	for column, keys := range roleColumns {
		roles := documentedRoles(t, column)
		for i, role := range roles {
			t.Run(column+" without "+last(role), func(t *testing.T) {
				c := cloudWithRoles(t, slices.Delete(slices.Clone(roles), i, i+1))
				_, err := c.manager(deployment(t, keys)).Create(t.Context(), packages(t, "1.0"), false)
				wantError(t, err, "--role "+role+" ")
				if strings.Count(fmt.Sprint(err), "--role") > 1 || len(c.Leftovers()) > 0 {
					t.Errorf("create asked for other roles too, or made %q: %v", c.Leftovers(), err)
				}
			})
		}
	}
}
