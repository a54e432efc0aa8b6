package gce

import (
	"context"
	"strings"
	"testing"
	"time"

	gcefake "ecs/test/fake/gce"
)

// createShared creates a cluster in the Shared VPC, with the help of its owner.
func (c *cloud) createShared(more string) *Deployment {
	c.t.Helper()
	d := deployment(c.t, inSharedVPC+more)
	c.asOwner(c.tryCreate(d, false), "")
	c.create(d)
	c.output()
	return d
}

func TestRemoveNamesWhatIsLeftInTheSubnetThatTheClusterWasIn(t *testing.T) {
	for _, edited := range []string{"", `, "subnetwork": "projects/other-project/regions/europe-west1/subnetworks/other"`} {
		c := sharedCloud(t)
		before := c.NetworkState()
		d := c.edit(c.createShared(""), edited)
		c.must(c.manager(d).Remove(t.Context(), false))
		c.asOwner(c.output(), "")
		if after := c.NetworkState(); after != before {
			t.Errorf("%q: the network has changed from\n%s\nto\n%s", edited, before, after)
		}
	}
}

func TestAnInterruptedRemoveStillNamesTheGrant(t *testing.T) {
	c := sharedCloud(t)
	d := c.createShared("")
	c.interrupted(d, func(ctx context.Context, m *Manager) error { return m.Remove(ctx, false) })
	if said := c.output(); !strings.Contains(said, "--member 'deleted:serviceAccount:ecs-control@") {
		t.Errorf("no run has named the grant:\n%s", said)
	}
}

func TestAClusterMovesIntoASharedVPC(t *testing.T) {
	c := newLostCluster(t)
	c.AddNetwork(gcefake.Network{Project: "host-project", Name: "company", Subnetwork: "apps", Region: "europe-west1",
		Range: "10.7.0.0/22"})
	c.d = c.edit(c.d, inSharedVPC+`, "internal": true`)
	refused := c.tryUpgrade(c.d, true)
	wantError(t, refused, "cannot be changed in place", "is not attached") // while the old cluster still exists
	if _, err := c.manager(c.d).Inspect(t.Context()); err != nil || !strings.Contains(c.output(), "is not attached") {
		t.Errorf("inspect: got %v, want a warning about the new subnet", err)
	}
	c.asOwner(refused, "")

	m := c.manager(c.d)
	m.KeepData = true
	c.must(m.Remove(t.Context(), false))
	if said := c.output(); strings.Contains(said, "Shared VPC") {
		t.Errorf("the cluster has never been in the Shared VPC:\n%s", said)
	}
	restored := c.boot(nil)
	_, request := c.restore(t.Context(), "", time.Minute, false)
	c.asOwner(request, "")
	if _, err := c.restore(t.Context(), "", time.Minute, false); err != nil || len(restored()) == 0 {
		t.Errorf("got %v after %v, want the backup restored", err, request)
	}
}
