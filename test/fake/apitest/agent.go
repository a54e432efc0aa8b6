package apitest

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"ecs/control/relay"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Agent plays the agent a1, which runs the tasks and keeps their output.
type Agent struct {
	*Backend
	output map[string]*Buffer // by task/attempt/stream
	Inputs FakeInputs
	Helper FakeHelper
}

// Buffer is one output stream as the agent stores it.
type Buffer struct {
	Data    []byte
	Ended   bool
	Err     error // returned when it is read
	Breaks  int   // how many reads fail after the first chunk
	Changed chan struct{}
	Reads   int
}

// attemptOf returns the number of the live attempt, or of the one whose result the task has.
func attemptOf(t *task.Task) int {
	switch {
	case t.Result != nil:
		return t.Result.Attempt
	case t.Live() != nil:
		return t.Live().Number
	}
	return 0
}

// Stream returns the agent's buffer for a stream of the current attempt.
func (a *Agent) Stream(id task.ID, name string) *Buffer {
	return a.streamOf(a.Snapshot().Task(id), name)
}

func (a *Agent) streamOf(t *task.Task, name string) *Buffer {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	key := fmt.Sprintf("%s/%d/%s", t.ID, attemptOf(t), name)
	if a.output[key] == nil {
		a.output[key] = &Buffer{Changed: make(chan struct{})}
	}
	return a.output[key]
}

// Print adds output of a running program. end closes the stream.
func (a *Agent) Print(id task.ID, name, text string, end bool) {
	b := a.Stream(id, name)
	a.Mu.Lock()
	defer a.Mu.Unlock()
	b.Data, b.Ended = append(b.Data, text...), end
	close(b.Changed)
	b.Changed = make(chan struct{})
}

// Output plays the agent. It sends small chunks, so that there are many.
func (a *Agent) Output(ctx context.Context, t *task.Task, name string, offset, limit int64, follow bool, send func(relay.Chunk) error) error {
	const chunk = 10_000
	b := a.streamOf(t, name)
	a.Mu.Lock()
	b.Reads++
	breaks := b.Breaks > 0
	if breaks {
		b.Breaks--
	}
	a.Mu.Unlock()
	end := int64(1) << 60
	if limit > 0 {
		end = offset + limit
	}
	for {
		a.Mu.Lock()
		data, ended, err, changed := b.Data, b.Ended, b.Err, b.Changed
		a.Mu.Unlock()
		if err != nil {
			return err
		}
		written := int64(len(data))
		if name != api.OutputsTar && t.Spec.MaxOutput > 0 {
			data = data[:min(written, t.Spec.MaxOutput)]
		}
		n := min(int64(len(data)), end)
		for offset < n {
			piece := data[offset:min(offset+chunk, n)]
			if err := send(relay.Chunk{Offset: offset, Data: piece}); err != nil {
				return err
			}
			offset += int64(len(piece))
			if breaks {
				return fmt.Errorf("connection reset")
			}
		}
		if ended || !follow || offset >= end {
			return send(relay.Chunk{Offset: offset, End: ended, Bytes: written, Truncated: written > int64(len(data))})
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Attached calls Output with follow set. This fake does not model output that is not kept; package spool tests that.
func (a *Agent) Attached(ctx context.Context, t *task.Task, name string, offset int64, send func(relay.Chunk) error) error {
	return a.Output(ctx, t, name, offset, 0, true, send)
}

// Start places a pending task and starts its program.
func (a *Agent) Start(id task.ID) task.AttemptID {
	a.T.Helper()
	t := a.Snapshot().Task(id)
	node := a.Snapshot().Node("a1")
	out := a.Apply(state.Place{Decisions: []state.Decision{{Task: id, Attempt: len(t.Attempts) + 1, Node: "a1", Epoch: node.Epoch, Queued: 5 * time.Millisecond}}})
	if len(out.Placed) != 1 {
		a.T.Fatalf("task %s was not placed", id)
	}
	attemptID := a.Snapshot().Task(id).Live().AttemptID(id)
	if out := a.Apply(state.Progress{AttemptID: attemptID, StartedAt: time.Now()}); out.Err != nil {
		a.T.Fatal(out.Err)
	}
	return attemptID
}

// Finish ends a running task with a result. Its streams are what was printed, truncated
// at max_output.
func (a *Agent) Finish(attemptID task.AttemptID, r task.Result) {
	a.T.Helper()
	t := a.Snapshot().Task(attemptID.Task)
	r.Attempt, r.Node, r.OutputAddr = attemptID.Attempt, "a1", "a1:1"
	r.Stdout, r.Stderr = a.kept(attemptID.Task, api.Stdout, t.Spec.MaxOutput), a.kept(attemptID.Task, api.Stderr, t.Spec.MaxOutput)
	out := a.Apply(state.Finish{AttemptID: attemptID, Result: r, Timings: task.Timings{Run: 30 * time.Millisecond, Start: time.Millisecond}})
	if out.Err != nil {
		a.T.Fatal(out.Err)
	}
	if out.Task.BackingOff && r.Outcome.Infrastructure() {
		a.Resume(attemptID.Task) // the test has no leader to requeue the task after its backoff
	}
}

func (a *Agent) kept(id task.ID, name string, most int64) task.Stream {
	b := a.Stream(id, name)
	a.Print(id, name, "", true)
	a.Mu.Lock()
	defer a.Mu.Unlock()
	st := task.Stream{Bytes: int64(len(b.Data))}
	b.Data = b.Data[:min(int64(len(b.Data)), most)]
	st.Kept, st.Truncated = int64(len(b.Data)), st.Bytes > int64(len(b.Data))
	st.Head, st.SHA256 = b.Data[:min(len(b.Data), task.HeadBytes)], sha256.Sum256(b.Data)
	return st
}

// Exited returns the result of a program that exited by itself.
func Exited(code int) task.Result {
	return task.Result{Outcome: task.Exited, HasExit: true, ExitCode: code}
}

// Runs plays the agent for every new task until the test ends.
func (a *Agent) Runs(play func(id task.ID) task.Result) {
	stop := make(chan struct{})
	var playing sync.WaitGroup
	playing.Go(func() {
		for {
			changed := a.Snapshot().WatchPending()
			for t := range a.Snapshot().Pending() {
				attemptID := a.Start(t.ID)
				a.Finish(attemptID, play(t.ID))
			}
			select {
			case <-changed:
			case <-stop:
				return
			}
		}
	})
	a.T.Cleanup(func() { close(stop); playing.Wait() })
}

// Resume ends the backoff of a task.
func (a *Agent) Resume(id task.ID) {
	a.T.Helper()
	n := len(a.Snapshot().Task(id).Attempts)
	if out := a.Apply(state.Resume{Waited: []state.Waited{{Task: id, Attempt: n}}}); len(out.Ended) != 1 {
		a.T.Fatalf("got %+v, want it back in the queue", out)
	}
}

// RunsV1 plays the agent for API v1 tasks, whose requests wait for the end.
func (a *Agent) RunsV1() {
	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan struct{})
	go func() {
		defer close(over)
		for ctx.Err() == nil {
			changed := a.Snapshot().WatchPending()
			for _, t := range slices.Collect(a.Snapshot().Pending()) {
				if t.API == task.V1 {
					a.Finish(a.Start(t.ID), Exited(0))
				}
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}()
	a.T.Cleanup(func() { cancel(); <-over })
}
