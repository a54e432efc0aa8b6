package gce

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"

	"google.golang.org/api/compute/v1"
)

// recorder writes down what the server asks of the machines.
type recorder struct {
	Records
	mu    sync.Mutex
	calls []string
}

func (r *recorder) add(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls = append(r.calls, fmt.Sprintf(format, args...))
}

// take returns the calls since the last time.
func (r *recorder) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	calls := r.calls
	r.calls = nil
	return calls
}

func (r *recorder) Start(_ context.Context, instance *compute.Instance) error {
	instance.NetworkInterfaces[0].NetworkIP = "127.0.0.9"
	r.add("start %s", instance.Name)
	return nil
}

func (r *recorder) Stop(_ context.Context, instance *compute.Instance) error {
	r.add("stop %s", instance.Name)
	return nil
}

func (r *recorder) Delete(_ context.Context, instance *compute.Instance) error {
	r.add("delete %s", instance.Name)
	return nil
}

func (r *recorder) Preempt(_ context.Context, instance *compute.Instance) error {
	r.add("preempt %s", instance.Name)
	return nil
}

func (r *recorder) Balance(_ context.Context, b *Balancer) error {
	names := []string{}
	for _, instance := range b.Instances {
		names = append(names, instance.Name)
	}
	r.add("balance %s:%v to %v, check :%d%s", b.Rule.IPAddress, b.Rule.Ports, names, b.Check.HttpHealthCheck.Port, b.Check.HttpHealthCheck.RequestPath)
	return nil
}

func (r *recorder) RemoveBalancer(_ context.Context, rule *compute.ForwardingRule) error {
	r.add("remove balancer %s", rule.Name)
	return nil
}

func (r *recorder) Healthy(_ context.Context, _ *Balancer, instance *compute.Instance) bool {
	return instance.Name == "one"
}

func wantCalls(t *testing.T, r *recorder, want ...string) {
	t.Helper()
	if got := r.take(); !slices.Equal(got, want) {
		t.Errorf("the machines were told %q, want %q", got, want)
	}
}

// addBalancer makes everything from the address to the instance group.
func addBalancer(t *testing.T, c *compute.Service) {
	t.Helper()
	op, err := c.Addresses.Insert(project, place, &compute.Address{Name: "ecs"}).Do()
	done(t, c, op, err)
	op, err = c.RegionHealthChecks.Insert(project, place, &compute.HealthCheck{Name: "ecs", Type: "HTTP", HttpHealthCheck: &compute.HTTPHealthCheck{Port: 8080, RequestPath: "/healthz"}}).Do()
	done(t, c, op, err)
	op, err = c.InstanceGroups.Insert(project, zone, &compute.InstanceGroup{Name: "ecs-" + zone}).Do()
	done(t, c, op, err)
	op, err = c.RegionBackendServices.Insert(project, place, &compute.BackendService{Name: "ecs", Protocol: "TCP", LoadBalancingScheme: "EXTERNAL",
		HealthChecks: []string{"regions/" + place + "/healthChecks/ecs"},
		Backends:     []*compute.Backend{{Group: "zones/" + zone + "/instanceGroups/ecs-" + zone, BalancingMode: "CONNECTION"}}}).Do()
	done(t, c, op, err)
	op, err = c.ForwardingRules.Insert(project, place, &compute.ForwardingRule{Name: "ecs", Ports: []string{"80", "443"},
		IPAddress: "regions/" + place + "/addresses/ecs", BackendService: "regions/" + place + "/backendServices/ecs"}).Do()
	done(t, c, op, err)
}

func members(names ...string) []*compute.InstanceReference {
	var all []*compute.InstanceReference
	for _, name := range names {
		all = append(all, &compute.InstanceReference{Instance: "zones/" + zone + "/instances/" + name})
	}
	return all
}

func TestMachinesFollowTheResources(t *testing.T) {
	machines := &recorder{}
	s, url := serve(t, Config{Machines: machines, ExternalAddresses: []string{"127.0.0.80", "127.0.0.81", "127.0.0.82"}})
	c := computeClient(t, url)
	addNetwork(t, c)
	addBalancer(t, c)
	wantCalls(t, machines, "balance 127.0.0.80:[80 443] to [], check :8080/healthz")

	spot := newInstance("two")
	spot.Scheduling = &compute.Scheduling{ProvisioningModel: "SPOT", InstanceTerminationAction: "DELETE"}
	for _, instance := range []*compute.Instance{newInstance("one"), spot} {
		op, err := c.Instances.Insert(project, zone, instance).Do()
		done(t, c, op, err)
	}
	wantCalls(t, machines, "start one", "start two")
	got, err := c.Instances.Get(project, zone, "one").Do()
	if err != nil || got.NetworkInterfaces[0].NetworkIP != "127.0.0.9" {
		t.Errorf("got %+v, %v, want the machine's own address", got, err)
	}

	op, err := c.InstanceGroups.AddInstances(project, zone, "ecs-"+zone, &compute.InstanceGroupsAddInstancesRequest{Instances: members("one", "two")}).Do()
	done(t, c, op, err)
	wantCalls(t, machines, "balance 127.0.0.80:[80 443] to [one two], check :8080/healthz")
	health, err := c.RegionBackendServices.GetHealth(project, place, "ecs", &compute.ResourceGroupReference{Group: "zones/" + zone + "/instanceGroups/ecs-" + zone}).Do()
	if err != nil || len(health.HealthStatus) != 2 || health.HealthStatus[0].HealthState != "HEALTHY" || health.HealthStatus[1].HealthState != "UNHEALTHY" {
		t.Errorf("got health %+v, %v", health, err)
	}

	if err := s.Preempt(t.Context(), zone, "one"); err == nil {
		t.Error("an instance was preempted that is no Spot instance")
	}
	if err := s.Preempt(t.Context(), zone, "two"); err != nil {
		t.Error(err)
	}
	wantCalls(t, machines, "preempt two", "delete two", "balance 127.0.0.80:[80 443] to [one], check :8080/healthz")
	_, err = c.Instances.Get(project, zone, "two").Do()
	wantError(t, err, http.StatusNotFound, "notFound")

	op, err = c.InstanceGroups.RemoveInstances(project, zone, "ecs-"+zone, &compute.InstanceGroupsRemoveInstancesRequest{Instances: members("one")}).Do()
	done(t, c, op, err)
	op, err = c.ForwardingRules.Delete(project, place, "ecs").Do()
	done(t, c, op, err)
	wantCalls(t, machines, "balance 127.0.0.80:[80 443] to [], check :8080/healthz", "remove balancer ecs")
	address, err := c.Addresses.Get(project, place, "ecs").Do()
	if err != nil || address.Status != "RESERVED" || address.Address != "127.0.0.80" {
		t.Errorf("got %+v, %v, want the address to be free again", address, err)
	}
}
