package gce

import (
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
)

// roles are the permissions of predefined roles, for the methods that the fake has:
// https://cloud.google.com/iam/docs/roles-permissions
var roles = map[string][]string{
	"roles/owner":          {"*"},
	"roles/compute.admin":  {"compute.*"},
	"roles/compute.viewer": {"compute.*.get", "compute.*.list", "compute.images.getFromFamily", "compute.instances.getEffectiveFirewalls"},
	"roles/compute.instanceAdmin.v1": {"compute.*.get", "compute.*.list", "compute.images.*", "compute.disks.*", "compute.instances.*",
		"compute.instanceGroups.*", "compute.instanceTemplates.*", "compute.addresses.use", "compute.networks.use",
		"compute.subnetworks.use", "compute.subnetworks.useExternalIp"},
	"roles/compute.networkUser":       {"compute.networks.use", "compute.subnetworks.get", "compute.subnetworks.use", "compute.subnetworks.useExternalIp"},
	"roles/compute.imageUser":         {"compute.images.get", "compute.images.getFromFamily", "compute.images.list", "compute.images.useReadOnly"},
	"roles/iam.serviceAccountUser":    {"iam.serviceAccounts.actAs", "iam.serviceAccounts.get", "iam.serviceAccounts.list"},
	"roles/artifactregistry.reader":   {"artifactregistry.repositories.get"},
	"roles/storage.objectViewer":      {"storage.objects.get", "storage.objects.list"},
	"roles/storage.objectCreator":     {"storage.objects.create"},
	"roles/storage.objectAdmin":       {"storage.objects.*"},
	"roles/storage.admin":             {"storage.*"},
	"roles/storage.legacyBucketOwner": {"storage.buckets.*", "storage.objects.create", "storage.objects.delete", "storage.objects.list"},
	// This one can read the bucket and list its objects, but not read them.
	"roles/storage.legacyBucketReader": {"storage.buckets.get", "storage.objects.list"},
	"roles/storage.legacyObjectOwner":  {"storage.objects.get", "storage.objects.update"},
	"roles/storage.legacyObjectReader": {"storage.objects.get"},
}

// need is a permission that a request needs, and the resources whose IAM policies can give
// it.
type need struct {
	permission string
	on         string
	policies   []string
}

// needOn returns the need of a permission on a resource of the Compute API.
func needOn(permission, path string) need {
	return need{permission: permission, on: path, policies: []string{path}}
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

// Deny takes permissions from everybody, also from the project's owner: requests that need
// one of them fail with 403. Without arguments, all are given back.
func (s *Server) Deny(permissions ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.denied = permissions
}

// authorize refuses a request if its sender lacks a permission for it.
func (s *Server) authorize(api string, c *call) *apiError {
	return s.require(api, c, s.needs(api, c)...)
}

// require refuses a request if its sender lacks one of these permissions.
func (s *Server) require(api string, c *call, needs ...need) *apiError {
	for _, n := range needs {
		if s.may(c.member, n) {
			continue
		}
		_, email, _ := strings.Cut(c.member, ":")
		switch api {
		case "compute":
			return failf(http.StatusForbidden, "forbidden", "Required '%s' permission for '%s'", n.permission, n.on)
		case "storage":
			return failf(http.StatusForbidden, "forbidden", "%s does not have %s access to the Google Cloud Storage resource. Permission '%s' denied on resource (or it may not exist).", email, n.permission, n.permission)
		}
		return statusf(http.StatusForbidden, "PERMISSION_DENIED", "Permission '%s' denied on resource '%s' (or it may not exist).", n.permission, n.on)
	}
	return nil
}

func (s *Server) may(member string, n need) bool {
	if member == networkOwner {
		return true
	}
	if slices.Contains(s.denied, n.permission) {
		return false
	}
	project := s.config.Project
	if s.company.isHost(n.on) {
		project = projectOf(n.on)
	}
	for _, resource := range append(n.policies, "projects/"+project) {
		for _, binding := range objects(s.policies[resource]["bindings"]) {
			members, _ := binding["members"].([]any)
			if slices.Contains(members, any(member)) && applies(binding, n.on) && slices.ContainsFunc(roles[fmt.Sprint(binding["role"])], func(pattern string) bool {
				matches, _ := path.Match(pattern, n.permission)
				return matches
			}) {
				return true
			}
		}
	}
	return false
}

// needs returns the permissions for a request. The reference of each method names them.
func (s *Server) needs(api string, c *call) []need {
	parts := strings.Split(c.method.ID, ".")
	kind, verb := parts[len(parts)-2], parts[len(parts)-1]
	switch api {
	case "compute":
		return s.computeNeeds(c, kind, verb)
	case "storage":
		policies := []string(nil)
		if name := c.vars["bucket"]; s.buckets[name] != nil {
			policies = []string{"b/" + name}
		}
		return []need{{permission: "storage." + kind + "." + permissionVerb(verb), policies: policies}}
	case "artifactregistry":
		return []need{{permission: "artifactregistry." + kind + "." + verb, on: repositoryOf(c), policies: []string{repositoryOf(c)}}}
	case "iam":
		account := "projects/" + s.config.Project + "/serviceAccounts/" + s.accountEmail(c.vars["serviceAccountsId"])
		return []need{{permission: "iam." + kind + "." + verb, on: account, policies: []string{account}}}
	}
	switch verb {
	case "testIamPermissions":
		return nil
	case "getEffectiveOrgPolicy":
		return []need{{permission: "orgpolicy.policy.get"}}
	}
	return []need{{permission: "resourcemanager.projects." + verb, on: "//cloudresourcemanager.googleapis.com/projects/" + s.config.Project}}
}

// permissionVerb returns the last part of the permission for a method.
func permissionVerb(verb string) string {
	switch verb {
	case "insert":
		return "create"
	case "aggregatedList":
		return "list"
	case "wait", "getHealth", "listInstances", "getXpnHost":
		return "get"
	case "patch", "addInstances", "removeInstances":
		return "update"
	}
	return verb
}

func (s *Server) computeNeeds(c *call, kind, verb string) []need {
	if s.config.Project != c.vars["project"] && !s.company.isHost(c.path) || verb == "testIamPermissions" {
		return nil // Everybody may read public images, and ask for their own permissions.
	}
	on := strings.TrimSuffix(c.path, "/"+verb)
	if given, is := c.body["name"].(string); is && verb == "insert" {
		on += "/" + given
	}
	permission := "compute." + kind + "." + permissionVerb(verb)
	if verb != "insert" {
		return []need{needOn(permission, on)}
	}
	if c.body["addressType"] == "INTERNAL" {
		permission += "Internal"
	}
	all := []need{needOn(permission, on)}
	body := c.body
	if kind == "instances" {
		all = append(all, needOn("compute.disks.create", strings.Replace(on, "/instances/", "/disks/", 1)),
			needOn("compute.instances.setServiceAccount", on))
	}
	if url := c.query.Get("sourceInstanceTemplate"); url != "" {
		all = append(all, needOn("compute.instanceTemplates.useReadOnly", s.reference(url)))
		if template := s.resources[s.reference(url)]; template != nil && body["networkInterfaces"] == nil {
			body = template.body
		}
	}
	if properties, has := body["properties"].(map[string]any); has {
		body = properties
	}
	for _, user := range append(interfaces(body), body) {
		if subnet := s.reference(fmt.Sprint(user["subnetwork"])); subnet != "" {
			all = append(all, needOn("compute.subnetworks.use", subnet))
			if len(objects(user["accessConfigs"])) > 0 {
				all = append(all, needOn("compute.subnetworks.useExternalIp", subnet))
			}
		}
	}
	return all
}

// checkActAs returns an error if the sender of a request may not use a service account for
// an instance. The instance's operation has this error.
func (s *Server) checkActAs(c *call, email string) *apiError {
	if s.may(c.member, need{permission: "iam.serviceAccounts.actAs", policies: []string{"projects/" + s.config.Project + "/serviceAccounts/" + email}}) {
		return nil
	}
	_, sender, _ := strings.Cut(c.member, ":")
	return failf(http.StatusBadRequest, "SERVICE_ACCOUNT_ACCESS_DENIED", "The user does not have access to service account '%s'.  User: '%s'.  Ask a project owner to grant you the iam.serviceAccountUser role on the service account", email, sender)
}
