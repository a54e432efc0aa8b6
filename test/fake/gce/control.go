package gce

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"

	"ecs/test/fake/gce/machines/metadata"
)

// Leftovers names everything in the project that somebody has made and not removed, also
// roles in the project's IAM policy. An empty result means that the project is as at the
// beginning. The networks of AddNetwork and what is in host projects do not count: see NetworkState.
func (s *Server) Leftovers() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var left []string
	for path := range s.resources {
		if _, kind, _ := cutPlace(path); !collections[kind].catalog && !s.company.isHost(path) && !slices.Contains(s.company.added, path) {
			left = append(left, path)
		}
	}
	for name, b := range s.buckets {
		left = append(left, fmt.Sprintf("bucket %s with %d objects", name, len(b.objects)))
	}
	for email := range s.accounts {
		left = append(left, "service account "+email)
	}
	for _, binding := range objects(s.policy("projects/" + s.config.Project)["bindings"]) {
		members, _ := binding["members"].([]any)
		for _, member := range members {
			if member != Owner && member != administrator {
				left = append(left, fmt.Sprintf("%s for %s in the project's IAM policy", binding["role"], member))
			}
		}
	}
	slices.Sort(left)
	return left
}

// Instances returns all instances, in the order of their paths.
func (s *Server) Instances() []*compute.Instance {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []*compute.Instance
	for _, path := range slices.Sorted(maps.Keys(s.resources)) {
		if _, kind, _ := cutPlace(path); kind == "instances" {
			all = append(all, typed[compute.Instance](s.resources[path].body))
		}
	}
	return all
}

// Creators returns who has created each object of a bucket, as IAM policies name them.
func (s *Server) Creators(bucket string) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]string{}
	if b := s.buckets[bucket]; b != nil {
		for name, o := range b.objects {
			all[name] = o.creator
		}
	}
	return all
}

// Fill adds n empty objects to a bucket, which must exist. It is much faster than uploads.
func (s *Server) Fill(bucket string, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for range n {
		name := fmt.Sprint("filler/", s.number())
		s.buckets[bucket].objects[name] = &object{body: map[string]any{"name": name, "generation": "1"}, creator: Owner}
	}
}

// Preempt takes a Spot instance away as Google does: the machine gets a notice, and about 30
// s later it is stopped or deleted, as its scheduling says. Preempt returns when that is
// done. It returns an error if the instance doesn't run or is no Spot instance.
func (s *Server) Preempt(ctx context.Context, zone, instance string) error {
	path := fmt.Sprintf("projects/%s/zones/%s/instances/%s", s.config.Project, zone, instance)
	s.mu.Lock()
	r := s.resources[path]
	if r == nil || r.changing || r.body["status"] != "RUNNING" {
		s.mu.Unlock()
		return fmt.Errorf("preempt %s: it does not run", path)
	}
	resource := typed[compute.Instance](r.body)
	if resource.Scheduling.ProvisioningModel != "SPOT" {
		s.mu.Unlock()
		return fmt.Errorf("preempt %s: it is no Spot instance", path)
	}
	r.changing = true
	r.body["status"] = "STOPPING"
	s.mu.Unlock()
	end := s.machines.Stop
	if resource.Scheduling.InstanceTerminationAction == "DELETE" {
		end = s.machines.Delete
	}
	err := s.machines.Preempt(ctx, resource)
	if err == nil {
		err = end(ctx, resource)
	}
	s.mu.Lock()
	r.changing = false
	r.body["status"] = "TERMINATED"
	if resource.Scheduling.InstanceTerminationAction == "DELETE" {
		s.drop(r)
	}
	s.mu.Unlock()
	if err != nil {
		return fmt.Errorf("preempt %s: %w", path, err)
	}
	return s.rebalance(ctx)
}

// member returns who sends a request, as IAM policies name it. Instances have the access
// tokens that their metadata servers give.
func member(authorization string) (string, bool) {
	if authorization == "" || authorization == "Bearer "+ownerToken {
		return Owner, true
	}
	if authorization == "Bearer "+networkOwnerToken {
		return networkOwner, true
	}
	email := metadata.AccountOf(strings.TrimPrefix(authorization, "Bearer "))
	return "serviceAccount:" + email, email != ""
}
