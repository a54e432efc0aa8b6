package gce

import (
	"fmt"
	"net/http"
	"slices"
)

func (s *Server) prepareGroup(_ *call, r *record) *apiError {
	r.body["size"] = len(r.members)
	return nil
}

// leave removes an instance from a group.
func (r *record) leave(instance string) {
	if i := slices.Index(r.members, instance); i >= 0 {
		r.members = slices.Delete(r.members, i, i+1)
		r.body["size"] = len(r.members)
	}
}

// instancesOf returns the paths of the instances that a request names.
func (s *Server) instancesOf(c *call, r *record) ([]string, *apiError) {
	place, _, _ := cutPlace(r.path)
	var paths []string
	for i, item := range objects(c.body["instances"]) {
		url := fmt.Sprint(item["instance"])
		path := s.reference(url)
		where, kind, _ := cutPlace(path)
		if kind != "instances" {
			return nil, invalidf(fmt.Sprintf("instances[%d].instance", i), url, "The URL is malformed.")
		}
		if where != place {
			return nil, invalidf(fmt.Sprintf("instances[%d].instance", i), url, "The instance must be in the zone of the group.")
		}
		if s.resources[path] == nil {
			return nil, notFound(path)
		}
		paths = append(paths, path)
	}
	if len(paths) == 0 {
		return nil, failf(http.StatusBadRequest, "required", "Required field 'instances' not specified")
	}
	return paths, nil
}

func (s *Server) addInstances(c *call, r *record) (any, *apiError) {
	paths, fault := s.instancesOf(c, r)
	if fault != nil {
		return nil, fault
	}
	for _, path := range paths {
		if s.resources[path].changing {
			return nil, notReady(path)
		}
		if network := r.body["network"]; network != nil && network != interfaces(s.resources[path].body)[0]["network"] {
			return nil, failf(http.StatusBadRequest, "wrongNetwork", "The resource '%s' is not in the network '%s'", path, network)
		}
		if slices.Contains(r.members, path) {
			return nil, failf(http.StatusBadRequest, "memberAlreadyExists", "The resource '%s' is already a member of '%s'", path, r.path)
		}
	}
	return s.begin(c, "addInstances", r.path, nil, func(err error) *apiError {
		if err != nil {
			return failed(err)
		}
		for _, path := range paths {
			if s.resources[path] != nil && !slices.Contains(r.members, path) {
				r.members = append(r.members, path)
			}
		}
		r.body["size"] = len(r.members)
		return nil
	}), nil
}

func (s *Server) removeInstances(c *call, r *record) (any, *apiError) {
	paths, fault := s.instancesOf(c, r)
	if fault != nil {
		return nil, fault
	}
	for _, path := range paths {
		if !slices.Contains(r.members, path) {
			return nil, failf(http.StatusBadRequest, "memberNotFound", "The resource '%s' is not a member of '%s'", path, r.path)
		}
	}
	return s.begin(c, "removeInstances", r.path, nil, func(err error) *apiError {
		if err != nil {
			return failed(err)
		}
		for _, path := range paths {
			r.leave(path)
		}
		return nil
	}), nil
}

func (s *Server) listInstances(c *call, r *record) (any, *apiError) {
	state, _ := c.body["instanceState"].(string)
	all := make(map[string]map[string]any)
	for _, path := range r.members {
		status := s.resources[path].body["status"]
		if state != "RUNNING" || status == "RUNNING" {
			all[path] = map[string]any{"instance": link(path), "status": status}
		}
	}
	paths, next, fault := s.page(c, all, func(string) bool { return true })
	if fault != nil {
		return nil, fault
	}
	result := map[string]any{"kind": "compute#instanceGroupsListInstances", "id": r.path + "/listInstances"}
	if len(paths) > 0 {
		result["items"] = pick(all, paths)
	}
	if next != "" {
		result["nextPageToken"] = next
	}
	return result, nil
}
