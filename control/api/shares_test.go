package api_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestSlowReadersFailNoCallOfAnotherOwner(t *testing.T) {
	const size = 1 << 20 // of each stream
	w, key := apitest.KeyWorld(t, func(c *apitest.Config) { c.OutputBudget = 2 * size })
	ann, ben := key(access.Key{ID: "ann", Team: "a"}), key(access.Key{ID: "ben", Team: "a"})
	operator, other := key(access.Key{ID: "olga", Role: access.Operate}), key(access.Key{ID: "other"})
	w.Runs(func(id task.ID) task.Result {
		w.Print(id, api.Stdout, strings.Repeat("o", size), true)
		w.Print(id, api.Stderr, strings.Repeat("e", size), true)
		return apitest.Exited(0)
	})
	large := w.Task(w.Do(http.MethodPost, "/v2/tasks?wait&max_inline=0", apitest.Hello, ann...))
	path := "/v2/tasks/" + large.ID + "?max_inline="
	status, leave := w.Stall(path+"1MiB", ann)
	if status != http.StatusOK {
		t.Fatalf("got %d for the largest answer", status)
	}
	w.Problem(w.Do(http.MethodGet, path+"9KiB", "", ben...), http.StatusServiceUnavailable, api.CodeBusy)
	if status, _ := w.Stall(path+"512KiB", operator); status != http.StatusOK {
		t.Errorf("an operator got %d for the team's task, want it counted for the reader", status)
	}

	if a := w.Do(http.MethodPost, "/v2/tasks?wait&max_inline=256KiB", apitest.Hello, other...); a.Status != http.StatusOK || len(w.Task(a).Stderr.Data) != 256<<10 {
		t.Errorf("another owner got %d %.300s", a.Status, a.Body)
	}
	for _, caller := range [][]string{other, ann} { // a client of API v1 would run its task again
		if a := w.Do(http.MethodPost, "/v1.1/tasks", apitest.BodyV1(""), caller...); a.Status != http.StatusCreated || len(a.Body) < 2*size {
			t.Errorf("API v1 answered %d %.300s", a.Status, a.Body)
		}
	}
	leave()
	if a := w.Do(http.MethodGet, path+"512KiB", "", ben...); a.Status != http.StatusOK {
		t.Errorf("got %d after the slow reader had left", a.Status)
	}
}

func TestOneTeamsAttachmentsLeaveRoomForOthers(t *testing.T) {
	w, key := apitest.KeyWorld(t)
	attach := func(id string, header []string) (*websocket.Conn, error) {
		conn, _, err := websocket.Dial(t.Context(), w.URL+"/v2/tasks/"+id+"/attach",
			&websocket.DialOptions{HTTPHeader: http.Header{header[0]: header[1:]}, Subprotocols: []string{api.AttachProtocol}})
		if err == nil {
			t.Cleanup(func() { _ = conn.CloseNow() })
		}
		return conn, err
	}
	t.Cleanup(w.Handler.Close)
	ann, ben, other := key(access.Key{ID: "ann", Team: "a"}), key(access.Key{ID: "ben", Team: "a"}), key(access.Key{ID: "other"})
	id := w.Task(w.Do(http.MethodPost, "/v2/tasks", apitest.Hello, ann...)).ID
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
	apitest.Eventually(t, "the free place", func() bool { _, err := attach(id, ben); return err == nil })
	if _, err := attach(w.Task(w.Do(http.MethodPost, "/v2/tasks", apitest.Hello, other...)).ID, other); err != nil {
		t.Errorf("another owner got %v", err)
	}
}
