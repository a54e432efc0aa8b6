//go:build full

package released

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// checkEarlierAttempts reads the output of a program that has succeeded in its third attempt. Each attempt has
// printed the numbers from its own to 4000.
func (c *revived) checkEarlierAttempts(ctx context.Context, t *testing.T) {
	t.Helper()
	id := c.from.task(t, "attempts").ID
	for attempt := 1; attempt <= 3; attempt++ {
		var want strings.Builder
		for n := attempt; n <= 4000; n++ {
			fmt.Fprintln(&want, n)
		}
		path := fmt.Sprintf("/v2/tasks/%s/output?attempt=%d&stream=", id, attempt)
		for stream, want := range map[string]string{"stdout": want.String(), "stderr": fmt.Sprintln("attempt", attempt)} {
			status, got := c.request(ctx, t, http.MethodGet, path+stream, nil, http.Header{})
			if string(got) != want {
				t.Errorf("%s of attempt %d: got status %d and %.80q, want %.80q", stream, attempt, status, got, want)
			}
		}
	}
}
