package e2b_test

import (
	"strings"
	"testing"
	"time"

	"ecs/internal/access"
	"ecs/internal/sandbox"
	"ecs/test/fake/apitest"
)

// A body that is read at once may take 10 s. The time for which a busy sandbox holds up an upload is not the client's.
func TestAnUploadWaitsForABusySandbox(t *testing.T) {
	t.Parallel()
	helper := new(apitest.FakeHelper)
	helper.Answer(func(_ apitest.HelperConn, q sandbox.Request) bool {
		if q.Op == sandbox.OpWrite {
			time.Sleep(11 * time.Second)
		}
		return false
	})
	w := apitest.NewE2BWorldWith(t, func(c *apitest.Config) { c.Tunnels = helper }, access.Key{ID: "ann"})
	_, enter := w.Create("ann", `{}`)
	content := strings.Repeat("x", 1<<20)
	// With Expect, no byte of the body arrives together with the headers. Each KiB would add a second.
	headers := append(enter, "Content-Type", "application/octet-stream", "Expect", "100-continue")
	w.Want(200, `"type":"file"`, "POST", "/files?path=/f", content, headers...)
	if _, got := helper.Seen(); got != content {
		t.Errorf("the sandbox got %d of %d bytes", len(got), len(content))
	}
}
