package gce

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// roles are the permissions of predefined roles, for the methods that the fake has:
// https://cloud.google.com/iam/docs/roles-permissions, as github.com/iann0036/iam-dataset recorded
// them in August 2026. A * stands for all that the fake knows in its place.
var roles = map[string][]string{
	"roles/owner":          {"*"},
	"roles/compute.admin":  permissions("compute", "* *"),
	"roles/compute.viewer": permissions("compute", "* get list getIamPolicy getFromFamily getEffectiveFirewalls getSerialPortOutput"),
	"roles/compute.instanceAdmin.v1": permissions("compute", "* get list",
		"images *", "disks *", "instances *", "instanceGroups *", "instanceTemplates *",
		"addresses createInternal deleteInternal use useInternal", "networks use useExternalIp", "subnetworks use useExternalIp"),
	"roles/compute.loadBalancerAdmin": permissions("compute", "projects get", "*Operations get list",
		"addresses *", "forwardingRules *", "instanceGroups *", "regionBackendServices *", "regionHealthChecks *",
		"instances get list use", "networks get list use", "subnetworks get list use"),
	"roles/compute.networkAdmin": permissions("compute", "projects get", "*Operations get list", "regions *", "zones *", "machineTypes *",
		"addresses *", "forwardingRules *", "regionBackendServices *", "regionHealthChecks *", "networks *", "subnetworks *", "routers *",
		"firewalls get list", "instanceGroups get list update use", "instances get list use getSerialPortOutput"),
	"roles/compute.securityAdmin": permissions("compute", "projects get", "*Operations get list", "regions *", "zones *",
		"firewalls *", "networks get list updatePolicy", "subnetworks get list", "routers get list",
		"regionBackendServices list", "instances list getEffectiveFirewalls"),
	"roles/compute.networkUser": permissions("compute", "projects get", "regions *", "zones *", "firewalls get list", "routers get list",
		"addresses get list createInternal deleteInternal useInternal",
		"networks get list use useExternalIp", "subnetworks get list use useExternalIp"),
	"roles/compute.imageUser": permissions("compute", "images get getFromFamily list useReadOnly"),

	"roles/iam.serviceAccountUser":            permissions("iam", "serviceAccounts actAs get list"),
	"roles/iam.serviceAccountAdmin":           permissions("iam", "serviceAccounts create delete get list getIamPolicy setIamPolicy"),
	"roles/resourcemanager.projectIamAdmin":   permissions("resourcemanager", "projects getIamPolicy setIamPolicy"),
	"roles/serviceusage.serviceUsageConsumer": permissions("serviceusage", "services use"),
	"roles/artifactregistry.reader":           permissions("artifactregistry", "repositories get"),
	"roles/artifactregistry.admin":            permissions("artifactregistry", "repositories *"),

	"roles/storage.objectViewer":      permissions("storage", "objects get list"),
	"roles/storage.objectCreator":     append(permissions("storage", "objects create"), "orgpolicy.policy.get"),
	"roles/storage.objectAdmin":       append(permissions("storage", "objects *"), "orgpolicy.policy.get"),
	"roles/storage.admin":             append(permissions("storage", "* *"), "orgpolicy.policy.get"),
	"roles/storage.legacyBucketOwner": permissions("storage", "buckets get update getIamPolicy setIamPolicy", "objects create delete list"),
	// This one can read the bucket and list its objects, but not read them.
	"roles/storage.legacyBucketReader": permissions("storage", "buckets get", "objects list"),
	"roles/storage.legacyObjectOwner":  permissions("storage", "objects get update"),
	"roles/storage.legacyObjectReader": permissions("storage", "objects get"),
}

// permissions spells out the permissions of a service. Each group is a collection and its verbs.
func permissions(service string, groups ...string) (all []string) {
	for _, group := range groups {
		words := strings.Fields(group)
		for _, verb := range words[1:] {
			all = append(all, service+"."+words[0]+"."+verb)
		}
	}
	return all
}

// grants reports whether a role has a permission.
func grants(role, permission string) bool {
	if permission == "resourcemanager.projects.get" { // Nearly every role has this one.
		return !strings.HasPrefix(role, "roles/storage.legacy") && role != "roles/serviceusage.serviceUsageConsumer"
	}
	return slices.ContainsFunc(roles[role], func(pattern string) bool {
		matches, _ := path.Match(pattern, permission)
		return matches
	})
}

// firstBindings returns the bindings of a new project in which the operator has these roles.
func firstBindings(operatorRoles []string) ([]any, error) {
	bind := func(role, member string) any { return map[string]any{"role": role, "members": []any{member}} }
	if operatorRoles == nil {
		return []any{bind("roles/owner", Owner)}, nil
	}
	all := []any{bind("roles/owner", administrator)}
	for _, role := range operatorRoles {
		if roles[role] == nil {
			return nil, fmt.Errorf("the fake does not know the role %q", role)
		}
		all = append(all, bind(role, Owner))
	}
	return all, nil
}
