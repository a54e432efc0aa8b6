package gce

import (
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/oauth2"
	"google.golang.org/api/compute/v1"
	"google.golang.org/api/option"

	gcefake "ecs/test/fake/gce"
)

// storeOf returns the buckets as an instance with a role can use them.
func (c *cloud) storeOf(d *Deployment, role string) *objectStore {
	c.t.Helper()
	clients, err := newClients(c.t.Context(), option.WithTokenSource(oauth2.StaticTokenSource(&oauth2.Token{AccessToken: token(d.account(role))})))
	if err != nil {
		c.t.Fatal(err)
	}
	return New(clients, d, func(string) {}).store
}

// checkResultsBucket checks who may do what in the bucket for results, and who is told of it.
func checkResultsBucket(t *testing.T, c *cloud, d *Deployment) {
	t.Helper()
	ctx, bucket := t.Context(), d.resultsBucket()
	agent, control := c.storeOf(d, roleAgent), c.storeOf(d, roleControl)
	if err := agent.put(ctx, bucket, "task/stdout", []byte("first")); err != nil {
		t.Fatal(err)
	}
	_, err := agent.read(ctx, bucket, "task/stdout")
	wantError(t, err, "403")
	_, err = agent.objects(ctx, bucket)
	wantError(t, err, "storage.objects.list")
	wantError(t, agent.put(ctx, bucket, "task/stdout", []byte("second")), "storage.objects.delete")
	wantError(t, agent.remove(ctx, bucket, "task/stdout"), "storage.objects.delete")
	if got, err := control.read(ctx, bucket, "task/stdout"); err != nil || string(got) != "first" {
		t.Errorf("a control node got %q, %v", got, err)
	}
	if err := control.empty(ctx, bucket, func(string) bool { return true }); err != nil || len(c.Creators(bucket)) > 0 {
		t.Errorf("a control node has left %v, %v", c.Creators(bucket), err)
	}

	google := c.manager(d).project.Storage
	if b, err := google.Buckets.Get(bucket).Do(); err != nil || b.Lifecycle != nil || b.IamConfiguration.PublicAccessPrevention != "enforced" {
		t.Errorf("got %+v, %v, want a private bucket that deletes nothing itself", b, err)
	}
	policy, err := google.Buckets.GetIamPolicy(bucket).Do()
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range policy.Bindings {
		if slices.ContainsFunc(b.Members, onlooker) {
			t.Errorf("the project's viewers have the role %s", b.Role)
		}
	}

	for _, i := range c.Instances() {
		told := slices.ContainsFunc(i.Metadata.Items, func(a *compute.MetadataItems) bool { return a.Key == "ecs-results-bucket" && *a.Value == bucket })
		if told != (i.Labels[labelRole] == roleControl) || !slices.Contains(i.ServiceAccounts[0].Scopes, compute.CloudPlatformScope) {
			t.Errorf("%s is told of the bucket: %v, and has the scopes %v", i.Name, told, i.ServiceAccounts[0].Scopes)
		}
	}
	// Machines with an older ecs-control read these settings too, and would not start.
	if text, err := control.read(ctx, d.controlBucket(), settingsFile); err != nil || strings.Contains(string(text), "object_store") {
		t.Errorf("got the settings %s, %v", text, err)
	}
}

func TestAgentsCanOnlyAddResults(t *testing.T) {
	c, d := newCloud(t, gcefake.Config{}), deployment(t, `, "number_of_nodes": 4`)
	c.create(d)
	checkResultsBucket(t, c, d)
}

func TestUpgradeAddsTheBucketForResults(t *testing.T) {
	c, d := newCloud(t, gcefake.Config{}), deployment(t, "")
	c.create(d)
	if err := c.manager(d).project.Storage.Buckets.Delete(d.resultsBucket()).Do(); err != nil { // Earlier releases made none.
		t.Fatal(err)
	}
	upgrade := func(dryRun bool) error {
		return c.manager(d).Upgrade(t.Context(), packages(t, "1.0"), newFleet(c.manager(d)), dryRun)
	}
	c.Deny("storage.buckets.create")
	wantError(t, upgrade(true), "you lack storage.buckets.create")
	c.Deny()
	if err := upgrade(true); err != nil || !strings.Contains(c.output(), "would create bucket "+d.resultsBucket()) {
		t.Errorf("a dry run does not name the bucket: %v", err)
	}
	if err := upgrade(false); err != nil {
		t.Fatal(err)
	}
	checkResultsBucket(t, c, d)
}

func TestRemoveDeletesManyResults(t *testing.T) {
	var lists, deletes atomic.Int64
	var c *cloud
	c = newCloud(t, gcefake.Config{Fault: func(method string) gcefake.Fault {
		switch {
		case method == "storage.objects.list" && lists.Add(1) == 2:
			return gcefake.Fault{Code: http.StatusServiceUnavailable}
		case method == "storage.objects.delete" && deletes.Add(1)%500 == 1:
			if left := c.Instances(); len(left) > 0 {
				t.Errorf("objects are deleted while %d instances can still write", len(left))
			}
			return gcefake.Fault{Code: http.StatusServiceUnavailable, Late: true}
		}
		return gcefake.Fault{}
	}})
	d := deployment(t, "")
	c.create(d)
	const objects = 1100 // more than a page
	c.Fill(d.resultsBucket(), objects)
	err := c.manager(d).Remove(t.Context(), true)
	if said := c.output(); err != nil || !strings.Contains(said, "would remove bucket "+d.resultsBucket()+" with the results") || len(c.Creators(d.resultsBucket())) != objects {
		t.Errorf("a dry run said, with the error %v:\n%s", err, said)
	}
	lists.Store(0) // The request for the second page fails.
	if err := c.manager(d).Remove(t.Context(), false); err != nil || len(c.Leftovers()) > 0 {
		t.Errorf("left over: %v, %v", c.Leftovers(), err)
	}
}
