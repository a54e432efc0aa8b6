package v1

import (
	"net/http/httptest"
	"testing"

	"ecs/internal/task"
	"ecs/proto/api"
)

func TestEveryFailureHasAnAnswer(t *testing.T) {
	known := failures()
	for _, o := range task.Outcomes() {
		if _, ok := known[o]; !ok && o != task.Exited && o != task.OOMKilled {
			t.Errorf("no answer for %s", o)
		}
	}
}

func TestV1NamesTruncatedStreams(t *testing.T) {
	var result task.Result
	result.Stdout.Truncated, result.Stdout.Bytes = true, 70<<20
	result.Stderr.Truncated, result.Stderr.Bytes = true, 65<<20
	rec := httptest.NewRecorder()
	truncated(rec, &result)
	if got := rec.Header().Get(api.HeaderTruncated); got != "stdout=73400320, stderr=68157440" {
		t.Errorf("got %q", got)
	}
}
