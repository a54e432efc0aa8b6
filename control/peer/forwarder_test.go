package peer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// leaderCalls simulates the leader: it records the size of each call, and answers when
// told to.
type leaderCalls struct {
	mu    sync.Mutex
	sizes []int
	free  chan struct{}
}

func (l *leaderCalls) call(ctx context.Context, commands []*ecsv1.Command) ([]*ecsv1.Forwarded, error) {
	l.mu.Lock()
	l.sizes = append(l.sizes, len(commands))
	l.mu.Unlock()
	select {
	case <-l.free:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	fates := make([]*ecsv1.Forwarded, len(commands))
	for i, c := range commands {
		fates[i] = &ecsv1.Forwarded{Index: 7, Made: &ecsv1.Task{Id: c.GetSubmit().GetTask().GetId(), Seq: 7 << 12}}
	}
	return fates, nil
}

func startForwarder(ctx context.Context, l *leaderCalls) (f *forwarder, ended <-chan error) {
	f = newForwarder(l.call)
	done := make(chan error, 1)
	go func() { done <- f.run(ctx) }()
	return f, done
}

func submission(i int) state.Submit {
	return state.Submit{Task: &task.Task{ID: task.ID(fmt.Sprint("t", i)), Spec: task.Spec{Image: fmt.Sprint("image:", i)}}}
}

func TestCommandsDuringACallShareTheNextOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		l := &leaderCalls{free: make(chan struct{})}
		f, ended := startForwarder(ctx, l)
		var callers sync.WaitGroup
		const commands = 200
		for i := range commands {
			callers.Go(func() {
				d, err := f.forward(ctx, submission(i))
				if err != nil || d.Task == nil || d.Task.ID != submission(i).Task.ID || d.Task.Spec.Image != submission(i).Task.Spec.Image {
					t.Errorf("command %d: got %+v, %v", i, d.Task, err)
				}
			})
			synctest.Wait() // one at a time, so that each of the first calls has one command
		}
		close(l.free)
		callers.Wait()
		total := 0
		for _, n := range l.sizes {
			total += n
		}
		if total != commands || len(l.sizes) != maxForwards+1 {
			t.Errorf("%d commands were sent in calls of %v, want %d in %d calls", total, l.sizes, commands, maxForwards+1)
		}
		cancel()
		<-ended
	})
}

func TestNobodyWaitsForAStoppedForwarder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		l := &leaderCalls{free: make(chan struct{})}
		f, ended := startForwarder(ctx, l)
		var callers sync.WaitGroup
		for i := range 10 {
			callers.Go(func() {
				if _, err := f.forward(t.Context(), submission(i)); err == nil {
					t.Errorf("command %d was answered without a leader", i)
				}
			})
			synctest.Wait()
		}
		start := time.Now()
		cancel()
		<-ended
		callers.Wait()
		if _, err := f.forward(t.Context(), submission(0)); !errors.Is(err, ErrNoLeader) {
			t.Errorf("after the end: got %v, want %v", err, ErrNoLeader)
		}
		if took := time.Since(start); took > 0 {
			t.Errorf("callers waited for %v", took)
		}
	})
}

func TestAHangingLeaderIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		f, ended := startForwarder(ctx, &leaderCalls{free: make(chan struct{})})
		start := time.Now()
		if _, err := f.forward(ctx, submission(0)); err == nil || errors.Is(err, ErrNoLeader) {
			t.Errorf("got %v, want an error that leaves open whether the command was written", err)
		}
		if took := time.Since(start); took != forwardTimeout {
			t.Errorf("given up after %v, want %v", took, forwardTimeout)
		}
		cancel()
		<-ended
	})
}

func TestCommandsWithoutAWaitingCallerAreNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		l := &leaderCalls{free: make(chan struct{})}
		f, ended := startForwarder(ctx, l)
		var callers sync.WaitGroup
		forward := func(ctx context.Context, i int) {
			callers.Go(func() { _, _ = f.forward(ctx, submission(i)) }) // only the sent commands matter here
			synctest.Wait()
		}
		for i := range maxForwards + 1 { // the last one is dequeued and waits until a call ends
			forward(ctx, i)
		}
		gone, leave := context.WithCancel(ctx)
		forward(gone, 8)
		forward(ctx, 9)
		leave()
		synctest.Wait()
		close(l.free)
		callers.Wait()
		total := 0
		for _, n := range l.sizes {
			total += n
		}
		if want := maxForwards + 2; total != want {
			t.Errorf("%d commands were sent in calls of %v, want %d", total, l.sizes, want)
		}
		cancel()
		<-ended
	})
}

func TestACallEndsWhenTheLeaderChanges(t *testing.T) {
	leaderAlone(t, func(t *testing.T, s *Client) {
		held, stop := s.withLeader(t.Context(), "c1")
		synctest.Wait()
		if held.Err() != nil {
			t.Error("a call to the current leader was cancelled")
		}
		stop()
		other, stop := s.withLeader(t.Context(), "c2")
		synctest.Wait()
		if other.Err() == nil {
			t.Error("a call to a former leader was not cancelled")
		}
		stop()
	})
}

// The command was committed, so the error must not make the caller submit the task again.
func TestARemovedTaskIsNotSubmittedAgain(t *testing.T) {
	leaderAlone(t, func(t *testing.T, s *Client) {
		d, err := s.withTask(t.Context(), Decision{taskID: "gone"})
		var refusal *task.Error
		if err != nil || !errors.As(d.Err, &refusal) || refusal.Code != task.CodeNotFound {
			t.Errorf("got %v and %v, want a refusal %q as the decision", d.Err, err, task.CodeNotFound)
		}
	})
}
