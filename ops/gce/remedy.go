package gce

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"ecs/internal/lazy"
)

var (
	// Google's messages name the permission: Required 'compute.networks.create' permission
	// for 'projects/...'. Those of other services: Permission 'iam.serviceAccounts.create' denied.
	permission = lazy.Regexp(`\b([a-z]+\.[a-zA-Z]+\.[a-zA-Z]+)\b`)
	// disabledIn finds the project in the message "API has not been used in project 123 before".
	disabledIn  = lazy.Regexp(`in project ([-a-z0-9.:]+) before`)
	quotaMetric = lazy.Regexp(`Quota '(\w+)'`)
)

// remedy returns what a person can do, or "".
func (p *project) remedy(f *Fault) string {
	project := p.d.Project
	switch {
	case f.has("accessNotConfigured", "SERVICE_DISABLED"):
		apis := requiredAPIs
		if len(p.d.repositories) > 0 || strings.Contains(f.Reason, repositoriesAPI) {
			apis += " " + repositoriesAPI
		}
		// The project that lacks them need not be the deployment's: see login.
		return fmt.Sprintf("Enable the APIs: gcloud services enable %s --project %s", apis, cmp.Or(f.consumer, submatch(disabledIn, f.Reason), project))
	case f.has("USER_PROJECT_DENIED"):
		return fmt.Sprintf("Check that project in %s is an id that `gcloud projects list` shows. If it is, set %s to a project that you may use, or get a role. %s",
			p.d.Path, quotaProjectVariable, p.howToGrant("roles/serviceusage.serviceUsageConsumer"))
	case strings.Contains(f.Reason, externalAddressConstraint):
		return p.withoutAddresses()
	case f.byPolicy():
		return "A policy of your organization forbids this. Its administrator can make an exception at https://console.cloud.google.com/iam-admin/orgpolicies?project=" + project
	case p.d.subnet.shared && strings.Contains(f.Reason, "'compute.subnetworks."):
		return askOwner(subnetCommand(p.d.subnet, "add", p.sender()))
	case f.has("IP_SPACE_EXHAUSTED", "IP_SPACE_EXHAUSTED_WITH_DETAILS"):
		return "The subnet has no free address. Use fewer machines, " +
			"or have its owner enlarge it with `gcloud compute networks subnets expand-ip-range`"
	case f.has("quotaExceeded", "QUOTA_EXCEEDED", "limitExceeded"):
		return p.howToGetQuota(submatch(quotaMetric, f.Reason))
	case f.has("ZONE_RESOURCE_POOL_EXHAUSTED", "ZONE_RESOURCE_POOL_EXHAUSTED_WITH_DETAILS", "stockout"):
		return "Google has no such machine free in this zone now: try later, or set other zones or another machine_type in deployment.json"
	case f.has("BILLING_DISABLED", "accountDisabled"):
		return fmt.Sprintf("Enable billing: https://console.cloud.google.com/billing/linkedaccount?project=%s", project)
	case f.status == http.StatusUnauthorized:
		return "Sign in again: " + signIn + ". If GOOGLE_APPLICATION_CREDENTIALS is set, replace the file that it names instead"
	case f.status == http.StatusForbidden:
		for _, name := range permission().FindAllString(f.Reason, -1) {
			if role := roleFor(p.d, name); role != "" {
				return p.howToGrant(role)
			}
		}
		return fmt.Sprintf("Ask an owner of the project %s for the permission", project)
	}
	return ""
}

// submatch returns the text of a pattern's first group, or "".
func submatch(pattern func() *regexp.Regexp, text string) string {
	if parts := pattern().FindStringSubmatch(text); parts != nil {
		return parts[1]
	}
	return ""
}

func (p *project) howToGrant(role string) string {
	if p.d.Path == "" && strings.HasPrefix(role, "roles/compute.") { // such a role would let the Scaler change what is not its own
		return "`ecsctl dep upgrade` restores the roles of " + p.d.account(roleControl) + ". If it has them, look for a deny policy of IAM"
	}
	// gcloud needs --condition once the policy has any condition.
	return fmt.Sprintf("An owner of the project can permit it: "+
		"gcloud projects add-iam-policy-binding %s --member %s --role %s --condition None", p.d.Project, p.sender(), role)
}

// sender returns who sends the requests, as a member of a policy.
func (p *project) sender() string {
	if p.d.Path == "" { // this is the Scaler, which has no deployment.json
		return member(p.d.account(roleControl))
	}
	return "user:YOU"
}

func (p *project) howToGetQuota(metric string) string {
	text := fmt.Sprintf("Ask for a higher quota at https://console.cloud.google.com/iam-admin/quotas?project=%s, or use fewer or smaller machines", p.d.Project)
	if strings.HasSuffix(metric, "_TOTAL_GB") {
		text += ". The size of their disks is disk_size_gb in " + p.file()
	}
	if metric == addressMetric {
		text += ". Machines need no addresses of their own with " + noAddresses + " in " + p.file()
	}
	return text
}

const (
	externalAddressConstraint = "constraints/compute.vmExternalIpAccess"
	noAddresses               = `"external_addresses": false`
)

func (p *project) withoutAddresses() string {
	return fmt.Sprintf("Set %s in %s, so that the machines reach the Internet through a NAT. "+
		"In a cluster that exists, `ecsctl dep upgrade` applies the setting", noAddresses, p.file())
}

// file names deployment.json in messages. The Scaler does not know its path.
func (p *project) file() string { return cmp.Or(p.d.Path, "deployment.json") }

// repositoriesAPI is needed only by a deployment that names repositories.
const repositoriesAPI = "artifactregistry.googleapis.com"

// requiredAPIs are the services that a deployment uses.
const requiredAPIs = "compute.googleapis.com iam.googleapis.com cloudresourcemanager.googleapis.com storage.googleapis.com"
