//go:build full

package released

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
)

// e2bFile has calls of E2B's API with the release's answers. openapi.yaml does not describe these routes.
const e2bFile = "e2b.json"

// checkE2B repeats the calls, and compares the answers.
func (c *revived) checkE2B(t *testing.T) {
	t.Helper()
	var got []any
	if err := json.Unmarshal(python(t, c.from.read(t, e2bFile), "e2b_calls.py", c.endpoint, c.Key+":"+c.Secret), &got); err != nil {
		t.Fatal(err)
	}
	for i, want := range readJSON[[]map[string]any](t, c.from, e2bFile) {
		for _, fault := range lost(fmt.Sprint(want["call"], " "), want, got[i]) {
			t.Error(fault)
		}
	}
}

// checkE2BToken uses an access token of the release, as a client does that stays connected during an
// upgrade. The sandbox was lost with the cluster, which only a caller with a valid token is told.
func (c *revived) checkE2BToken(ctx context.Context, t *testing.T) {
	t.Helper()
	box := readJSON[struct{ SandboxID, EnvdAccessToken string }](t, c.from, "e2b-token.json")
	status, answer := c.request(ctx, t, http.MethodGet, "/health", nil, http.Header{"E2b-Sandbox-Id": {box.SandboxID}, "X-Access-Token": {box.EnvdAccessToken}})
	if status != http.StatusBadGateway {
		t.Errorf("with the release's access token: got %d %s, want 502 for a sandbox that has ended", status, answer)
	}
}
