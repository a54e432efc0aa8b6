package gce

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"
	"google.golang.org/api/googleapi"
)

// Fault is a refusal of a Google API: of which resource, why, and what helps.
type Fault struct {
	What   string // what was tried, such as "create network ecs"
	Reason string // Google's message
	Remedy string // may be empty
	codes  []string
	status int
}

// Error implements error.
func (f *Fault) Error() string {
	text := f.What + ": " + strings.TrimSuffix(f.Reason, ".")
	if f.Remedy != "" {
		text += ". " + f.Remedy
	}
	return text
}

func (f *Fault) has(codes ...string) bool {
	return slices.ContainsFunc(codes, func(c string) bool {
		return slices.ContainsFunc(f.codes, func(own string) bool { return strings.EqualFold(own, c) })
	})
}

// missing reports whether the resource does not exist.
func missing(err error) bool {
	bad := new(googleapi.Error)
	fault := new(Fault)
	return errors.As(err, &bad) && bad.Code == http.StatusNotFound || errors.As(err, &fault) && fault.status == http.StatusNotFound
}

// taken reports whether a resource with this name exists already.
func taken(err error) bool {
	fault := new(Fault)
	return errors.As(err, &fault) && (fault.status == http.StatusConflict || fault.has("alreadyExists", "RESOURCE_ALREADY_EXISTS"))
}

// temporary reports whether the same request may succeed later, without a change by a
// person: the service is overloaded or has an error, or another change of the resource or
// of one that it needs has not ended.
func temporary(err error) bool {
	fault := new(Fault)
	if !errors.As(err, &fault) { // no answer, or an incomplete one
		return !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded)
	}
	return fault.status >= 500 && !outOfCapacity(err) || fault.status == http.StatusTooManyRequests || fault.status == http.StatusPreconditionFailed ||
		fault.has("rateLimitExceeded", "userRateLimitExceeded", "resourceNotReady", "RESOURCE_NOT_READY",
			"resourceInUseByAnotherResource", "RESOURCE_IN_USE_BY_ANOTHER_RESOURCE",
			"INTERNAL_ERROR", "SERVICE_UNAVAILABLE", "RESOURCE_OPERATION_RATE_EXCEEDED", "OPERATION_CANCELED_BY_USER")
}

// explain turns the error of a request into a Fault. Other errors keep what was tried.
func (p *project) explain(what string, err error) error {
	bad := new(googleapi.Error)
	if !errors.As(err, &bad) {
		if strings.Contains(err.Error(), "could not find default credentials") {
			return &Fault{What: what, Reason: "this machine has no credentials for Google Cloud", Remedy: "Run: gcloud auth application-default login", status: http.StatusUnauthorized}
		}
		return fmt.Errorf("%s: %w", what, err)
	}
	f := &Fault{What: what, Reason: bad.Message, status: bad.Code}
	if f.Reason == "" {
		f.Reason = fmt.Sprintf("the API answered %d %s", bad.Code, http.StatusText(bad.Code))
	}
	for _, e := range bad.Errors {
		f.codes = append(f.codes, e.Reason)
	}
	for _, detail := range bad.Details {
		if info, ok := detail.(map[string]any); ok {
			if reason, ok := info["reason"].(string); ok { // google.rpc.ErrorInfo
				f.codes = append(f.codes, reason)
			}
		}
	}
	f.Remedy = p.remedy(f)
	return f
}

// explainOperation returns the error of an operation that has ended, or nil.
func (p *project) explainOperation(what string, op *compute.Operation) error {
	if op.Error == nil || len(op.Error.Errors) == 0 {
		return nil
	}
	f := &Fault{What: what, status: int(op.HttpErrorStatusCode)}
	var reasons []string
	for _, e := range op.Error.Errors {
		f.codes = append(f.codes, e.Code)
		reasons = append(reasons, e.Message)
	}
	f.Reason = strings.Join(reasons, "; ")
	f.Remedy = p.remedy(f)
	return f
}

var (
	// Google's messages name the permission: Required 'compute.networks.create' permission
	// for 'projects/...'. Those of other services: Permission 'iam.serviceAccounts.create' denied.
	permission = regexp.MustCompile(`\b([a-z]+\.[a-zA-Z]+\.[a-zA-Z]+)\b`)
	// roles have the permissions whose names begin so; the first match counts.
	roles = [][2]string{
		{"iam.serviceAccounts.actAs", "roles/iam.serviceAccountUser"},
		{"iam.", "roles/iam.serviceAccountAdmin"},
		{"compute.", "roles/compute.admin"},
		{"storage.", "roles/storage.admin"},
		{"resourcemanager.", "roles/resourcemanager.projectIamAdmin"},
	}
)

// remedy returns what a person can do, or "".
func (p *project) remedy(f *Fault) string {
	project := p.d.Project
	switch {
	case f.has("accessNotConfigured", "SERVICE_DISABLED"):
		return fmt.Sprintf("Enable the APIs: gcloud services enable %s --project %s", requiredAPIs, project)
	case f.has("quotaExceeded", "QUOTA_EXCEEDED", "limitExceeded"):
		return fmt.Sprintf("Ask for a higher quota at https://console.cloud.google.com/iam-admin/quotas?project=%s, or use fewer or smaller machines", project)
	case f.has("ZONE_RESOURCE_POOL_EXHAUSTED", "ZONE_RESOURCE_POOL_EXHAUSTED_WITH_DETAILS", "stockout"):
		return "Google has no such machine free in this zone now: try later, or set other zones or another machine_type in deployment.json"
	case f.has("BILLING_DISABLED", "accountDisabled"):
		return fmt.Sprintf("Enable billing: https://console.cloud.google.com/billing/linkedaccount?project=%s", project)
	case f.status == http.StatusUnauthorized:
		return "Sign in again: gcloud auth application-default login"
	case f.status == http.StatusForbidden:
		for _, role := range roles {
			if slices.ContainsFunc(permission.FindAllString(f.Reason, -1), func(name string) bool { return strings.HasPrefix(name, role[0]) }) {
				return fmt.Sprintf("An owner of the project can permit it: gcloud projects add-iam-policy-binding %s --member user:YOU --role %s", project, role[1])
			}
		}
		return fmt.Sprintf("Ask an owner of the project %s for the permission", project)
	}
	return ""
}

// requiredAPIs are the services that a deployment uses.
const requiredAPIs = "compute.googleapis.com iam.googleapis.com cloudresourcemanager.googleapis.com storage.googleapis.com"
