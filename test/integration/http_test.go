//go:build engine || full

package integration

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"testing"
)

// needsNetwork skips a test whose tasks have a network, as all tasks of the v1 API do, unless agents can offer one.
func needsNetwork(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("tasks with a network, and so all of the v1 API, need root")
	}
}

// v1Answer is an answer of the v1 API.
type v1Answer struct {
	ExitCode int    `json:"exitCode"`
	Stdout   []byte `json:"stdout"` // base64 on the wire, as encoding/json does it
	Stderr   []byte `json:"stderr"`
}

func (c *cluster) v1(t *testing.T, i int, image string, cmd ...string) v1Answer {
	t.Helper()
	status, _, body := c.Call(i, http.MethodPost, "/v1.1/tasks", map[string]any{"docker_image": image, "cmd": cmd})
	if status != http.StatusCreated {
		t.Fatalf("v1 %v: got %d %s, want 201", cmd, status, body)
	}
	var a v1Answer
	if err := json.Unmarshal(body, &a); err != nil {
		t.Fatalf("answer %.200s: %v", body, err)
	}
	return a
}

func sizeOf(n int) string { return fmt.Sprint(n) }
