package gce

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestMalformedRequests(t *testing.T) {
	s, url := serve(t, Config{})
	at := "/compute/v1/projects/demo-project"
	for _, c := range []struct {
		name, method, path, body string
		code                     int
		want                     string
	}{
		{"unknown path", "GET", at + "/global/machines", "", 404, "has no method"},
		{"other project", "GET", "/compute/v1/projects/other/global/networks", "", 404, "'projects/other' was not found"},
		{"unknown parameter", "GET", at + "/global/networks?size=2", "", 400, `Unknown name \"size\"`},
		{"parameter of a wrong type", "GET", at + "/global/networks?maxResults=many", "", 400, "is not an integer"},
		{"unknown field", "POST", at + "/global/networks", `{"name":"a","mtu2":1}`, 400, `Unknown name \"mtu2\" at 'resource'`},
		{"unknown field inside", "POST", at + "/global/firewalls", `{"name":"a","allowed":[{"IPProtocol":"tcp","port":"80"}]}`, 400, `\"port\" at 'resource.allowed[0]'`},
		{"wrong type", "POST", at + "/global/networks", `{"name":"a","autoCreateSubnetworks":"no"}`, 400, "TYPE_BOOL"},
		{"number with a fraction", "POST", at + "/global/firewalls", `{"name":"a","priority":1.5}`, 400, "TYPE_INT32"},
		{"unknown value", "POST", at + "/global/firewalls", `{"name":"a","direction":"IN"}`, 400, "[EGRESS INGRESS]"},
		{"bad name", "POST", at + "/global/networks", `{"name":"Ecs"}`, 400, "Must be a match of regex"},
		{"long name", "POST", at + "/global/networks", `{"name":"` + strings.Repeat("a", 64) + `"}`, 400, "Must be a match of regex"},
		{"bad tag", "POST", at + "/zones/europe-west1-b/instances", `{"name":"a","tags":{"items":["Web"]}}`, 400, "Must be a match of regex"},
		{"missing name", "POST", at + "/global/networks", `{}`, 400, "Required field 'resource.name'"},
		{"body that is no JSON", "POST", at + "/global/networks", `name=a`, 400, "Invalid JSON"},
		{"body for a method without one", "POST", at + "/zones/europe-west1-b/instances/a/start", `{"name":"a"}`, 400, "takes no body"},
		{"missing parameter", "POST", "/storage/v1/b", `{"name":"abc"}`, 400, "Required parameter: project"},
		{"method that the fake lacks", "POST", at + "/global/networks/a/switchToCustomMode", "", 501, "does not implement"},
		{"unknown zone", "GET", at + "/zones/europe-west1-a/instances", "", 400, "Unknown zone"},
		{"unknown region", "GET", at + "/regions/europe-west99", "", 404, "was not found"},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := len(s.Violations())
			request, err := http.NewRequestWithContext(t.Context(), c.method, url+c.path, strings.NewReader(c.body))
			if err != nil {
				t.Fatal(err)
			}
			answer, err := http.DefaultClient.Do(request)
			if err != nil {
				t.Fatal(err)
			}
			defer answer.Body.Close()
			text, err := io.ReadAll(answer.Body)
			if err != nil {
				t.Fatal(err)
			}
			if answer.StatusCode != c.code || !strings.Contains(string(text), c.want) {
				t.Errorf("got %d %s, want %d with %q", answer.StatusCode, text, c.code, c.want)
			}
			// What depends on the state is no mistake of the program.
			state := strings.HasPrefix(c.want, "Unknown ") && !strings.Contains(c.want, `\"`) || strings.Contains(c.want, "was not found")
			if recorded := len(s.Violations()) > before; recorded == state {
				t.Errorf("recorded as a violation: %v", recorded)
			}
		})
	}
}

func TestFilter(t *testing.T) {
	body := map[string]any{"name": "ecs-agent-1", "status": "RUNNING", "labels": map[string]any{"ecs-cluster": "ecs", "ecs-role": "agent"}}
	for text, want := range map[string]bool{
		"":                       true,
		"labels.ecs-cluster=ecs": true,
		`labels.ecs-cluster = "ecs" AND labels.ecs-role = control`: false,
		"(labels.ecs-cluster=ecs) (labels.ecs-role=agent)":         true,
		"labels.ecs-role=control OR labels.ecs-role=agent":         true,
		"status != RUNNING":     false,
		`status != "DONE"`:      true,
		"labels.ecs-role:*":     true,
		"labels.other:*":        false,
		"name:agent":            true,
		"name eq ecs-.*":        true,
		"name ne 'ecs-agent-.'": false,
		"(name=other OR (status=RUNNING name=ecs-agent-1)) status:RUNN": true,
	} {
		matches, err := parseFilter(text)
		if err != nil {
			t.Errorf("%q: %v", text, err)
		} else if got := matches(body); got != want {
			t.Errorf("%q: got %v, want %v", text, got, want)
		}
	}
	for _, text := range []string{"name", "name=", "name = (", "(name=a", "name=a)", "name eq [", "name < a", strings.Repeat("(", 50) + "a=b" + strings.Repeat(")", 50)} {
		if _, err := parseFilter(text); err == nil {
			t.Errorf("%q: no error", text)
		}
	}
}

func FuzzFilter(f *testing.F) {
	f.Add(`(labels.a="b" OR name eq 'c.*') AND status!=d`)
	f.Fuzz(func(_ *testing.T, text string) {
		if matches, err := parseFilter(text); err == nil {
			matches(map[string]any{"name": "a", "labels": map[string]any{"a": "b"}})
		}
	})
}
