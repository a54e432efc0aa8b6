package gce

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"google.golang.org/api/compute/v1"
	"google.golang.org/api/googleapi"
	"google.golang.org/api/option"
)

const (
	project = "demo-project"
	zone    = "europe-west1-b"
	place   = "europe-west1"
)

// serve starts a fake and returns it with a client of the Compute API. The test fails if
// a request is malformed.
func serve(t *testing.T, config Config) (*Server, string) {
	t.Helper()
	s, err := New(config)
	if err != nil {
		t.Fatal(err)
	}
	web := httptest.NewServer(s)
	t.Cleanup(func() {
		web.Close()
		s.Close()
		if t.Name() != "TestMalformedRequests" {
			for _, violation := range s.Violations() {
				t.Error(violation)
			}
		}
	})
	return s, web.URL
}

func computeClient(t *testing.T, url string) *compute.Service {
	t.Helper()
	service, err := compute.NewService(t.Context(), option.WithEndpoint(url+"/compute/v1/"), option.WithoutAuthentication())
	if err != nil {
		t.Fatal(err)
	}
	return service
}

// done waits for an operation that must succeed.
func done(t *testing.T, c *compute.Service, op *compute.Operation, err error) {
	t.Helper()
	op = finish(t, c, op, err)
	if op.Error != nil {
		t.Fatalf("%s of %s: %s", op.OperationType, op.TargetLink, op.Error.Errors[0].Message)
	}
}

func finish(t *testing.T, c *compute.Service, op *compute.Operation, err error) *compute.Operation {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	switch {
	case op.Zone != "":
		op, err = c.ZoneOperations.Wait(project, name(op.Zone), op.Name).Do()
	case op.Region != "":
		op, err = c.RegionOperations.Wait(project, name(op.Region), op.Name).Do()
	default:
		op, err = c.GlobalOperations.Wait(project, op.Name).Do()
	}
	if err != nil {
		t.Fatal(err)
	}
	if op.Status != "DONE" {
		t.Fatalf("the operation %s is %s after the wait", op.Name, op.Status)
	}
	return op
}

func wantError(t *testing.T, err error, code int, reason string) {
	t.Helper()
	var fault *googleapi.Error
	if !errors.As(err, &fault) || fault.Code != code || len(fault.Errors) != 1 || fault.Errors[0].Reason != reason {
		t.Errorf("got error %v, want %d %s", err, code, reason)
	}
}

// addNetwork makes a network with a subnetwork in europe-west1.
func addNetwork(t *testing.T, c *compute.Service) {
	t.Helper()
	op, err := c.Networks.Insert(project, &compute.Network{Name: "ecs", ForceSendFields: []string{"AutoCreateSubnetworks"}}).Do()
	done(t, c, op, err)
	op, err = c.Subnetworks.Insert(project, place, &compute.Subnetwork{Name: "ecs-" + place, Network: "global/networks/ecs", IpCidrRange: "10.1.0.0/24"}).Do()
	done(t, c, op, err)
}

func newInstance(name string) *compute.Instance {
	return &compute.Instance{
		Name:        name,
		Labels:      map[string]string{"ecs-cluster": "ecs"},
		MachineType: "zones/" + zone + "/machineTypes/e2-standard-4",
		Disks: []*compute.AttachedDisk{{Boot: true, AutoDelete: true,
			InitializeParams: &compute.AttachedDiskInitializeParams{SourceImage: "projects/debian-cloud/global/images/family/debian-13"}}},
		NetworkInterfaces: []*compute.NetworkInterface{{Subnetwork: "regions/" + place + "/subnetworks/ecs-" + place,
			AccessConfigs: []*compute.AccessConfig{{Type: "ONE_TO_ONE_NAT"}}}},
	}
}

func TestInstance(t *testing.T) {
	_, url := serve(t, Config{Quotas: map[string]float64{"CPUS": 6}})
	c := computeClient(t, url)
	addNetwork(t, c)

	op, err := c.Instances.Insert(project, zone, newInstance("one")).Do()
	if err != nil {
		t.Fatal(err)
	}
	if op.Status != "PENDING" || op.OperationType != "insert" {
		t.Errorf("a new operation is %q %q", op.OperationType, op.Status)
	}
	_, err = c.Instances.Insert(project, zone, newInstance("one")).Do()
	wantError(t, err, http.StatusConflict, "alreadyExists")
	done(t, c, op, nil)

	got, err := c.Instances.Get(project, zone, "one").Do()
	if err != nil {
		t.Fatal(err)
	}
	if network := got.NetworkInterfaces[0]; got.Status != "RUNNING" || network.NetworkIP != "10.1.0.2" || network.AccessConfigs[0].NatIP == "" || network.Network != link("projects/demo-project/global/networks/ecs") {
		t.Errorf("got status %s and network %+v", got.Status, network)
	}

	// 4 of 6 CPUs are in use.
	op, err = c.Instances.Insert(project, zone, newInstance("two")).Do()
	if op = finish(t, c, op, err); op.Error == nil || op.Error.Errors[0].Code != "QUOTA_EXCEEDED" {
		t.Errorf("got %+v, want the quota to be exceeded", op.Error)
	}
	_, err = c.Instances.Get(project, zone, "two").Do()
	wantError(t, err, http.StatusNotFound, "notFound")

	op, err = c.Networks.Delete(project, "ecs").Do()
	if op = finish(t, c, op, err); op.Error == nil || op.Error.Errors[0].Code != "RESOURCE_IN_USE_BY_ANOTHER_RESOURCE" {
		t.Errorf("got %+v, want the network to be in use", op.Error)
	}
	_, err = c.Subnetworks.Delete(project, place, "ecs-"+place).Do()
	wantError(t, err, http.StatusBadRequest, "resourceInUseByAnotherResource")
	op, err = c.Instances.Delete(project, zone, "one").Do()
	done(t, c, op, err)
	op, err = c.Subnetworks.Delete(project, place, "ecs-"+place).Do()
	done(t, c, op, err)
	op, err = c.Networks.Delete(project, "ecs").Do()
	done(t, c, op, err)
}
