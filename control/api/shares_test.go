package api

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/coder/websocket"

	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// stalledClient takes the status of an answer, and nothing of its body until ctx ends.
type stalledClient struct {
	ctx    context.Context
	status chan int
}

func (c stalledClient) Header() http.Header    { return http.Header{} }
func (c stalledClient) WriteHeader(status int) { c.status <- status }

func (c stalledClient) Write([]byte) (int, error) {
	<-c.ctx.Done()
	return 0, c.ctx.Err()
}

// stall sends a request whose answer is not read before leave is called or the test ends.
func (w *world) stall(path string, header []string) (status int, leave func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	r, client := httptest.NewRequest(http.MethodGet, path, nil), stalledClient{ctx, make(chan int)}
	r.Header.Set(header[0], header[1])
	var serving sync.WaitGroup
	serving.Go(func() { w.handler.ServeHTTP(client, r) })
	leave = func() { cancel(); serving.Wait() }
	w.t.Cleanup(leave)
	return <-client.status, leave
}

func TestSlowReadersFailNoCallOfAnotherOwner(t *testing.T) {
	const size = 1 << 20 // of each stream
	w, key := keyWorld(t, func(c *Config) { c.OutputBudget = 2 * size })
	ann, ben := key(access.Key{ID: "ann", Team: "a"}), key(access.Key{ID: "ben", Team: "a"})
	operator, other := key(access.Key{ID: "olga", Role: access.Operate}), key(access.Key{ID: "other"})
	w.runs(func(id task.ID) task.Result {
		w.print(id, api.Stdout, strings.Repeat("o", size), true)
		w.print(id, api.Stderr, strings.Repeat("e", size), true)
		return exited(0)
	})
	large := w.task(w.do(http.MethodPost, "/v2/tasks?wait&max_inline=0", hello, ann...))
	path := "/v2/tasks/" + large.ID + "?max_inline="
	status, leave := w.stall(path+"1MiB", ann)
	if status != http.StatusOK {
		t.Fatalf("got %d for the largest answer", status)
	}
	w.problem(w.do(http.MethodGet, path+"9KiB", "", ben...), http.StatusServiceUnavailable, api.CodeBusy)
	if status, _ := w.stall(path+"512KiB", operator); status != http.StatusOK {
		t.Errorf("an operator got %d for the team's task, want it counted for the reader", status)
	}

	if a := w.do(http.MethodPost, "/v2/tasks?wait&max_inline=256KiB", hello, other...); a.status != http.StatusOK || len(w.task(a).Stderr.Data) != 256<<10 {
		t.Errorf("another owner got %d %.300s", a.status, a.body)
	}
	for _, caller := range [][]string{other, ann} { // a client of API v1 would run its task again
		if a := w.do(http.MethodPost, "/v1.1/tasks", v1(""), caller...); a.status != http.StatusCreated || len(a.body) < 2*size {
			t.Errorf("API v1 answered %d %.300s", a.status, a.body)
		}
	}
	leave()
	if a := w.do(http.MethodGet, path+"512KiB", "", ben...); a.status != http.StatusOK {
		t.Errorf("got %d after the slow reader had left", a.status)
	}
}

func TestOneTeamsAttachmentsLeaveRoomForOthers(t *testing.T) {
	w, key := keyWorld(t)
	attach := func(id string, header []string) (*websocket.Conn, error) {
		conn, _, err := websocket.Dial(t.Context(), w.url+"/v2/tasks/"+id+"/attach",
			&websocket.DialOptions{HTTPHeader: http.Header{header[0]: header[1:]}, Subprotocols: []string{api.AttachProtocol}})
		if err == nil {
			t.Cleanup(func() { _ = conn.CloseNow() })
		}
		return conn, err
	}
	t.Cleanup(w.handler.Detach)
	ann, ben, other := key(access.Key{ID: "ann", Team: "a"}), key(access.Key{ID: "ben", Team: "a"}), key(access.Key{ID: "other"})
	id := w.task(w.do(http.MethodPost, "/v2/tasks", hello, ann...)).ID
	var last *websocket.Conn
	for i := range 1000 {
		var err error
		if last, err = attach(id, ann); err != nil {
			t.Fatalf("attachment %d: %v", i, err)
		}
	}
	if _, err := attach(id, ben); !strings.Contains(fmt.Sprint(err), "503") {
		t.Errorf("another key of the team got %v, want 503", err)
	}
	_ = last.CloseNow()
	eventually(t, "the free place", func() bool { _, err := attach(id, ben); return err == nil })
	if _, err := attach(w.task(w.do(http.MethodPost, "/v2/tasks", hello, other...)).ID, other); err != nil {
		t.Errorf("another owner got %v", err)
	}
}
