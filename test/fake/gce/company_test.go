package gce

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/api/compute/v1"
	"google.golang.org/api/iam/v1"
	"google.golang.org/api/option"
)

const (
	hostNetwork = "projects/host-project/global/networks/company"
	hostSubnet  = "projects/host-project/regions/europe-west1/subnetworks/apps"
	attach      = "gcloud compute shared-vpc associated-projects add demo-project --host-project host-project"
	binding     = "gcloud compute networks subnets %s-iam-policy-binding apps --project host-project --region europe-west1 " +
		"--member %s --role roles/compute.networkUser"
)

// sharedVPC starts a fake with a host project, whose subnet has four usable addresses.
func sharedVPC(t *testing.T, commands ...string) (*Server, string) {
	t.Helper()
	s, url := serve(t, Config{})
	s.AddNetwork(Network{Project: "host-project", Name: "company", Subnetwork: "apps", Region: place, Range: "10.8.0.0/29"})
	s.AddNetwork(Network{Project: "host-project", Name: "company", Subnetwork: "other", Region: place, Range: "10.9.0.0/24"})
	asOwner(t, s, commands...)
	return s, url
}

// usableVPC is sharedVPC after the owner has let the operator use the subnet.
func usableVPC(t *testing.T) (*Server, string) {
	t.Helper()
	return sharedVPC(t, attach, fmt.Sprintf(binding, "add", "user:YOU"))
}

func asOwner(t *testing.T, s *Server, commands ...string) {
	t.Helper()
	for _, command := range commands {
		if err := s.AsNetworkOwner(command); err != nil {
			t.Fatal(err)
		}
	}
}

func wantText(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want %q in it", err, text)
	}
}

func sharedInstance(name string) *compute.Instance {
	instance := newInstance(name)
	instance.NetworkInterfaces = []*compute.NetworkInterface{{Subnetwork: hostSubnet}}
	return instance
}

// addAccount creates a service account, and returns its address and a function that deletes it.
func addAccount(t *testing.T, url, id string) (string, func()) {
	t.Helper()
	service, err := iam.NewService(t.Context(), option.WithEndpoint(url+"/iam/"), option.WithoutAuthentication())
	if err != nil {
		t.Fatal(err)
	}
	accounts := service.Projects.ServiceAccounts
	account, err := accounts.Create("projects/"+project, &iam.CreateServiceAccountRequest{AccountId: id}).Do()
	if err != nil {
		t.Fatal(err)
	}
	return account.Email, func() {
		if _, err := accounts.Delete(account.Name).Do(); err != nil {
			t.Fatal(err)
		}
	}
}

// Sources: https://cloud.google.com/vpc/docs/provisioning-shared-vpc ("Service Project Admins for
// some subnets"), the discovery document for getXpnHost, and
// github.com/hashicorp/terraform-provider-google/issues/7368 for the refusal without the attachment.
func TestSharedSubnetNeedsTheGrantAndTheAttachment(t *testing.T) {
	s, url := sharedVPC(t)
	c := computeClient(t, url)
	_, err := c.Subnetworks.Get("host-project", place, "apps").Do()
	wantError(t, err, http.StatusForbidden, "forbidden")
	_, err = c.Instances.Insert(project, zone, sharedInstance("one")).Do()
	wantText(t, err, "Required 'compute.subnetworks.use' permission for '"+hostSubnet)

	asOwner(t, s, fmt.Sprintf(binding, "add", "user:YOU"))
	if subnet, err := c.Subnetworks.Get("host-project", place, "apps").Do(); err != nil || subnet.Network != link(hostNetwork) {
		t.Errorf("got %+v, %v", subnet, err)
	}
	_, err = c.Subnetworks.Get("host-project", place, "other").Do()
	wantError(t, err, http.StatusForbidden, "forbidden")
	_, err = c.Firewalls.List("host-project").Do()
	wantError(t, err, http.StatusForbidden, "forbidden")
	_, err = c.Instances.Insert(project, zone, sharedInstance("one")).Do()
	wantText(t, err, "Cross-project references")
	if host, err := c.Projects.GetXpnHost(project).Do(); err != nil || host.Name != "" {
		t.Errorf("got the host %+v, %v before the attachment", host, err)
	}

	asOwner(t, s, attach)
	if host, err := c.Projects.GetXpnHost(project).Do(); err != nil || host.Name != "host-project" {
		t.Errorf("got the host %+v, %v", host, err)
	}
	op, err := c.Instances.Insert(project, zone, sharedInstance("one")).Do()
	done(t, c, op, err)
	// Seen in github.com/terraform-google-modules/terraform-google-bastion-host/issues/5.
	err = s.AsNetworkOwner("gcloud compute firewall-rules create rule --project demo-project --allow icmp --network " + hostNetwork)
	wantText(t, err, "Cross project referencing is not allowed")

	email, _ := addAccount(t, url, "scaler")
	s.policy("projects/" + project)["bindings"] = append(s.policy("projects/" + project)["bindings"].([]any),
		map[string]any{"role": "roles/compute.instanceAdmin.v1", "members": []any{"serviceAccount:" + email}})
	scaler := clientOf(t, url, email)
	_, err = scaler.Instances.Insert(project, zone, sharedInstance("two")).Do()
	wantText(t, err, "compute.subnetworks.use")
	asOwner(t, s, fmt.Sprintf(binding, "add", "serviceAccount:"+email))
	op, err = scaler.Instances.Insert(project, zone, sharedInstance("two")).Do()
	done(t, scaler, op, err)
}

// Source: https://cloud.google.com/vpc/docs/subnets#unusable-ip-addresses-in-every-subnet
func TestFullSubnet(t *testing.T) {
	s, url := usableVPC(t)
	s.Deny("compute.subnetworks.useExternalIp") // Only an access config needs it.
	c := computeClient(t, url)
	for _, name := range []string{"one", "two", "three", "four"} {
		op, err := c.Instances.Insert(project, zone, sharedInstance(name)).Do()
		done(t, c, op, err)
	}
	fifth := sharedInstance("five")
	op, err := c.Instances.Insert(project, zone, fifth).Do()
	if op = finish(t, c, op, err); op.Error == nil || op.Error.Errors[0].Code != "IP_SPACE_EXHAUSTED" {
		t.Errorf("got %+v, want no address to be left", op.Error)
	}
	fifth.NetworkInterfaces[0].AccessConfigs = []*compute.AccessConfig{{Type: "ONE_TO_ONE_NAT"}}
	_, err = c.Instances.Insert(project, zone, fifth).Do()
	wantText(t, err, "useExternalIp")
}

// Source: https://cloud.google.com/iam/docs/service-accounts-delete-undelete
func TestNetworkStateShowsWhatIsLeft(t *testing.T) {
	s, url := usableVPC(t)
	before := s.NetworkState()
	wantText(t, s.AsNetworkOwner(fmt.Sprintf(binding, "add", "serviceAccount:nobody@demo-project.iam.gserviceaccount.com")),
		"does not exist")
	email, remove := addAccount(t, url, "scaler")
	asOwner(t, s, fmt.Sprintf(binding, "add", "serviceAccount:"+email),
		"gcloud compute firewall-rules create rule --project host-project --network company --allow tcp:80,icmp")
	remove()
	if left := s.Leftovers(); len(left) > 0 {
		t.Errorf("got the leftovers %v", left)
	}
	state := s.NetworkState()
	_, deleted, _ := strings.Cut(state, " for deleted:")
	deleted, _, _ = strings.Cut("deleted:"+deleted, "\n")
	if !strings.Contains(state, "firewalls/rule") || !strings.HasPrefix(deleted, "deleted:serviceAccount:"+email+"?uid=") {
		t.Fatalf("the state lacks the rule or the binding:\n%s", state)
	}
	wantText(t, s.AsNetworkOwner(fmt.Sprintf(binding, "remove", "serviceAccount:"+email)), "no policy binding")
	wantText(t, s.AsNetworkOwner(fmt.Sprintf(binding, "remove", deleted)), "needs quotes")
	asOwner(t, s, fmt.Sprintf(binding, "remove", "'"+deleted+"'"),
		"gcloud compute firewall-rules delete rule --project=host-project --quiet")
	if after := s.NetworkState(); after != before {
		t.Errorf("got\n%swant\n%s", after, before)
	}
}

// Sources: the discovery document's Firewall, and
// https://cloud.google.com/sdk/gcloud/reference/compute/firewall-rules
func TestBadFirewallRules(t *testing.T) {
	const create = "create new --project host-project --network company "
	s, _ := sharedVPC(t, "gcloud compute firewall-rules create old --project host-project --network company --allow icmp --target-tags a")
	for command, want := range map[string]string{
		create + "--allow icmp --source-tags a --target-service-accounts b@c": "same time as tags",
		create + "--allow icmp --source-ranges 10.0.0.0/8,::/0":               "IPv4 and IPv6",
		create + "--allow icmp --source-ranges example.com":                   "CIDR",
		create + "--allow icmp --priority 65536":                              "between 0 and 65535",
		create + "--allow icmp --direction EGRESS --source-tags a":            "egress",
		create + "--allow icmp:80":                                            "Ports may only",
		create + "--allow tcp:80,443":                                         "protocol number",
		create + "--allow icmp --action deny":                                 "either",
		create + "--allow icmp --sources 10.0.0.0/8":                          "not defined",
		"update old --project host-project --network company":                 "not defined",
		"update old --project host-project --source-service-accounts b@c":     "same time as tags",
		"delete old":                          "--project is missing",
		"delete other --project host-project": "not found",
		"describe old --project host-project": "does not know",
	} {
		wantText(t, s.AsNetworkOwner("gcloud compute firewall-rules "+command), want)
	}
}

// Source: the discovery document's instances.getEffectiveFirewalls, and Firewall's disabled and targets.
func TestEffectiveFirewalls(t *testing.T) {
	s, url := usableVPC(t)
	c := computeClient(t, url)
	email, _ := addAccount(t, url, "machine")
	instance := sharedInstance("one")
	instance.Tags, instance.ServiceAccounts = &compute.Tags{Items: []string{"web"}}, []*compute.ServiceAccount{{Email: email}}
	op, err := c.Instances.Insert(project, zone, instance).Do()
	done(t, c, op, err)
	for name, flags := range map[string]string{"all": "", "tag": "--target-tags web", "account": "--target-service-accounts " + email,
		"off": "--disabled", "other-tag": "--target-tags db", "other-account": "--target-service-accounts b@c"} {
		asOwner(t, s, "gcloud compute firewall-rules create "+name+" --project host-project --network company --allow tcp:80 "+flags)
	}
	addNetwork(t, c)
	asOwner(t, s, "gcloud compute firewall-rules create elsewhere --project demo-project --network ecs --allow icmp")
	s.AddFirewallPolicy("office", "10.0.0.0/8")
	got, err := c.Instances.GetEffectiveFirewalls(project, zone, "one", "nic0").Do()
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, rule := range got.Firewalls {
		names = append(names, rule.Name)
	}
	if !slices.Equal(names, []string{"account", "all", "tag"}) || len(got.FirewallPolicys) != 1 {
		t.Errorf("got the rules %v and %d policies", names, len(got.FirewallPolicys))
	}
	// Source: https://cloud.google.com/firewall/docs/using-firewalls#updating_firewall_rules
	s.AddNetwork(Network{Project: project, Name: "second", Subnetwork: "second", Region: place, Range: "10.2.0.0/24"})
	_, err = c.Firewalls.Patch(project, "elsewhere", &compute.Firewall{Name: "elsewhere", Network: "global/networks/second"}).Do()
	wantText(t, err, "cannot be changed")
}

// Sources: the discovery document's Address, BackendService and ForwardingRule, and
// https://cloud.google.com/load-balancing/docs/internal#shared-vpc
func TestInternalBalancer(t *testing.T) {
	s, url := usableVPC(t)
	c := computeClient(t, url)
	must := func(op *compute.Operation, err error) { t.Helper(); done(t, c, op, err) }
	addNetwork(t, c)
	const here = "regions/" + place + "/"
	must(c.Addresses.Insert(project, place, &compute.Address{Name: "public"}).Do())
	must(c.Addresses.Insert(project, place, &compute.Address{Name: "private", AddressType: "INTERNAL", Subnetwork: hostSubnet}).Do())
	_, err := c.Addresses.Insert(project, "us-east1", &compute.Address{Name: "far", AddressType: "INTERNAL", Subnetwork: hostSubnet}).Do()
	wantText(t, err, "must be in the region")
	must(c.RegionHealthChecks.Insert(project, place, &compute.HealthCheck{Name: "check", Type: "HTTP"}).Do())
	must(c.InstanceGroups.Insert(project, zone, &compute.InstanceGroup{Name: "group", Network: hostNetwork}).Do())

	service := &compute.BackendService{Name: "service", Network: hostNetwork, HealthChecks: []string{here + "healthChecks/check"},
		Backends: []*compute.Backend{{BalancingMode: "CONNECTION", Group: "zones/" + zone + "/instanceGroups/group"}}}
	_, err = c.RegionBackendServices.Insert(project, place, service).Do()
	wantText(t, err, "Only a backend service with the scheme INTERNAL")
	service.LoadBalancingScheme, service.Network = "INTERNAL", "global/networks/ecs"
	_, err = c.RegionBackendServices.Insert(project, place, service).Do()
	wantText(t, err, "All backends must be in the network")
	service.Network = hostNetwork
	must(c.RegionBackendServices.Insert(project, place, service).Do())

	good := compute.ForwardingRule{Name: "rule", LoadBalancingScheme: "INTERNAL", Ports: []string{"443"}, AllowGlobalAccess: true,
		Subnetwork: hostSubnet, IPAddress: here + "addresses/private", BackendService: here + "backendServices/service"}
	for want, spoil := range map[string]func(*compute.ForwardingRule){
		"scheme of the backend service":   func(r *compute.ForwardingRule) { r.LoadBalancingScheme = "EXTERNAL" },
		"subnetwork must be specified":    func(r *compute.ForwardingRule) { r.Subnetwork = "" },
		"an address of its subnetwork":    func(r *compute.ForwardingRule) { r.IPAddress = here + "addresses/public" },
		"needs ports or allPorts":         func(r *compute.ForwardingRule) { r.Ports, r.PortRange = nil, "80-443" },
		"backends must be in one network": func(r *compute.ForwardingRule) { r.Subnetwork = here + "subnetworks/ecs-" + place },
		"Required 'compute.networks.use'": func(r *compute.ForwardingRule) { r.Network = hostNetwork },
	} {
		bad := good
		spoil(&bad)
		_, err = c.ForwardingRules.Insert(project, place, &bad).Do()
		wantText(t, err, want)
	}
	must(c.ForwardingRules.Insert(project, place, &good).Do())
	if rule, err := c.ForwardingRules.Get(project, place, "rule").Do(); err != nil || rule.IPAddress != "10.8.0.5" {
		t.Errorf("got %+v, %v", rule, err)
	}
	if !strings.Contains(s.NetworkState(), "addresses/private") {
		t.Error("the network's state lacks the address")
	}
	if used := s.usage(place, "STATIC_ADDRESSES") + s.usage(place, "IN_USE_ADDRESSES"); used != 1 {
		t.Errorf("%v addresses count as external ones, want 1", used)
	}
}

// filtered are machines that note their firewall rules.
type filtered struct {
	Records
	rules map[string][]Ingress
}

func (f *filtered) Filter(_ context.Context, rules map[string][]Ingress) { f.rules = rules }

// Source: the discovery document's Firewall.priority and sourceTags.
func TestMachinesGetTheirRulesInOrder(t *testing.T) {
	machines := new(filtered)
	s, url := serve(t, Config{Machines: machines})
	c := computeClient(t, url)
	addNetwork(t, c)
	for _, name := range []string{"web", "other"} {
		instance := newInstance(name)
		instance.Tags = &compute.Tags{Items: []string{name}}
		op, err := c.Instances.Insert(project, zone, instance).Do()
		done(t, c, op, err)
	}
	for name, flags := range map[string]string{"a": "--allow tcp:3 --source-tags web", "b": "--action deny --rules tcp:2",
		"c": "--allow tcp:1 --priority 5", "d": "--allow tcp:4 --direction EGRESS"} {
		asOwner(t, s, "gcloud compute firewall-rules create "+name+" --project demo-project --network ecs "+flags)
	}
	var got []string
	for _, rule := range machines.rules["other"] {
		got = append(got, fmt.Sprint(rule.Deny, rule.Protocols[0].Ports, rule.Ranges, rule.Peers))
	}
	if want := []string{"false [1] [0.0.0.0/0] []", "true [2] [0.0.0.0/0] []", "false [3] [] [10.1.0.2]"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
