package gce

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// need is a permission that a request needs, and the resources whose IAM policies can give
// it.
type need struct {
	permission string
	on         string
	policies   []string
	modified   []string // the roles whose bindings the request changes
}

// needOn returns the need of a permission on a resource that has its own policy.
func needOn(permission, path string) need {
	return need{permission: permission, on: path, policies: []string{path}}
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
			if slices.Contains(members, any(member)) && grants(fmt.Sprint(binding["role"]), n.permission) && applies(binding, n) {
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
	project := "//cloudresourcemanager.googleapis.com/projects/" + s.config.Project
	switch verb {
	case "testIamPermissions":
		return nil
	case "setIamPolicy":
		next, _ := c.body["policy"].(map[string]any)
		return []need{{permission: "resourcemanager.projects.setIamPolicy", on: project,
			modified: modifiedRoles(s.policy("projects/"+s.config.Project), next)}}
	case "getEffectiveOrgPolicy":
		return []need{{permission: "orgpolicy.policy.get"}}
	}
	return []need{{permission: "resourcemanager.projects." + verb, on: project}}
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

// actAs returns the need of whoever gives a service account to an instance.
func (s *Server) actAs(email string) need {
	return needOn("iam.serviceAccounts.actAs", "projects/"+s.config.Project+"/serviceAccounts/"+email)
}

// checkActAs returns an error if the sender of a request may not use a service account for
// an instance. The instance's operation has this error.
func (s *Server) checkActAs(c *call, email string) *apiError {
	if s.may(c.member, s.actAs(email)) {
		return nil
	}
	_, sender, _ := strings.Cut(c.member, ":")
	return failf(http.StatusBadRequest, "SERVICE_ACCOUNT_ACCESS_DENIED", "The user does not have access to service account '%s'.  User: '%s'.  Ask a project owner to grant you the iam.serviceAccountUser role on the service account", email, sender)
}
