package gce

import "net/http"

const externalAddressConstraint = "constraints/compute.vmExternalIpAccess"

// ForbidExternalAddresses sets the organization policy that allows no new instance to have an
// external address.
func (s *Server) ForbidExternalAddresses() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.internal = true
}

// effectivePolicy returns the organization policy for a constraint.
func (s *Server) effectivePolicy(c *call) (any, *apiError) {
	if c.body["constraint"] != externalAddressConstraint {
		return nil, notImplemented(c)
	}
	values := "ALLOW"
	if s.internal {
		values = "DENY"
	}
	return map[string]any{"constraint": externalAddressConstraint, "listPolicy": map[string]any{"allValues": values}}, nil
}

// checkPolicy refuses an instance that the organization forbids. The status and the reason are
// the same as for an outdated fingerprint: github.com/GoogleCloudPlatform/compute-image-tools/pull/1476.
func (s *Server) checkPolicy(r *record) *apiError {
	if !s.internal || externalAddresses(r) == 0 {
		return nil
	}
	return failf(http.StatusPreconditionFailed, "conditionNotMet", "Constraint %s violated for project %d. Add instance %s to the constraint to use external IP with it.",
		externalAddressConstraint, s.config.ProjectNumber, r.path)
}
