package gce

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"google.golang.org/api/compute/v1"
	"google.golang.org/api/option"

	"ecs/test/fake/gce/machines/metadata"
)

// bearer adds an access token to requests.
type bearer string

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+string(b))
	return http.DefaultTransport.RoundTrip(r)
}

// clientOf returns a client that has the token of a service account's instance.
func clientOf(t *testing.T, url, email string) *compute.Service {
	t.Helper()
	var token struct {
		Access string `json:"access_token"`
	}
	request := httptest.NewRequest("GET", "http://metadata/computeMetadata/v1/instance/service-accounts/default/token", nil)
	request.Header.Set("Metadata-Flavor", "Google")
	answer := httptest.NewRecorder()
	metadata.New(metadata.Instance{Account: email}, nil).ServeHTTP(answer, request)
	if err := json.Unmarshal(answer.Body.Bytes(), &token); err != nil {
		t.Fatal(err)
	}
	service, err := compute.NewService(t.Context(), option.WithEndpoint(url+"/compute/v1/"), option.WithHTTPClient(&http.Client{Transport: bearer(token.Access)}))
	if err != nil {
		t.Fatal(err)
	}
	return service
}

func TestInstancesHaveTheRolesOfTheirAccount(t *testing.T) {
	s, url := serve(t, Config{})
	owner := computeClient(t, url)
	addNetwork(t, owner)
	viewer, admin := "ecs-agent@demo-project.iam.gserviceaccount.com", "ecs-control@demo-project.iam.gserviceaccount.com"
	s.accounts[viewer], s.accounts[admin] = map[string]any{"email": viewer}, map[string]any{"email": admin}
	bind := func(resource, role, email string) {
		policy := s.policy(resource)
		old, _ := policy["bindings"].([]any)
		policy["bindings"] = append(old, map[string]any{"role": role, "members": []any{"serviceAccount:" + email}})
	}
	bind("projects/"+project, "roles/compute.viewer", viewer)
	bind("projects/"+project, "roles/compute.instanceAdmin.v1", admin)

	agent := newInstance("agent")
	agent.ServiceAccounts = []*compute.ServiceAccount{{Email: viewer, Scopes: []string{compute.CloudPlatformScope}}}
	c := clientOf(t, url, viewer)
	if _, err := c.Instances.List(project, zone).Do(); err != nil {
		t.Error(err)
	}
	_, err := c.Instances.Insert(project, zone, agent).Do()
	wantError(t, err, http.StatusForbidden, "forbidden")

	c = clientOf(t, url, admin)
	op, err := c.Instances.Insert(project, zone, agent).Do()
	if op = finish(t, c, op, err); op.Error == nil || op.Error.Errors[0].Code != "SERVICE_ACCOUNT_ACCESS_DENIED" {
		t.Errorf("got %+v, want no access to the service account", op.Error)
	}
	bind("projects/"+project+"/serviceAccounts/"+viewer, "roles/iam.serviceAccountUser", admin)
	op, err = c.Instances.Insert(project, zone, agent).Do()
	done(t, c, op, err)
	_, err = c.Networks.Delete(project, "ecs").Do()
	wantError(t, err, http.StatusForbidden, "forbidden")

	s.Deny("compute.instances.delete")
	_, err = owner.Instances.Delete(project, zone, "agent").Do()
	wantError(t, err, http.StatusForbidden, "forbidden")
	s.Deny()
	op, err = owner.Instances.Delete(project, zone, "agent").Do()
	done(t, owner, op, err)
}
