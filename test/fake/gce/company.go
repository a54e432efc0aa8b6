package gce

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strings"
)

// Network is a network with one subnet that somebody else has made. If Project is not the fake's
// project, it is the host project of a Shared VPC.
type Network struct{ Project, Name, Subnetwork, Region, Range string }

// company is what others have set up around the project.
type company struct {
	added    []string // the paths of the networks and subnets of AddNetwork
	hosts    []string // the host projects of Shared VPCs
	attached string   // the host project whose subnets the project may use, or ""
	policies []any    // the firewall policies that apply to all instances
}

// AddNetwork adds an existing network, or another subnet to one. A host project has its own IAM
// policy, in which the operator has no role, and the fake's project is not attached to it.
// AsNetworkOwner changes both.
func (s *Server) AddNetwork(n Network) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n.Project != s.config.Project && !slices.Contains(s.company.hosts, n.Project) {
		s.company.hosts = append(s.company.hosts, n.Project)
	}
	network := "projects/" + n.Project + "/global/networks/" + n.Name
	subnet := "projects/" + n.Project + "/regions/" + n.Region + "/subnetworks/" + n.Subnetwork
	if s.resources[network] == nil {
		s.add(&record{path: network, body: map[string]any{"autoCreateSubnetworks": false}}, "Network")
		s.company.added = append(s.company.added, network)
	}
	s.add(&record{path: subnet, body: map[string]any{
		"network": link(network), "ipCidrRange": n.Range, "privateIpGoogleAccess": true,
		"gatewayAddress": netip.MustParsePrefix(n.Range).Addr().Next().String(),
		"purpose":        "PRIVATE", "stackType": "IPV4_ONLY",
	}}, "Subnetwork")
	others, _ := s.resources[network].body["subnetworks"].([]any)
	s.resources[network].body["subnetworks"] = append(others, link(subnet))
	s.company.added = append(s.company.added, subnet)
}

// NetworkState describes the networks of AddNetwork, with a line for each of their subnets, the
// subnets' role bindings, and the firewall rules, routers and addresses in them. It leaves out IDs
// and times, so two states are equal if the networks are.
func (s *Server) NetworkState() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var lines []string
	for path, r := range s.resources {
		if !s.inAddedNetwork(r) {
			continue
		}
		body := maps.Clone(r.body)
		for _, key := range []string{"id", "creationTimestamp", "fingerprint", "labelFingerprint", "selfLink", "kind"} {
			delete(body, key)
		}
		text, _ := json.Marshal(body) // All values come from JSON.
		lines = append(lines, fmt.Sprintf("%s %s\n", path, text))
		for _, binding := range objects(s.policies[path]["bindings"]) {
			members, _ := binding["members"].([]any)
			for _, member := range members {
				lines = append(lines, fmt.Sprintf("%s: %s for %s\n", path, binding["role"], member))
			}
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// inAddedNetwork reports whether a resource is a network of AddNetwork, or a part of one.
func (s *Server) inAddedNetwork(r *record) bool {
	parent := r.path
	switch _, kind, _ := cutPlace(r.path); kind {
	case "subnetworks", "firewalls", "routers":
		parent = s.reference(fmt.Sprint(r.body["network"]))
	case "addresses":
		parent = s.reference(fmt.Sprint(r.body["subnetwork"]))
	}
	return slices.Contains(s.company.added, parent)
}

// isHost reports whether a path is that of a host project, or of something in one.
func (c *company) isHost(path string) bool { return slices.Contains(c.hosts, projectOf(path)) }

// checkSharing refuses a reference to a host project, unless the resource is in that project or may
// use its Shared VPC. Firewall rules, routers and subnets never may:
// https://cloud.google.com/vpc/docs/shared-vpc ("Eligible resources")
func (c *company) checkSharing(r *record, field, target string) *apiError {
	if !c.isHost(target) || projectOf(r.path) == projectOf(target) {
		return nil
	}
	if _, kind, _ := cutPlace(r.path); kind == "firewalls" || kind == "routers" || kind == "subnetworks" {
		return invalidf(field, target, "Cross project referencing is not allowed for this resource.")
	}
	if c.attached != projectOf(target) {
		return invalidf(field, target, "Cross-project references for this resource are not allowed.")
	}
	return nil
}

// sharingCall serves the methods that attach a project to a host project and that read the link.
func (s *Server) sharingCall(c *call, verb string) (any, *apiError) {
	if verb == "getXpnHost" {
		if s.company.attached == "" || s.company.isHost(c.path) {
			return map[string]any{}, nil
		}
		return placeBody("project", "projects/"+s.company.attached, map[string]any{"xpnProjectStatus": "HOST"}), nil
	}
	host := c.vars["project"]
	service, _ := c.body["xpnResource"].(map[string]any)
	switch {
	case !s.company.isHost(c.path):
		return nil, invalidf("project", host, "Is not a shared VPC host project.")
	case service["id"] != s.config.Project:
		return nil, notFound(fmt.Sprint("projects/", service["id"]))
	case s.company.attached != "" && s.company.attached != host:
		return nil, failf(http.StatusBadRequest, "invalid", "The project is already linked to another shared VPC host.")
	}
	s.company.attached = host
	// An operation needs a target with a place.
	return s.begin(c, verb, path.Dir(c.path)+"/global/projects/"+host, nil, failed), nil
}

func (s *Server) getSubnetPolicy(_ *call, r *record) (any, *apiError) { return s.policy(r.path), nil }

func (s *Server) setSubnetPolicy(c *call, r *record) (any, *apiError) {
	return s.setPolicy(r.path, c.body["policy"])
}

// testSubnetPermissions returns those of the permissions that the caller has on a subnet.
func (s *Server) testSubnetPermissions(c *call, r *record) (any, *apiError) {
	asked, _ := c.body["permissions"].([]any)
	return map[string]any{"permissions": slices.DeleteFunc(asked, func(permission any) bool {
		return !s.may(c.member, needOn(fmt.Sprint(permission), r.path))
	})}, nil
}
