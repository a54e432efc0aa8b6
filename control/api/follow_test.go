package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/control/api/stream"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

const retried = `{"image":"busybox:1","command":["false"],"retry":{"program":2,"backoff":"1ms"}}`

// following records what a follower sends.
type following struct {
	*world
	mu   sync.Mutex
	got  []string // by attempt
	done chan error
}

func (w *world) following(id task.ID, outputs Outputs) *following {
	r := &following{world: w, got: make([]string, 4), done: make(chan error, 1)}
	send := func(attempt int, data []byte) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.got[attempt] += string(data)
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { r.done <- stream.NewReader(&stateView{Reader: w}, outputs).Follow(ctx, id, api.Stdout, send) })
	w.t.Cleanup(func() { cancel(); running.Wait() })
	return r
}

func (r *following) has(attempt int, want string) {
	eventually(r.t, fmt.Sprintf("attempt %d sent %q", attempt, want), func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.got[attempt] == want
	})
}

// fail ends a running attempt with an exit code for which the task is retried.
func (w *world) fail(attemptID task.AttemptID) {
	w.t.Helper()
	if out := w.apply(state.Finish{AttemptID: attemptID, Result: exited(1)}); out.Err != nil || !out.Task.BackingOff {
		w.t.Fatalf("got %+v, want it to back off", out)
	}
}

func (w *world) resume(id task.ID) {
	w.t.Helper()
	n := len(w.Snapshot().Task(id).Attempts)
	if out := w.apply(state.Resume{Waited: []state.Waited{{Task: id, Attempt: n}}}); len(out.Ended) != 1 {
		w.t.Fatalf("got %+v, want it back in the queue", out)
	}
}

// add adds output to a buffer, which may belong to an earlier attempt.
func (w *world) add(b *buffer, text string, end bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	b.data, b.ended = append(b.data, text...), end
	close(b.changed)
	b.changed = make(chan struct{})
}

// An attempt may be recorded as failed before its last output has arrived.
func TestTheTailOfAFailedAttemptIsFollowed(t *testing.T) {
	w := newWorld(t)
	id := w.submitted(retried)
	attemptID := w.start(id)
	first := w.stream(id, api.Stdout)
	r := w.following(id, w)
	w.add(first, "begin", false)
	r.has(1, "begin")
	w.fail(attemptID)
	w.add(first, " and end", true)
	r.has(1, "begin and end")
	w.resume(id)
	attemptID = w.start(id)
	w.print(id, api.Stdout, "again", true)
	w.finish(attemptID, exited(0))
	r.has(2, "again")
	if err := <-r.done; err != nil {
		t.Errorf("got %v, want no error", err)
	}
}

func TestAttemptsThatFailedBeforeFollowingBeganAreSkipped(t *testing.T) {
	w := newWorld(t)
	id := w.submitted(retried)
	attemptID := w.start(id)
	w.print(id, api.Stdout, "of the first", true)
	w.fail(attemptID)
	w.resume(id)
	early := w.following(id, w) // the first attempt ended before this follower started, so it is skipped
	attemptID = w.start(id)
	w.print(id, api.Stdout, "of the second", true)
	early.has(2, "of the second")
	w.fail(attemptID)
	w.resume(id)
	attemptID = w.start(id)
	w.print(id, api.Stdout, "of the third", true)
	w.finish(attemptID, exited(0))
	early.has(3, "of the third")
	early.has(1, "")
	if err := <-early.done; err != nil {
		t.Errorf("got %v, want no error", err)
	}
	if a := w.do(http.MethodGet, "/v2/tasks/"+string(id)+"/output", ""); string(a.body) != "of the third" {
		t.Errorf("got %q, want the last attempt's output", a.body)
	}
}

// restarting is an agent that can't be reached for a while. In the meantime, other tasks
// are submitted.
type restarting struct {
	Outputs
	w    *world
	back time.Time
}

func (o restarting) Output(ctx context.Context, t *task.Task, name string, offset, limit int64, follow bool, send func(OutputChunk) error) error {
	o.w.submitted(`{"image":"busybox:1"}`)
	if time.Now().Before(o.back) {
		return errors.New("the agent restarts")
	}
	return o.w.Output(ctx, t, name, offset, limit, follow, send)
}

func TestFollowerPausesInSpiteOfOtherTasks(t *testing.T) {
	w := newWorld(t)
	id := w.submitted(`{"image":"busybox:1"}`)
	attemptID := w.start(id)
	text := strings.Repeat("x", 100_000) // more than the replicated state has
	w.print(id, api.Stdout, text, true)
	w.finish(attemptID, exited(0))
	r := w.following(id, restarting{Outputs: w, w: w, back: time.Now().Add(150 * time.Millisecond)}) // three times the first pause
	if err := <-r.done; err != nil || r.got[1] != text {
		t.Errorf("got %d bytes and %v, want %d", len(r.got[1]), err, len(text))
	}
}
