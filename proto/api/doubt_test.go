package api

import (
	"errors"
	"slices"
	"testing"
)

func TestACommandSaysThatItIsRepeatedOnceItMayHaveStarted(t *testing.T) {
	for _, unclear := range []string{"", "503 unreachable", `{"name":`} {
		withSandboxScript(t, []string{"503 not_ready", unclear, "", "409 restarted"}, func(t *testing.T, c *Client, s *sandboxScript) {
			if _, err := c.Sandbox("t").Run(t.Context(), ExecRequest{Command: []string{"true"}}); !errors.Is(err, &Problem{Code: CodeRestarted}) {
				t.Fatal(err)
			}
			first, err := ParseDuration(s.repeatedAfter[2])
			second, _ := ParseDuration(s.repeatedAfter[3])
			if !slices.Equal(s.repeatedAfter[:2], []string{"", ""}) || err != nil || second <= first {
				t.Errorf("the requests have the headers %q", s.repeatedAfter)
			}
		})
	}
}
