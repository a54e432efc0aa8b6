package gce

import (
	"net/http"
	"strings"
	"testing"

	"google.golang.org/api/compute/v1"
	"google.golang.org/api/googleapi"

	gcefake "ecs/test/fake/gce"
)

func TestErrorsNameResourceReasonAndRemedy(t *testing.T) {
	p := packages(t, "1.0")
	for name, c := range map[string]struct {
		prepare func(*cloud)
		more    string
		want    []string
	}{
		"permission": {func(c *cloud) { c.Deny("compute.addresses.setLabels") }, "",
			[]string{"change address ecs", "--role roles/compute.networkAdmin"}},
		"no capacity": {func(c *cloud) { c.SetFull("europe-west1-c", true) }, `, "zones": ["europe-west1-b", "europe-west1-c", "europe-west1-d"]`,
			[]string{"in europe-west1-c", "set other zones"}},
		"name taken": {func(c *cloud) {
			_, err := c.manager(deployment(t, "")).project.Compute.Networks.Insert("demo-project", &compute.Network{Name: "ecs", ForceSendFields: []string{"AutoCreateSubnetworks"}}).Do()
			if err != nil {
				t.Fatal(err)
			}
		}, "", []string{"create network ecs", "ecsctl has not made it", "Set another name"}},
	} {
		t.Run(name, func(t *testing.T) {
			cloud := newCloud(t, gcefake.Config{})
			c.prepare(cloud)
			_, err := cloud.manager(deployment(t, c.more)).Create(t.Context(), p, false)
			for _, want := range c.want {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want %q", err, want)
				}
			}
		})
	}
}

// The texts are those of the real API.
func TestRemediesOfWhatTheFakeDoesNotRefuse(t *testing.T) {
	m := New(nil, &Deployment{Project: "demo-project"}, nil)
	for want, err := range map[string]*googleapi.Error{
		"gcloud services enable compute.googleapis.com": {Code: http.StatusForbidden, Errors: []googleapi.ErrorItem{{Reason: "accessNotConfigured"}},
			Message: "Compute Engine API has not been used in project 1 before or it is disabled."},
		"storage.googleapis.com --project 764086051850": {Code: http.StatusForbidden, Errors: []googleapi.ErrorItem{{Reason: "accessNotConfigured"}},
			Message: "Compute Engine API has not been used in project 764086051850 before or it is disabled."},
		"--role roles/serviceusage.serviceUsageConsumer": {Code: http.StatusForbidden, Details: []any{map[string]any{"reason": "USER_PROJECT_DENIED"}},
			Message: "Caller does not have required permission to use project demo-project."},
		"iam-admin/orgpolicies?project=demo-project": {Code: http.StatusPreconditionFailed, Errors: []googleapi.ErrorItem{{Reason: "conditionNotMet"}},
			Message: "Constraint constraints/compute.requireShieldedVm violated for project projects/demo-project."},
		"--role roles/iam.serviceAccountUser": {Code: http.StatusForbidden, Errors: []googleapi.ErrorItem{{Reason: "forbidden"}},
			Message: "The user does not have access to service account 'x@y.iam.gserviceaccount.com'. Required 'iam.serviceAccounts.actAs' permission"},
		"gcloud auth application-default login": {Code: http.StatusUnauthorized, Message: "Request had invalid authentication credentials."},
	} {
		if got := m.project.explain("create it", err); !strings.Contains(got.Error(), want) || !strings.Contains(got.Error(), "create it: "+strings.TrimSuffix(err.Message, ".")) {
			t.Errorf("got %v, want %q", got, want)
		}
	}
}
