package api

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestTextThatIsNotUTF8IsNeverSent(t *testing.T) {
	const bad = "hunter2\xe4"
	endpoint := node(t, func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("%s was sent", r.URL)
		w.WriteHeader(http.StatusTeapot)
	})
	c, err := New([]string{endpoint}, "key", "secret")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx := t.Context()
	failure := func(_ any, err error) error { return err }
	submit := func(r TaskRequest) error { return failure(c.Submit(ctx, r, SubmitOptions{})) }
	items := []BatchItem{{}, {Args: []string{bad}}}
	for want, err := range map[string]error{
		"/secret_env/0":           submit(TaskRequest{SecretEnv: []string{"A=" + bad}}),
		"/command/1":              submit(TaskRequest{Command: []string{"cat", bad}}),
		"/labels/a":               submit(TaskRequest{Labels: map[string]string{"a": bad}}),
		"/labels contains":        submit(TaskRequest{Labels: map[string]string{bad: "a"}}),
		"/registry_auth/password": submit(TaskRequest{RegistryAuth: &RegistryAuth{Password: bad}}),
		"/task/workdir":           failure(c.SubmitBatch(ctx, BatchRequest{Task: TaskRequest{Workdir: bad}}, nil, "")),
		"/args/0":                 failure(c.SubmitBatch(ctx, BatchRequest{}, items, "")),
		"the index 1":             failure(c.StreamBatch(ctx, BatchRequest{}, slices.Values(items), "")),
		"/task/env/0":             failure(c.ScheduleTask(ctx, ScheduleRequest{Name: "a", Task: TaskRequest{Env: []string{bad}}})),
		"/command/0":              failure(c.Sandbox("t1").Start(ctx, ExecRequest{Command: []string{bad}})),
		"/value":                  failure(c.SetSecret(ctx, "A", SecretRequest{Value: bad})),
		"/name":                   failure(c.MakeKey(ctx, KeyRequest{Name: bad})),
	} {
		isRefusal := errors.Is(err, &Problem{Code: CodeBadRequest})
		if !isRefusal || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want a refusal that names %s and not the value", err, want)
		}
	}
}

// A repeated request must be the same as that of an earlier release.
func TestValidRequestsAreEncodedAsByEncodingJSON(t *testing.T) {
	r := TaskRequest{
		Command: []string{"<\u2028\ufffd😀>"}, Entrypoint: []string{}, Labels: map[string]string{"b": "", "a": ""},
		Retention: Duration(time.Hour), FilesTar: new(NewContent([]byte{0xff})),
	}
	want, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := encode(r); string(got) != string(want) {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
