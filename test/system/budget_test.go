//go:build full

package system

import (
	"fmt"
	"net/http"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// TestManyWaitForLargeAnswers has 200 clients wait for 2 MiB each through one follower:
// 400 MiB. The node prepares only as much of this at a time as its byte budget allows.
// The other clients are told when to try again.
func TestManyWaitForLargeAnswers(t *testing.T) {
	const (
		clients = 200
		size    = 2 << 20
		budget  = 64 << 20
		// most is how much the process may grow. Before a collection a heap can be twice
		// as large as its live data, or more if the collection is late. Without a budget
		// all answers would be live at the same time, and the process would grow by twice
		// this value.
		most = clients * size
	)
	c := ownCluster(t, "--controls", "3", "--agents", "1", "--zones", "a,b,c")
	follower := c.follower(t)
	task := c.Start(t, follower, api.TaskRequest{Image: harness.Busybox, MaxOutput: size,
		Command: harness.Sh(fmt.Sprintf("sleep 3; head -c %d /dev/zero | tr '\\0' x", size))})
	pid := 0
	for _, n := range c.Nodes {
		if n.HTTP == c.Endpoints[follower] {
			pid = n.PID
		}
	}
	before := harness.Resident(t, pid)
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0); err != nil {
		t.Fatal(err) // the measurement of the peak starts here
	}
	var later sync.Map
	harness.ForEach(clients, clients, func(i int) {
		var waits []time.Duration
		for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); {
			status, header, body := c.Get(follower, fmt.Sprintf("/v2/tasks/%s?wait=60s&max_inline=%d", task.ID, size))
			switch status {
			case http.StatusOK:
				got := harness.DecodeJSON[api.Task](t, body)
				if n := len(harness.Content(t, got.Stdout)); n != size || got.OutputIncomplete {
					t.Errorf("client %d: got %d bytes, incomplete %v, want %d", i, n, got.OutputIncomplete, size)
				}
				return
			case http.StatusServiceUnavailable:
				seconds, err := strconv.Atoi(header.Get("Retry-After"))
				if err != nil || harness.Problem(t, header, body).Code != api.CodeBusy {
					t.Errorf("client %d: got 503 %s with Retry-After %q, want busy and a Retry-After", i, body, header.Get("Retry-After"))
					return
				}
				later.Store(i, true)
				wait := time.Duration(seconds) * time.Second
				waits = append(waits, wait)
				<-time.After(wait)
			default:
				t.Errorf("client %d: got %d %.200s", i, status, body)
				return
			}
		}
		t.Errorf("client %d had no answer in time, and was told to wait for %v", i, waits)
	})
	grown := peak(t, pid) - before
	told := 0
	later.Range(func(any, any) bool { told++; return true })
	t.Logf("%d clients, %d of them told to try again: the follower grew by %d MiB", clients, told, grown>>20)
	if told == 0 {
		t.Error("no client was told to try again, so 400 MiB were prepared at the same time")
	}
	if grown > most {
		t.Errorf("the follower grew by %d MiB with a budget of %d MiB, want %d MiB at most", grown>>20, budget>>20, most>>20)
	}
}

// follower returns the number of an endpoint that is not the leader.
func (c *cluster) follower(t *testing.T) int {
	t.Helper()
	for i, endpoint := range c.Endpoints {
		for _, n := range c.Nodes {
			if n.HTTP == endpoint && !n.Leader {
				return i
			}
		}
	}
	t.Fatalf("no follower in %+v", c.Nodes)
	return 0
}

// peak returns the peak memory of a process.
func peak(t *testing.T, pid int) int64 { return harness.Memory(t, pid, "VmHWM") }
