package tasks

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// oneTask is a service without a network that lists one running task, and fails every other request.
type oneTask struct{}

func (oneTask) RoundTrip(r *http.Request) (*http.Response, error) {
	status, body := http.StatusOK, `{"tasks":[{"id":"01old","state":"running"}]}`
	if r.URL.Path != "/v2/tasks" {
		status, body = http.StatusServiceUnavailable, `{"code":"no_leader"}`
	}
	return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
}

func clientOfOneTask(t *testing.T) *api.Client {
	client, err := api.New([]string{"http://127.0.0.1:1"}, "k", "s", api.WithTransport(oneTask{}))
	if err != nil {
		t.Fatal(err)
	}
	return client
}

func TestAStartWarnsOnlyOfAnotherTaskWithItsName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for started, want := range map[string]bool{"01new": true, "01old": false} {
			var said strings.Builder
			LookForNamesake(t.Context(), &cli.Console{Stderr: &said}, clientOfOneTask(t), "box")(started)
			if strings.Contains(said.String(), "`ecsctl kill 01old`") != want {
				t.Errorf("the start of %s has said %q", started, &said)
			}
		}
	})
}

func TestANameIsNotResolvedWhileItsScheduleIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := findByName(t.Context(), &cli.Console{Stderr: io.Discard}, clientOfOneTask(t), "nightly", ForResult)
		if err == nil || !strings.Contains(err.Error(), "look for a schedule") {
			t.Errorf("got %v", err)
		}
	})
}

// overtakenTrial is a service without a network, in which a schedule's run has finished during an older trial.
type overtakenTrial struct{}

func (overtakenTrial) RoundTrip(r *http.Request) (*http.Response, error) {
	status, body := http.StatusNotFound, `{"code":"not_found"}`
	switch {
	case r.URL.Path == "/v2/tasks" && r.URL.Query().Has("state"):
		status, body = http.StatusOK, `{"tasks":[{"id":"01trial","state":"running"}]}`
	case r.URL.Path == "/v2/tasks":
		status, body = http.StatusOK, `{"tasks":[{"id":"01run-000000","batch":"01run","state":"finished"}]}`
	case strings.HasPrefix(r.URL.Path, "/v2/batches/"):
		status, body = http.StatusOK, `{"id":"01run","name":"sync","scheduled":true}`
	}
	return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
}

func TestANewerRunOfAScheduleIsNotTheResultOfATrial(t *testing.T) {
	client, err := api.New([]string{"http://127.0.0.1:1"}, "k", "s", api.WithTransport(overtakenTrial{}))
	if err != nil {
		t.Fatal(err)
	}
	id, err := findByName(t.Context(), &cli.Console{Stderr: io.Discard}, client, "sync", ForResult)
	if err == nil || !strings.Contains(err.Error(), "01trial") || !strings.Contains(err.Error(), "01run-000000") {
		t.Errorf("got %q and %v, want a refusal that lists both tasks", id, err)
	}
}
