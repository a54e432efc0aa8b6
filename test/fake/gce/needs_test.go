package gce

import (
	"testing"

	"google.golang.org/api/compute/v1"
	"google.golang.org/api/googleapi"
)

// Sources: each method's page in https://cloud.google.com/compute/docs/reference/rest/v1, as gcp/map.json of
// github.com/iann0036/iam-dataset has them, and https://cloud.google.com/compute/docs/logging/audit-logging.
func TestFieldsNeedPermissionsOfTheirOwn(t *testing.T) {
	s, url := usableVPC(t)
	c := computeClient(t, url)
	addNetwork(t, c)
	const network, here, there = "global/networks/ecs", "regions/" + place + "/", "zones/" + zone + "/"
	email, _ := addAccount(t, url, "machine")
	instance := sharedInstance("one")
	instance.Disks[0].InitializeParams.Labels = instance.Labels
	template := &compute.InstanceTemplate{Name: "template", Properties: &compute.InstanceProperties{MachineType: "e2-small",
		Disks: instance.Disks, NetworkInterfaces: instance.NetworkInterfaces, Labels: instance.Labels,
		Tags: &compute.Tags{Items: []string{"web"}}, Metadata: &compute.Metadata{},
		ServiceAccounts: []*compute.ServiceAccount{{Email: email}}}}

	for _, step := range []struct {
		request interface {
			Do(...googleapi.CallOption) (*compute.Operation, error)
		}
		needs []string
	}{
		{c.Firewalls.Insert(project, &compute.Firewall{Name: "rule", Network: network, Allowed: protocols("icmp")}),
			permissions("compute", "firewalls create", "networks updatePolicy")},
		{c.Firewalls.Patch(project, "rule", &compute.Firewall{Name: "rule", Priority: 5}),
			permissions("compute", "firewalls get update", "networks updatePolicy")},
		{c.Firewalls.Delete(project, "rule"), permissions("compute", "firewalls delete", "networks updatePolicy")},
		{c.Routers.Insert(project, place, &compute.Router{Name: "router", Network: network}),
			permissions("compute", "networks updatePolicy")},
		{c.InstanceTemplates.Insert(project, template), permissions("iam", "serviceAccounts actAs")},
		{c.Instances.Insert(project, zone, &compute.Instance{Name: "one"}).SourceInstanceTemplate("global/instanceTemplates/template"),
			permissions("compute", "instances create setLabels setTags setMetadata setServiceAccount", "disks create setLabels",
				"instanceTemplates useReadOnly", "subnetworks use")},
		{c.InstanceGroups.Insert(project, zone, &compute.InstanceGroup{Name: "group"}), nil},
		{c.InstanceGroups.AddInstances(project, zone, "group", &compute.InstanceGroupsAddInstancesRequest{
			Instances: []*compute.InstanceReference{{Instance: there + "instances/one"}}}),
			permissions("compute", "instanceGroups update", "instances use")},
		{c.RegionHealthChecks.Insert(project, place, &compute.HealthCheck{Name: "check", Type: "HTTP"}), nil},
		{c.RegionBackendServices.Insert(project, place, &compute.BackendService{Name: "service", LoadBalancingScheme: "INTERNAL",
			HealthChecks: []string{here + "healthChecks/check"},
			Backends:     []*compute.Backend{{BalancingMode: "CONNECTION", Group: there + "instanceGroups/group"}}}),
			permissions("compute", "regionHealthChecks useReadOnly", "instanceGroups use")},
		{c.Addresses.Insert(project, place, &compute.Address{Name: "address", AddressType: "INTERNAL", Subnetwork: hostSubnet}),
			permissions("compute", "addresses createInternal", "subnetworks use")},
		{c.ForwardingRules.Insert(project, place, &compute.ForwardingRule{Name: "rule", LoadBalancingScheme: "INTERNAL", AllPorts: true,
			Subnetwork: hostSubnet, IPAddress: here + "addresses/address", BackendService: here + "backendServices/service"}),
			permissions("compute", "regionBackendServices use", "addresses useInternal", "subnetworks use")},
		{c.ForwardingRules.Delete(project, place, "rule"), nil},
		{c.Addresses.Delete(project, place, "address"), permissions("compute", "addresses deleteInternal")},
	} {
		for _, permission := range step.needs {
			s.Deny(permission)
			_, err := step.request.Do()
			wantText(t, err, "Required '"+permission+"'")
		}
		s.Deny()
		op, err := step.request.Do()
		done(t, c, op, err)
	}
}
