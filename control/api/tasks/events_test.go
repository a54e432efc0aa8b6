package tasks_test

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// received is everything that a client received: states, and the output of each attempt.
type received struct {
	states []string
	text   map[string]string // by attempt and stream
	ids    []string
	last   *api.Task
}

func watch(w *apitest.World, ctx context.Context, id task.ID, after string, each func(api.Event)) received {
	w.T.Helper()
	got := received{text: make(map[string]string)}
	for e, err := range w.Client().Events(ctx, string(id), after) {
		if err != nil {
			w.T.Errorf("events: %v", err)
			break
		}
		got.ids = append(got.ids, e.ID)
		if e.Type == api.EventState {
			got.states = append(got.states, e.Task.State)
			got.last = e.Task
		} else {
			key := fmt.Sprintf("%d/%s", e.Output.Attempt, e.Output.Stream)
			data, err := e.Output.Content()
			if err != nil || e.Output.Offset != int64(len(got.text[key])) && after == "" {
				w.T.Errorf("piece %+v after %d bytes: %v", e.Output, len(got.text[key]), err)
			}
			got.text[key] += string(data)
		}
		if each != nil {
			each(e)
		}
	}
	return got
}

func TestEventsTellStatesAndOutputInOrder(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	var running, printed, ended bool
	play := func(e api.Event) {
		switch {
		case e.Type == api.EventState && e.Task.State == api.StatePending:
			w.Start(id)
			w.Print(id, api.Stdout, "ä"[:1], false) // a character in two pieces
			w.Print(id, api.Stdout, "ä"[1:]+"x\n", false)
			w.Print(id, api.Stderr, "oops\xff", false)
		case e.Type == api.EventState && e.Task.State == api.StateRunning:
			running = true
		case e.Type == api.EventOutput && e.Output.Stream == api.Stdout && !printed:
			printed = true
			if e.Output.Encoding != api.EncodingUTF8 {
				t.Errorf("got %+v, want UTF-8 text sent as such", e.Output)
			}
		}
		// Output may arrive before the event "running". That event would be left out if the task finished at once.
		if running && printed && !ended {
			ended = true
			w.Print(id, api.Stdout, "end\xc3", true)
			w.Print(id, api.Stderr, "", true)
			w.Finish(w.Snapshot().Task(id).Live().AttemptID(id), apitest.Exited(4))
		}
	}
	got := watch(w, context.Background(), id, "", play)
	// The state assigned is missing if the task starts running quickly.
	if states := strings.Replace(strings.Join(got.states, " "), " assigned", "", 1); states != "pending running finished" {
		t.Errorf("got states %q, want pending running finished", states)
	}
	if got.text["1/stdout"] != "äx\nend\xc3" || got.text["1/stderr"] != "oops\xff" {
		t.Errorf("got output %q", got.text)
	}
	if got.last == nil || got.last.ExitCode == nil || *got.last.ExitCode != 4 || got.last.Stdout.Bytes != 8 || got.last.Stdout.Data != "" || got.last.Times == nil {
		t.Errorf("got %+v as the last event, want the result without its output", got.last)
	}
	// A client that resumes after any event gets exactly the rest.
	for i, after := range got.ids[:len(got.ids)-1] {
		rest := watch(w, context.Background(), id, after, nil)
		if last := rest.ids[len(rest.ids)-1]; last != got.ids[len(got.ids)-1] {
			t.Errorf("after event %d: got to %s, want %s", i, last, got.ids[len(got.ids)-1])
		}
		seen, _ := strconv.Atoi(strings.Split(after, ".")[1]) // the offset in stdout
		if want := "äx\nend\xc3"[seen:]; rest.text["1/stdout"] != want {
			t.Errorf("after %s: got %q, want %q", after, rest.text["1/stdout"], want)
		}
	}
	if a := w.Do(http.MethodGet, "/v2/tasks/"+string(id)+"/events", "", api.HeaderLastEventID, got.ids[len(got.ids)-1]); a.Status != http.StatusNoContent {
		t.Errorf("got %d after the last event, want 204", a.Status)
	}
}

func TestEventsTellALostAttemptAndTheNext(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Hello)
	var step atomic.Int32
	got := watch(w, context.Background(), id, "", func(e api.Event) {
		switch {
		case e.Type == api.EventState && e.Task.State == api.StatePending && step.CompareAndSwap(0, 1):
			w.Start(id)
			w.Print(id, api.Stdout, "first", false)
		case e.Type == api.EventOutput && step.CompareAndSwap(1, 2):
			w.Apply(state.LoseAttempt{AttemptID: w.Snapshot().Task(id).Live().AttemptID(id), Reason: "gone"})
		case e.Type == api.EventState && e.Task.State == api.StatePending && step.CompareAndSwap(2, 3):
			attemptID := w.Start(id)
			w.Print(id, api.Stdout, "second", true)
			w.Finish(attemptID, apitest.Exited(0))
		}
	})
	if got.text["1/stdout"] != "first" || got.text["2/stdout"] != "second" {
		t.Errorf("got %q, want the output of both attempts separately", got.text)
	}
	if states := strings.Join(got.states, " "); !strings.HasSuffix(states, "finished") || strings.Count(states, "pending") != 2 {
		t.Errorf("got states %q, want pending twice", states)
	}
}

func TestEventsOfLostOutputAreMarkedIncomplete(t *testing.T) {
	w := apitest.NewWorld(t)
	id := task.ID(w.Ran(big))
	w.Stream(id, api.Stdout).Err = &task.Error{Code: task.CodeOutputLost, Message: "gone"}
	got := watch(w, context.Background(), id, "", nil)
	if got.last == nil || !got.last.OutputIncomplete {
		t.Errorf("got %+v, want output_incomplete", got.last)
	}
}

func TestEventsOfAFinishedTaskTellItAll(t *testing.T) {
	w := apitest.NewWorld(t)
	id := task.ID(w.Ran(big))
	got := watch(w, context.Background(), id, "", nil)
	if got.text["1/stdout"] != big || strings.Join(got.states, " ") != "finished" {
		t.Errorf("got %d bytes and states %v, want all output and the state finished", len(got.text["1/stdout"]), got.states)
	}
}
