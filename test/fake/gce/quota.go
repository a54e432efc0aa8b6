package gce

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// limits are the quotas of each region of a new project with billing.
var limits = map[string]float64{"CPUS": 24, "INSTANCES": 24, "IN_USE_ADDRESSES": 8, "STATIC_ADDRESSES": 8}

func (s *Server) limit(metric string) float64 {
	if limit, has := s.config.Quotas[metric]; has {
		return limit
	}
	return limits[metric]
}

// usage returns how much of a quota the resources of a region use.
func (s *Server) usage(in, metric string) float64 {
	used := 0.0
	for path, r := range s.resources {
		place, kind, _ := cutPlace(path)
		if region(name(place)) != in && name(place) != in {
			continue
		}
		switch {
		case kind == "addresses" && metric == "STATIC_ADDRESSES":
			used++
		case kind == "forwardingRules" && metric == "IN_USE_ADDRESSES":
			used++
		case kind == "instances":
			used += s.instanceUsage(r, metric)
		}
	}
	return used
}

func (s *Server) instanceUsage(r *record, metric string) float64 {
	switch metric {
	case "INSTANCES":
		return 1
	case "CPUS":
		if r.body["status"] != "TERMINATED" {
			return s.cpus(r)
		}
	case "IN_USE_ADDRESSES":
		used := 0
		for _, network := range interfaces(r.body) {
			used += len(objects(network["accessConfigs"]))
		}
		return float64(used)
	}
	return 0
}

func (s *Server) cpus(instance *record) float64 {
	machineType := s.resources[s.reference(fmt.Sprint(instance.body["machineType"]))]
	return number(machineType.body["guestCpus"])
}

// checkQuota returns an error if a region has not that much left of a quota.
func (s *Server) checkQuota(region, metric string, more float64) *apiError {
	limit := s.limit(metric)
	if s.usage(region, metric)+more <= limit {
		return nil
	}
	return failf(http.StatusForbidden, "quotaExceeded", "Quota '%s' exceeded.  Limit: %.1f in region %s.", metric, limit, region)
}

// quotas is the list of quotas in the resource of a region.
func (s *Server) quotas(region string) []any {
	var all []any
	for metric := range limits {
		all = append(all, map[string]any{"metric": metric, "limit": s.limit(metric), "usage": s.usage(region, metric)})
	}
	slices.SortFunc(all, func(a, b any) int {
		return strings.Compare(a.(map[string]any)["metric"].(string), b.(map[string]any)["metric"].(string))
	})
	return all
}
