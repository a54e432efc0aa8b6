package gce

import "strings"

const networkAdmin = "roles/compute.networkAdmin"

// operatorRoles pairs the prefixes of permissions with the role that grants them, as the section
// "Roles" of docs/operate/gce.md lists it. The first match counts.
var operatorRoles = []struct{ role, prefixes string }{
	{userRole, "iam.serviceAccounts.actAs"},
	{"roles/iam.serviceAccountAdmin", "iam.serviceAccounts."},
	{"roles/compute.securityAdmin", "compute.firewalls. compute.networks.updatePolicy"},
	{networkAdmin, "compute.networks. compute.subnetworks.create compute.subnetworks.delete compute.routers. " +
		"compute.addresses. compute.regionHealthChecks. compute.regionBackendServices. compute.forwardingRules."},
	{controlRole, "compute."},
	{"roles/artifactregistry.admin", "artifactregistry."},
	{"roles/storage.admin", "storage."},
	{"roles/resourcemanager.projectIamAdmin", "resourcemanager."},
}

// roleFor returns the role that gives a permission to the person who deploys, or "".
func roleFor(d *Deployment, permission string) string {
	for _, r := range operatorRoles {
		for prefix := range strings.FieldsSeq(r.prefixes) {
			if !strings.HasPrefix(permission, prefix) {
				continue
			}
			if r.role == networkAdmin && d.subnet.given { // only the load balancer is left to make
				return "roles/compute.loadBalancerAdmin"
			}
			return r.role
		}
	}
	return ""
}

// createPermissions are the permissions to create resources, by their kind. Whoever creates a
// bucket may also set its policy.
var createPermissions = map[string]string{
	"service account":           "iam.serviceAccounts.create",
	projectPermissions:          "resourcemanager.projects.setIamPolicy",
	"permission to use account": "iam.serviceAccounts.setIamPolicy",
	"bucket":                    "storage.buckets.create",
	"network":                   "compute.networks.create",
	"subnetwork":                "compute.subnetworks.create",
	"firewall rule":             "compute.firewalls.create",
	"router":                    "compute.routers.create",
	"address":                   "compute.addresses.create",
	"internal address":          "compute.addresses.createInternal",
	"internal forwarding rule":  "compute.forwardingRules.create",
	"health check":              "compute.regionHealthChecks.create",
	"instance group":            "compute.instanceGroups.create",
	"backend service":           "compute.regionBackendServices.create",
	"forwarding rule":           "compute.forwardingRules.create",
}
