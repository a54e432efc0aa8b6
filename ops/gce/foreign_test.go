package gce

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/api/compute/v1"

	"ecs/internal/gce"
	"ecs/proto/api"
	gcefake "ecs/test/fake/gce"
)

// Operators label machines of their own so that nodes find them (setting join).
func TestMachinesOfOthersStay(t *testing.T) {
	c := newCloud(t, gcefake.Config{})
	d := deployment(t, "")
	if _, err := c.manager(d).Create(t.Context(), packages(t, "1.0"), false); err != nil {
		t.Fatal(err)
	}
	m := c.manager(d)
	zone := d.Region + "-b"
	own := &compute.Instance{Name: "with-gpu", MachineType: "zones/" + zone + "/machineTypes/e2-standard-2",
		Labels:            map[string]string{labelCluster: d.Name, labelRole: roleAgent},
		Disks:             []*compute.AttachedDisk{{Boot: true, InitializeParams: &compute.AttachedDiskInitializeParams{SourceImage: d.Image}}},
		NetworkInterfaces: []*compute.NetworkInterface{{Subnetwork: d.regional("subnetworks", d.named(d.Region))}}}
	if err := m.project.change(t.Context(), "create an instance", func(id string) (*compute.Operation, error) {
		return m.project.Compute.Instances.Insert(d.Project, zone, own).RequestId(id).Do()
	}); err != nil {
		t.Fatal(err)
	}
	settle(t, c, d, newFleet(m))         // otherwise it would be replaced by one of the newest template
	all, err := m.Instances(t.Context()) // what Remove deletes
	if err != nil || len(all) != 3 {
		t.Errorf("got %d instances of the cluster, %v, want 3", len(all), err)
	}
	if _, err := m.project.Compute.Instances.Get(d.Project, zone, own.Name).Do(); err != nil {
		t.Errorf("the operator's own machine is gone: %v", err)
	}
}

// All projects share the names of buckets, and ours can be guessed.
func TestABucketOfAnotherProjectIsNotUsed(t *testing.T) {
	c := newCloud(t, gcefake.Config{})
	d := deployment(t, "")
	if _, err := c.manager(d).Create(t.Context(), packages(t, "1.0"), false); err != nil {
		t.Fatal(err)
	}
	cloud, _ := url.Parse(os.Getenv(gce.EndpointVariable))
	foreign := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.Scheme, r.URL.Host, r.RequestURI = cloud.Scheme, cloud.Host, ""
		resp, err := http.DefaultTransport.RoundTrip(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		if strings.HasSuffix(r.URL.Path, "/b/"+d.packagesBucket()) {
			bucket := map[string]any{}
			if err := json.Unmarshal(text, &bucket); err != nil {
				t.Error(err)
			}
			bucket["projectNumber"] = "666"
			text, _ = json.Marshal(bucket)
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(resp.StatusCode)
		_, _ = io.Copy(w, bytes.NewReader(text))
	}))
	defer foreign.Close()
	t.Setenv(gce.EndpointVariable, foreign.URL)
	if _, err := c.manager(d).Create(t.Context(), packages(t, "2.0"), false); err == nil || !strings.Contains(err.Error(), "ecsctl has not made it") {
		t.Errorf("got %v, want it refused", err)
	}
}

// twoEntries is a cluster with an old entry of an agent, which got a new key.
type twoEntries struct {
	Fleet
	nodes []api.Node
}

func (f twoEntries) Nodes(context.Context) ([]api.Node, error) { return f.nodes, nil }

func TestTheWorkingAgentOfAMachineCounts(t *testing.T) {
	nodes := []api.Node{{ID: "old", Name: "a", Status: "lost"}, {ID: "new", Name: "a", Status: "ready"}}
	for range 2 {
		byName, err := nodesByName(t.Context(), twoEntries{nodes: nodes})
		if err != nil || byName["a"].ID != "new" {
			t.Errorf("got %+v, %v", byName["a"], err)
		}
		slices.Reverse(nodes)
	}
}

// A control node that never joined, for example because its packages were broken, must not
// hold up the next upgrade.
func TestAControlNodeThatNeverJoinedGoesFirst(t *testing.T) {
	view := &fleetView{Cluster: &api.Cluster{Leader: "1", Voters: []api.Voter{{ID: "1", Name: "a", Voter: true}, {ID: "2", Name: "b", Voter: true}}}}
	old := []*Instance{{Name: "a"}, {Name: "b"}, {Name: "broken"}}
	(&replacement{}).order(old, view)
	if old[0].Name != "broken" || old[2].Name != "a" {
		t.Errorf("got %s, %s, %s, want the broken one first and the leader last", old[0].Name, old[1].Name, old[2].Name)
	}
}
