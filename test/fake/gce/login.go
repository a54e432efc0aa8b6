package gce

import (
	"encoding/json"
	"net/http"
)

// RefreshToken is the refresh token of the Owner's login. The path /token exchanges it for an
// access token, and treats all others as expired.
const RefreshToken = "refresh-token-of-the-owner"

const ownerToken = "access-token-of-the-owner"

// refreshLogin answers as Google's OAuth server does when a login's access token is renewed.
func refreshLogin(r *http.Request) func(http.ResponseWriter) {
	status, body := http.StatusOK, map[string]any{"access_token": ownerToken, "token_type": "Bearer", "expires_in": 3599}
	if r.PostFormValue("refresh_token") != RefreshToken {
		status, body = http.StatusBadRequest, map[string]any{"error": "invalid_grant", "error_description": "Token has been expired or revoked."}
	}
	return func(w http.ResponseWriter) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		json.NewEncoder(w).Encode(body)
	}
}

// checkQuotaProject refuses a request that is counted against another project, because the
// APIs are enabled only in the fake's own. Google checks that for the quota project, and not
// for the project that the request is about. The sender must also be allowed to use it:
// https://cloud.google.com/docs/quotas/set-quota-project
func (s *Server) checkQuotaProject(api string, c *call) *apiError {
	project := c.Header.Get("X-Goog-User-Project")
	if project == "" || project == s.config.Project && s.may(c.member, need{permission: "serviceusage.services.use"}) {
		return nil
	}
	if project == s.config.Project {
		fault := statusf(http.StatusForbidden, "PERMISSION_DENIED", "Caller does not have required permission to use project %s. "+
			"Grant the caller the roles/serviceusage.serviceUsageConsumer role, "+
			"or a custom role with the serviceusage.services.use permission.", project)
		fault.Details = errorInfo("USER_PROJECT_DENIED", api, project)
		return fault
	}
	fault := failf(http.StatusForbidden, "accessNotConfigured", "The %s API has not been used in project %s before or it is disabled.", api, project)
	fault.Details = errorInfo("SERVICE_DISABLED", api, project)
	return fault
}

func errorInfo(reason, api, project string) []any {
	return []any{map[string]any{"@type": "type.googleapis.com/google.rpc.ErrorInfo", "reason": reason,
		"domain": "googleapis.com", "metadata": map[string]any{"consumer": "projects/" + project, "service": api + ".googleapis.com"}}}
}
