package run

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"ecs/proto/api"
)

func TestARefusedRequestIsToldByItsFlags(t *testing.T) {
	refused := func(pointers ...string) error {
		p := &api.Problem{Title: "The task is not valid", Code: api.CodeInvalidTask}
		for _, at := range pointers {
			p.Errors = append(p.Errors, api.Fault{Pointer: at, Detail: "is wrong"})
		}
		return p
	}
	for _, tt := range []struct {
		err  error
		want string
	}{
		{refused("/resources/memory"), "--memory: is wrong"},
		{refused("/env/0", "/env/1", "/timeouts/run"), "--env: is wrong\n--timeout: is wrong"},
		{refused("/unknown"), refused("/unknown").Error()},
		{refused("/image", "/unknown"), refused("/image", "/unknown").Error()},
		{errors.New("no answer"), "no answer"},
	} {
		if got := ByFlags(tt.err).Error(); got != tt.want {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}

// A control node of an earlier version refuses the terminal's size.
func TestAnEarlierControlNodeGetsNoTerminalSize(t *testing.T) {
	earlier := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q api.TaskRequest
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil || q.TTYSize != nil {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusBadRequest)
			_ = json.NewEncoder(w).Encode(api.Problem{Code: api.CodeInvalidTask, Errors: []api.Fault{{Pointer: "/tty_size", Detail: "is not a known member of this request"}}})
			return
		}
		w.WriteHeader(http.StatusAccepted)
		_ = json.NewEncoder(w).Encode(api.Task{ID: "t1"})
	}))
	defer earlier.Close()
	client, err := api.New([]string{earlier.URL}, "k", "s")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	task, err := submit(t.Context(), client, &options{request: api.TaskRequest{Image: "busybox", TTY: true, TTYSize: &api.TerminalSize{Rows: 50, Cols: 100}}})
	if err != nil || task.ID != "t1" {
		t.Errorf("got %v, %v, want the task", task, err)
	}
}
