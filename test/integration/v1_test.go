//go:build engine || full

package integration

import (
	"net/http"
	"strings"
	"testing"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

func TestV1AnswersAsTheOldServiceDid(t *testing.T) {
	t.Parallel()
	needsNetwork(t)
	c := sharedCluster(t)
	for i := range c.Endpoints {
		got := c.v1(t, i, harness.Busybox, "sh", "-c", "echo out; echo err >&2; exit 7")
		if got.ExitCode != 7 || string(got.Stdout) != "out\n" || string(got.Stderr) != "err\n" {
			t.Errorf("endpoint %d: got %d %q %q", i, got.ExitCode, got.Stdout, got.Stderr)
		}
	}
	status, _, body := c.Call(0, http.MethodPost, "/v1.0/tasks/", map[string]any{"docker_image": "ecs-test/busybox", "tag": "1", "cmd": []string{"echo", "v1.0"}})
	if status != http.StatusCreated {
		t.Fatalf("v1.0 with a slash at the end: got %d %s, want 201", status, body)
	}
	if got := harness.DecodeJSON[v1Answer](t, body); string(got.Stdout) != "v1.0\n" {
		t.Errorf("v1.0: got %q", got.Stdout)
	}

	for _, path := range []string{"/v1.1/_version", "/v1.1/_noop", "/v1.1/_health", "/v1.1/_health?quick=true", "/v1.1/_health?quick=false"} {
		status, _, body := c.Get(1, path)
		if status != http.StatusOK {
			t.Errorf("%s: got %d %s, want 200", path, status, body)
			continue
		}
		self := harness.DecodeJSON[struct {
			Status string `json:"status"`
			Links  struct {
				Self struct {
					Href string `json:"href"`
				} `json:"self"`
			} `json:"links"`
		}](t, body)
		if strings.Contains(path, "_health") && self.Status != "green" {
			t.Errorf("%s: got status %q in %s, want green", path, self.Status, body)
		}
		if !strings.Contains(path, "_noop") && !strings.Contains(self.Links.Self.Href, strings.Split(path, "?")[0]) {
			t.Errorf("%s: got self link %q", path, self.Links.Self.Href)
		}
	}
	if status, _, body := c.Get(0, "/v1.1/_health?quick=maybe"); status != http.StatusBadRequest {
		t.Errorf("quick=maybe: got %d %s, want 400", status, body)
	}
}

func TestV1TasksHaveAWayOutAndV2OnesDoNot(t *testing.T) {
	t.Parallel()
	needsNetwork(t)
	c := sharedCluster(t)
	got := c.v1(t, 0, harness.Busybox, "sh", "-c", "ls /sys/class/net | sort | tr '\\n' ' '")
	if !strings.Contains(string(got.Stdout), "eth0") {
		t.Errorf("v1: got interfaces %q, want eth0", got.Stdout)
	}
	v2 := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("ls /sys/class/net | sort | tr '\\n' ' '; grep -E 'CapEff|NoNewPrivs|Seccomp:' /proc/self/status")})
	text := string(harness.Content(t, v2.Stdout))
	for _, want := range []string{"lo CapEff", "CapEff:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2"} {
		if !strings.Contains(text, want) {
			t.Errorf("v2: got %q, want %q in it", text, want)
		}
	}
}

// A cloud's metadata server has a link-local address; the one here belongs to nobody.
func TestHostsAndMetadataAreOutOfReach(t *testing.T) {
	t.Parallel()
	needsNetwork(t)
	c := sharedCluster(t)
	got := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Network: "egress", Command: harness.Sh(
		`gw=$(ip route | awk '/default/{print $3}'); nc -w 2 $gw 22 </dev/null; echo host $?; nc -w 2 169.254.77.77 80 </dev/null; echo metadata $?`)})
	text := string(harness.Content(t, got.Stdout)) + string(harness.Content(t, got.Stderr))
	if !strings.Contains(text, "refused") && !strings.Contains(text, "unreachable") {
		t.Errorf("got %q, want both refused at once", text)
	}
	for _, want := range []string{"host 1", "metadata 1"} {
		if !strings.Contains(text, want) {
			t.Errorf("got %q, want %q", text, want)
		}
	}
}

func TestIdempotencyKeyIsOneTask(t *testing.T) {
	t.Parallel()
	needsNetwork(t)
	c := sharedCluster(t)
	body := map[string]any{"docker_image": harness.Busybox, "cmd": []string{"sh", "-c", "cat /proc/sys/kernel/random/uuid"}}
	var first string
	for i := range c.Endpoints {
		status, _, text := c.Call(i, http.MethodPost, "/v1.1/tasks", body, api.HeaderIdempotencyKey, "v1-key")
		if status != http.StatusCreated {
			t.Fatalf("got %d %s", status, text)
		}
		if first == "" {
			first = string(text)
		}
		if string(text) != first {
			t.Errorf("endpoint %d: got %s, want the first answer %s", i, text, first)
		}
	}
	body["cmd"] = []string{"date"}
	if status, header, text := c.Call(0, http.MethodPost, "/v1.1/tasks", body, api.HeaderIdempotencyKey, "v1-key"); status != http.StatusConflict {
		t.Errorf("another body: got %d %s, want 409", status, text)
	} else if p := harness.Problem(t, header, text); p.Code != api.CodeKeyConflict {
		t.Errorf("got code %s, want key_conflict", p.Code)
	}
}
