package apitest

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

// Answer is the answer to a request.
type Answer struct {
	Status int
	Header http.Header
	Body   []byte
}

// Do sends a request with a key that may use the path. header has pairs of names and values, and can override the key.
func (w *World) Do(method, path, body string, header ...string) Answer {
	w.T.Helper()
	a, err := w.Try(method, path, body, header...)
	if err != nil {
		w.T.Fatalf("%s %s: %v", method, path, err)
	}
	return a
}

// Try is like Do, but returns the error of a broken connection. Any goroutine may call it.
func (w *World) Try(method, path, body string, header ...string) (Answer, error) {
	req, err := http.NewRequest(method, w.URL+path, strings.NewReader(body))
	if err != nil {
		return Answer{}, err
	}
	caller := callerFor(method, path)
	req.SetBasicAuth(caller, caller[:1]+"-secret")
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
		if header[i+1] == "" && header[i] == "Authorization" {
			req.Header.Del("Authorization")
		}
	}
	req.Host = req.Header.Get("Host") // if it is empty, that of the URL is sent
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return Answer{}, err
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	a := Answer{resp.StatusCode, resp.Header, got}
	d, bad := Described()
	if bad == nil && err == nil {
		bad = d.check(method, path, strings.TrimPrefix(body, "\ufeff"), a)
	}
	if bad != nil {
		w.T.Error(bad)
	}
	return a, err
}

// Task decodes the task in an answer.
func (w *World) Task(a Answer) api.Task {
	w.T.Helper()
	return DecodeAs[api.Task](w.T, a)
}

// DecodeAs decodes an answer, and fails the test if it has an unknown member.
func DecodeAs[T any](t *testing.T, a Answer) T {
	t.Helper()
	var v T
	dec := json.NewDecoder(bytes.NewReader(a.Body))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&v); err != nil {
		t.Fatalf("answer %d %s: %v", a.Status, a.Body, err)
	}
	return v
}

// Submitted submits a task with alice's key and returns its id.
func (w *World) Submitted(body string) task.ID {
	w.T.Helper()
	a := w.Do(http.MethodPost, "/v2/tasks", body)
	if a.Status != http.StatusAccepted {
		w.T.Fatalf("submit %s: got %d %s", body, a.Status, a.Body)
	}
	return task.ID(w.Task(a).ID)
}

// Client returns the real API client with alice's key.
func (w *World) Client() *api.Client { return w.GoClient(api.WithPatience(5 * time.Second)) }

// GoClient returns alice's client.
func (w *World) GoClient(options ...api.Option) *api.Client {
	c, err := api.New([]string{w.URL}, Alice, "a-secret", options...)
	if err != nil {
		w.T.Fatal(err)
	}
	w.T.Cleanup(c.Close)
	return c
}

// stalledClient is a client that receives the status of an answer, but blocks writes of the body until ctx ends.
type stalledClient struct {
	ctx    context.Context
	status chan int
}

// Header implements http.ResponseWriter.
func (c stalledClient) Header() http.Header { return http.Header{} }

// WriteHeader implements http.ResponseWriter.
func (c stalledClient) WriteHeader(status int) { c.status <- status }

// Write implements io.Writer.
func (c stalledClient) Write([]byte) (int, error) {
	<-c.ctx.Done()
	return 0, c.ctx.Err()
}

// Stall sends a request whose answer is not read before leave is called or the test ends.
func (w *World) Stall(path string, header []string) (status int, leave func()) {
	ctx, cancel := context.WithCancel(w.T.Context())
	r, client := httptest.NewRequest(http.MethodGet, path, nil), stalledClient{ctx, make(chan int)}
	r.Header.Set(header[0], header[1])
	var serving sync.WaitGroup
	serving.Go(func() { w.Handler.ServeHTTP(client, r) })
	leave = func() { cancel(); serving.Wait() }
	w.T.Cleanup(leave)
	return <-client.status, leave
}
