package stream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ecs/control/relay"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

// Follow calls send with the pieces of one output stream of a task, through all attempts,
// until the task has finished. The error satisfies IsLost if some output no longer exists.
// Damaged output ends it at once, with a *relay.Damaged.
func (r *Reader) Follow(ctx context.Context, id task.ID, name string, send func(attempt int, data []byte) error) error {
	f := r.follower(id, name)
	f.send = func(at position, data []byte) error { return send(at.attempt, data) }
	return f.run(ctx)
}

// followBoth follows standard output and standard error in two goroutines, which it adds to
// running. Each goroutine sends its result to the second channel when its stream has ended.
func (r *Reader) followBoth(ctx context.Context, running *sync.WaitGroup, id task.ID, from [2]position, attached bool) (<-chan piece, <-chan error) {
	pieces, ended := make(chan piece), make(chan error, len(from))
	for i, name := range streamNames() {
		f := r.follower(id, name)
		f.at, f.attached = from[i], attached
		f.send = func(at position, data []byte) error {
			select {
			case pieces <- piece{stream: i, at: at, data: bytes.Clone(data)}:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		running.Go(func() { ended <- f.run(ctx) })
	}
	return pieces, ended
}

func (r *Reader) follower(id task.ID, name string) *follower {
	return &follower{tasks: r.tasks, outputs: r.outputs, id: id, stream: name, backoff: newBackoff()}
}

func streamNames() []string { return []string{api.Stdout, api.Stderr} }

// piece is a part of one output stream.
type piece struct {
	stream int
	at     position
	data   []byte
}

// position is how much of a stream has been read. Offsets are those of one attempt; the
// output of the next attempt starts at 0.
type position struct {
	attempt int
	offset  int64
}

// follower reads one output stream of a task through all attempts until the task's end.
type follower struct {
	tasks   Tasks
	outputs Outputs
	id      task.ID
	stream  string
	// attached makes the follower also send the output that is not kept. The program then
	// waits for the follower to read it.
	attached bool
	at       position
	// send is called with the pieces in order. Each starts where the previous one ended,
	// or at offset 0 of a later attempt. The exception is an attached follower, which sees a gap if it was so slow that
	// the program stopped waiting for it. If send returns an error, run returns.
	send func(at position, data []byte) error

	ended      bool // the stream of the current attempt has been read to its end
	passed     int  // all attempts up to this one have ended and need not be read any more
	incomplete int  // an attempt whose output was not read completely before the task was retried; 0 if none
	tail       *tailTimer
	failed     error // the error that send returned
	retries    int   // consecutive reads that returned nothing new
	backoff    wait.Backoff
	failing    time.Time // when reads of the output that is not kept began to fail; zero if they succeed
}

const (
	// maxReadFailures is how many reads of a finished task's output may fail before run
	// returns an error.
	maxReadFailures = 4
	// tailTimeout is the idle timeout of a live stream after the task has finished or was retried. When it
	// expires, the reader reconnects.
	tailTimeout = 2 * time.Second
	// restTimeout is how long an attached client retries to read the part of a finished task's output that is not kept.
	// Agents hold that part for the same time.
	restTimeout = 30 * time.Second
)

// newBackoff returns the pauses between attempts to reach an agent.
func newBackoff() wait.Backoff {
	return wait.Backoff{First: 50 * time.Millisecond, Longest: 1600 * time.Millisecond}
}

// run returns nil when all stored output has been sent. The error is a *task.Error with
// CodeOutputLost if some output no longer exists.
func (f *follower) run(ctx context.Context) error {
	f.passed = -1
	err := f.follow(ctx)
	if err == nil && f.incomplete > 0 {
		err = &task.Error{Code: task.CodeOutputLost, Message: fmt.Sprintf("part of the %s of attempt %d was lost when the task was retried", f.stream, f.incomplete)}
	}
	return err
}

func (f *follower) follow(ctx context.Context) error {
	for {
		t, changed, err := f.tasks.WatchTask(ctx, f.id)
		if err != nil {
			return err
		}
		if err := f.readEarlier(ctx, t); err != nil {
			return err
		}
		n := attemptOf(t)
		if n != 0 && n != f.at.attempt {
			f.moveTo(n)
		}
		finished := t.State == task.Finished
		if finished && (n == 0 || f.complete(t)) {
			return nil
		}
		if finished {
			changed = nil // the channel is also closed by unrelated changes, which would cut the backoff short
		}
		var paused <-chan time.Time
		if n != 0 && (finished || !f.ended) {
			err := f.read(ctx, t)
			switch {
			case f.failed != nil:
				return f.failed
			case ctx.Err() != nil:
				return ctx.Err()
			case finished && f.complete(t):
				return nil
			case errors.As(err, new(*relay.Damaged)): // a retry would not repair damaged output
				return err
			case finished && f.hasKept(t): // only an attached client still misses something
				if f.failing.IsZero() {
					f.failing = time.Now()
				}
				if IsLost(err) || time.Since(f.failing) > restTimeout {
					return &task.Error{Code: task.CodeOutputLost, Message: fmt.Sprintf("the end of the %s was lost: %v", f.stream, err)}
				}
			case finished && f.retries > maxReadFailures:
				return fmt.Errorf("follow %s of task %s: %w", f.stream, f.id, err)
			case f.ended && !finished:
				continue // the task may have changed; read its state again
			}
			paused = time.After(f.backoff.Next())
			f.retries++
		}
		if err := waitForChange(ctx, paused, changed); err != nil {
			return err
		}
	}
}

// moveTo starts to read the output of another attempt.
func (f *follower) moveTo(attempt int) {
	f.at, f.ended, f.retries = position{attempt: attempt}, false, 0
	f.backoff.Reset()
}

// waitForChange waits until the task changes or the pause, if there is one, is over.
func waitForChange(ctx context.Context, over <-chan time.Time, changed <-chan struct{}) error {
	select {
	case <-changed:
		return nil
	case <-over:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// complete reports whether all available output of a finished task has been sent.
func (f *follower) complete(t *task.Task) bool {
	return f.hasKept(t) && (!f.attached || f.ended || f.at.offset >= t.Result.Stream(f.stream).Bytes)
}

// hasKept reports whether all stored output of a finished task has been sent.
func (f *follower) hasKept(t *task.Task) bool {
	return f.at.offset >= t.Result.Stream(f.stream).Kept
}

// read reads the attempt's output from the current position. It returns when the stream
// ends or fails, or another attempt has started.
func (f *follower) read(ctx context.Context, t *task.Task) error {
	ctx, cancel := context.WithCancel(ctx)
	f.tail = &tailTimer{end: cancel}
	defer f.tail.stop()
	var watching sync.WaitGroup
	if t.State != task.Finished {
		watching.Go(func() {
			defer cancel()
			f.watchAttempt(ctx)
		})
	}
	defer watching.Wait()
	defer cancel()
	return f.output(ctx, t, t.State != task.Finished)
}

func (f *follower) output(ctx context.Context, t *task.Task, follow bool) error {
	if f.attached {
		return f.outputs.Attached(ctx, t, f.stream, f.at.offset, f.receive)
	}
	return f.outputs.Output(ctx, t, f.stream, f.at.offset, 0, follow, f.receive)
}

// receive sends the part of a chunk that was not sent before.
func (f *follower) receive(c relay.Chunk) error {
	if f.attached {
		f.at.offset = max(f.at.offset, c.Offset)
	}
	skip := f.at.offset - c.Offset
	if skip < 0 {
		return fmt.Errorf("got output at offset %d, want offset %d", c.Offset, f.at.offset)
	}
	f.tail.begin()
	defer f.tail.done()
	if skip < int64(len(c.Data)) {
		data := c.Data[skip:]
		f.failed = f.send(f.at, data)
		if f.failed != nil {
			return f.failed
		}
		f.at.offset += int64(len(data))
		f.retries, f.failing = 0, time.Time{}
		f.backoff.Reset()
	}
	f.ended = f.ended || c.End
	return nil
}

// readEarlier reads the remaining output of attempts that ended before it could be read,
// because the task was retried. It tries once for each attempt, for as long as data
// arrives. It skips attempts that had ended before following began.
func (f *follower) readEarlier(ctx context.Context, t *task.Task) error {
	over := t.LastAttempt()
	if t.State != task.Pending {
		over = attemptOf(t) - 1
	}
	if f.passed < 0 {
		f.passed = over
		if f.at.attempt > 0 {
			f.passed = min(over, f.at.attempt-1)
		}
	}
	for f.passed < over {
		f.passed++
		if f.passed < f.at.attempt || f.passed == f.at.attempt && f.ended || leftNoOutput(t.Attempt(f.passed)) {
			continue
		}
		if f.passed > f.at.attempt {
			f.moveTo(f.passed)
		}
		within, cancel := context.WithCancel(ctx)
		f.tail = &tailTimer{end: cancel}
		f.tail.arm()
		// Ignore errors: missing output must not delay that of the running attempt.
		_ = f.output(within, asOfAttempt(t, f.passed), false)
		f.tail.stop()
		cancel()
		if began := !t.Attempt(f.passed).StartedAt.IsZero(); began && !f.ended {
			f.incomplete = f.passed
		}
		f.ended = true
		if f.failed != nil {
			return f.failed
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// leftNoOutput reports whether no agent has output of an attempt, which is nil if the task no longer lists it.
func leftNoOutput(a *task.Attempt) bool {
	return a == nil || a.Outcome == task.NodeLost || a.Outcome == task.Paused || a.Returned()
}

// asOfAttempt returns the task as it was while the given attempt ran.
func asOfAttempt(t *task.Task, attempt int) *task.Task {
	past := *t
	past.State, past.Result, past.Attempts = task.Running, nil, []task.Attempt{*t.Attempt(attempt)}
	return &past
}

// watchAttempt returns when the attempt that is being read was lost with its agent,
// because a read from that agent might never end. If the attempt has ended and the task
// has finished or was retried, it starts the timeout for the rest of the output.
func (f *follower) watchAttempt(ctx context.Context) {
	attempt := f.at.attempt
	for {
		t, changed, err := f.tasks.WatchTask(ctx, f.id)
		if err != nil || leftNoOutput(t.Attempt(attempt)) {
			return
		}
		if t.State == task.Finished || attemptOf(t) != attempt {
			f.tail.arm()
			changed = nil
		}
		if wait.Signal(ctx, changed) != nil {
			return
		}
	}
}

// tailTimer ends a read when nothing has arrived for tailTimeout, once it is armed. The
// time that the receiver takes for a piece does not count.
type tailTimer struct {
	end func()

	mu    sync.Mutex
	armed bool
	busy  bool
	timer *time.Timer
}

func (q *tailTimer) arm() { q.set(func() { q.armed = true }) }

// begin stops the timeout while a piece is being sent; done starts it again.
func (q *tailTimer) begin() { q.set(func() { q.busy = true }) }

func (q *tailTimer) done() { q.set(func() { q.busy = false }) }

// stop disarms the timeout.
func (q *tailTimer) stop() { q.set(func() { q.armed = false }) }

func (q *tailTimer) set(change func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	change()
	if q.timer != nil {
		q.timer.Stop()
	}
	if q.armed && !q.busy {
		q.timer = time.AfterFunc(tailTimeout, q.end)
	}
}

// attemptOf returns the number of the running attempt, or of the one whose result the
// task has. It is 0 if there is none.
func attemptOf(t *task.Task) int {
	switch t.State {
	case task.Pending:
		return 0
	case task.Finished:
		return t.Result.Attempt
	}
	return t.Live().Number
}
