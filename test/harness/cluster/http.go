package cluster

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"ecs/proto/api"
)

// Call sends a request to endpoint i with the cluster's key.
func (c *Cluster) Call(i int, method, path string, body any, header ...string) (int, http.Header, []byte) {
	var reader io.Reader
	switch b := body.(type) {
	case nil:
	case string:
		reader = bytes.NewReader([]byte(b))
	default:
		text, err := json.Marshal(b)
		if err != nil {
			return 0, nil, []byte(err.Error())
		}
		reader = bytes.NewReader(text)
	}
	req, err := http.NewRequest(method, c.Endpoints[i%len(c.Endpoints)]+path, reader)
	if err != nil {
		return 0, nil, []byte(err.Error())
	}
	req.SetBasicAuth(c.Key, c.Secret)
	if reader != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	for h := 0; h+1 < len(header); h += 2 {
		req.Header.Set(header[h], header[h+1])
	}
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return 0, nil, []byte(err.Error())
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, resp.Header, []byte(err.Error())
	}
	return resp.StatusCode, resp.Header, text
}

func (c *Cluster) Get(i int, path string) (int, http.Header, []byte) {
	return c.Call(i, http.MethodGet, path, nil)
}

// Run submits a v2 task through endpoint i and waits for its result.
func (c *Cluster) Run(t *testing.T, i int, req api.TaskRequest) api.Task {
	t.Helper()
	return c.submit(t, i, "/v2/tasks?wait=5m", req, http.StatusOK)
}

// Start submits a task without waiting.
func (c *Cluster) Start(t *testing.T, i int, req api.TaskRequest) api.Task {
	t.Helper()
	return c.submit(t, i, "/v2/tasks", req, http.StatusAccepted)
}

func (c *Cluster) submit(t *testing.T, i int, path string, req api.TaskRequest, want int) api.Task {
	t.Helper()
	status, _, body := c.Call(i, http.MethodPost, path, req)
	if status != want {
		t.Fatalf("POST %s: got %d %s, want %d", path, status, body, want)
	}
	var task api.Task
	if err := json.Unmarshal(body, &task); err != nil {
		t.Fatalf("answer %s: %v", body, err)
	}
	return task
}

// Task reads a task through endpoint i or the next one that answers. It returns the zero
// Task if none does.
func (c *Cluster) Task(i int, id string) api.Task {
	for n := range c.Endpoints {
		var task api.Task
		status, _, body := c.Get(i+n, "/v2/tasks/"+id)
		if status == http.StatusOK && json.Unmarshal(body, &task) == nil {
			return task
		}
	}
	return api.Task{}
}

// Await waits until a task has finished.
func (c *Cluster) Await(t *testing.T, id string, limit time.Duration) api.Task {
	t.Helper()
	var task api.Task
	i := 0
	Within(t, limit, "task "+id+" finished", func() bool {
		i++
		task = c.Task(i, id)
		return task.Finished()
	})
	return task
}

func Content(t *testing.T, s *api.Stream) []byte {
	t.Helper()
	if s == nil {
		t.Fatal("the answer has no such stream")
	}
	data, err := s.Content()
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// Problem decodes a problem+json answer.
func Problem(t *testing.T, header http.Header, body []byte) api.Problem {
	t.Helper()
	if got := header.Get("Content-Type"); got != "application/problem+json" {
		t.Errorf("got Content-Type %q, want application/problem+json", got)
	}
	var p api.Problem
	if err := json.Unmarshal(body, &p); err != nil {
		t.Fatalf("problem %s: %v", body, err)
	}
	return p
}

func Sh(script string) []string { return []string{"sh", "-c", script} }

func DecodeJSON[T any](t *testing.T, text []byte) T {
	t.Helper()
	var v T
	if err := json.Unmarshal(text, &v); err != nil {
		t.Fatalf("answer %.300s: %v", text, err)
	}
	return v
}

// ForEach runs f for 0 to n-1, at most wide of them at the same time.
func ForEach(n, wide int, f func(int)) {
	var group sync.WaitGroup
	slots := make(chan struct{}, wide)
	for i := range n {
		slots <- struct{}{}
		group.Go(func() {
			defer func() { <-slots }()
			f(i)
		})
	}
	group.Wait()
}

func (c *Cluster) Cancel(t *testing.T, i int, id string) api.Task {
	t.Helper()
	status, _, body := c.Call(i, http.MethodPost, "/v2/tasks/"+id+"/cancel", nil)
	if status != http.StatusOK && status != http.StatusAccepted {
		t.Fatalf("cancel: got %d %s", status, body)
	}
	var task api.Task
	if err := json.Unmarshal(body, &task); err != nil {
		t.Fatal(err)
	}
	return task
}

// LedByOne reports whether all control nodes are ready and agree on the leader.
func (c *Cluster) LedByOne() bool {
	leaders := make(map[string]bool)
	for i := range c.Endpoints {
		var info api.Cluster
		if status, _, body := c.Get(i, "/v2/cluster"); status != http.StatusOK || json.Unmarshal(body, &info) != nil || !info.Health.Ready {
			return false
		}
		leaders[info.Leader] = true
	}
	return len(leaders) == 1 && !leaders[""]
}

func (c *Cluster) List(t *testing.T) []api.Task {
	t.Helper()
	var all []api.Task
	for cursor := ""; ; {
		status, _, body := c.Get(1, "/v2/tasks?limit=1000&cursor="+cursor)
		if status != http.StatusOK {
			t.Fatalf("list: got %d %s", status, body)
		}
		page := DecodeJSON[api.TaskList](t, body)
		all = append(all, page.Tasks...)
		if cursor = page.Next; cursor == "" {
			return all
		}
	}
}

func (c *Cluster) ListNodes(t *testing.T) []api.Node {
	t.Helper()
	status, _, body := c.Get(0, "/v2/nodes")
	var list api.NodeList
	if err := json.Unmarshal(body, &list); status != http.StatusOK || err != nil {
		t.Fatalf("nodes: got %d %s", status, body)
	}
	return list.Nodes
}
