package tasks_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/control/api/stream"
	"ecs/control/relay"
	"ecs/control/state"
	"ecs/control/view"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

const retried = `{"image":"busybox:1","command":["false"],"retry":{"program":2,"backoff":"1ms"}}`

// following records what a follower sends.
type following struct {
	*apitest.World
	mu   sync.Mutex
	got  []string // by attempt
	done chan error
}

func startFollowing(w *apitest.World, id task.ID, outputs stream.Outputs) *following {
	r := &following{World: w, got: make([]string, 4), done: make(chan error, 1)}
	send := func(attempt int, data []byte) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.got[attempt] += string(data)
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		r.done <- stream.NewReader(&view.View{Reader: w}, outputs, slog.New(slog.DiscardHandler)).Follow(ctx, id, api.Stdout, send)
	})
	w.T.Cleanup(func() { cancel(); running.Wait() })
	return r
}

func (r *following) has(attempt int, want string) {
	apitest.Eventually(r.T, fmt.Sprintf("attempt %d sent %q", attempt, want), func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.got[attempt] == want
	})
}

// failAttempt ends a running attempt with an exit code for which the task is retried.
func failAttempt(w *apitest.World, attemptID task.AttemptID) {
	w.T.Helper()
	if out := w.Apply(state.Finish{AttemptID: attemptID, Result: apitest.Exited(1)}); out.Err != nil || !out.Task.BackingOff {
		w.T.Fatalf("got %+v, want it to back off", out)
	}
}

// addOutput adds output to a buffer, which may belong to an earlier attempt.
func addOutput(w *apitest.World, b *apitest.Buffer, text string, end bool) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	b.Data, b.Ended = append(b.Data, text...), end
	close(b.Changed)
	b.Changed = make(chan struct{})
}

// An attempt may be recorded as failed before its last output has arrived.
func TestTheTailOfAFailedAttemptIsFollowed(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(retried)
	attemptID := w.Start(id)
	first := w.Stream(id, api.Stdout)
	r := startFollowing(w, id, w)
	addOutput(w, first, "begin", false)
	r.has(1, "begin")
	failAttempt(w, attemptID)
	addOutput(w, first, " and end", true)
	r.has(1, "begin and end")
	w.Resume(id)
	attemptID = w.Start(id)
	w.Print(id, api.Stdout, "again", true)
	w.Finish(attemptID, apitest.Exited(0))
	r.has(2, "again")
	if err := <-r.done; err != nil {
		t.Errorf("got %v, want no error", err)
	}
}

func TestAttemptsThatFailedBeforeFollowingBeganAreSkipped(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(retried)
	attemptID := w.Start(id)
	w.Print(id, api.Stdout, "of the first", true)
	failAttempt(w, attemptID)
	w.Resume(id)
	early := startFollowing(w, id, w) // the first attempt ended before this follower started, so it is skipped
	attemptID = w.Start(id)
	w.Print(id, api.Stdout, "of the second", true)
	early.has(2, "of the second")
	failAttempt(w, attemptID)
	w.Resume(id)
	attemptID = w.Start(id)
	w.Print(id, api.Stdout, "of the third", true)
	w.Finish(attemptID, apitest.Exited(0))
	early.has(3, "of the third")
	early.has(1, "")
	if err := <-early.done; err != nil {
		t.Errorf("got %v, want no error", err)
	}
	if a := w.Do(http.MethodGet, "/v2/tasks/"+string(id)+"/output", ""); string(a.Body) != "of the third" {
		t.Errorf("got %q, want the last attempt's output", a.Body)
	}
}

// restarting is an agent that can't be reached for a while. In the meantime, other tasks
// are submitted.
type restarting struct {
	stream.Outputs
	w    *apitest.World
	back time.Time
}

func (o restarting) Output(ctx context.Context, t *task.Task, name string, offset, limit int64, follow bool, send func(relay.Chunk) error) error {
	o.w.Submitted(`{"image":"busybox:1"}`)
	if time.Now().Before(o.back) {
		return errors.New("the agent restarts")
	}
	return o.w.Output(ctx, t, name, offset, limit, follow, send)
}

func TestFollowerPausesInSpiteOfOtherTasks(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(`{"image":"busybox:1"}`)
	attemptID := w.Start(id)
	text := strings.Repeat("x", 100_000) // more than the replicated state has
	w.Print(id, api.Stdout, text, true)
	w.Finish(attemptID, apitest.Exited(0))
	r := startFollowing(w, id, restarting{Outputs: w, w: w, back: time.Now().Add(150 * time.Millisecond)}) // three times the first pause
	if err := <-r.done; err != nil || r.got[1] != text {
		t.Errorf("got %d bytes and %v, want %d", len(r.got[1]), err, len(text))
	}
}
