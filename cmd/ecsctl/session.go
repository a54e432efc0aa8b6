package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"ecs/proto/api"
	"ecs/proto/api/attach"
)

// session follows one task until it has finished, and prints the output as it appears.
type session struct {
	*app
	client *api.Client
	own    bool        // this command has started the task
	asked  atomic.Bool // a signal has requested its cancellation
	left   atomic.Bool // a further signal has ended the command
	typing atomic.Pointer[attach.Session]

	sending *sending // nil: the task gets no files after its request

	output printer
	lost   error        // input that was not delivered
	state  atomic.Value // string; the last known state
	waits  string       // the last printed reason why the task waits
}

func (a *app) newSession(client *api.Client) *session {
	holdSIGPIPE()
	return &session{app: a, client: client, output: a.newPrinter(client)}
}

// refused returns the error for a task that was not accepted.
func (s *session) refused(err error) error {
	if s.left.Load() {
		return &exitError{exitCancelled, errors.New("interrupted before the service answered; the task may have been accepted")}
	}
	return &exitError{exitService, byFlags(err)}
}

func (s *session) cancel(ctx context.Context, id string) {
	if _, err := s.client.Cancel(ctx, id); err != nil && ctx.Err() == nil {
		s.say("can't cancel the task: %s", printable(err.Error()))
	}
}

// endsWithin is how long abandon waits for the end of a task.
const endsWithin = 3 * time.Second

// abandon ends a session that can't pass on output or input. If this command has started the
// task, it cancels it, because nobody else would.
func (s *session) abandon(ctx context.Context, id string, cause error) error {
	if !s.own {
		return &exitError{exitService, fmt.Errorf("%w; task %s was not stopped", cause, id)}
	}
	if _, err := s.client.Cancel(ctx, id); err != nil {
		s.say("can't cancel task %s: %s", id, printable(err.Error()))
		return &exitError{exitService, cause}
	}
	ctx, stop := context.WithTimeout(ctx, endsWithin)
	defer stop()
	_, _ = s.client.Wait(ctx, id) // a program that takes longer ends without this command
	return &exitError{exitService, fmt.Errorf("%w; task %s was cancelled", cause, id)}
}

// follow prints the task's output until it has finished.
func (s *session) follow(ctx context.Context, id string) error {
	watch, stop := context.WithCancel(ctx)
	var waiting sync.WaitGroup
	waiting.Go(func() { s.explain(watch, id) })
	defer waiting.Wait()
	defer stop()
	err := s.output.events(s.client.Attached(ctx, id, ""), func(t *api.Task) {
		s.state.Store(t.State)
		s.attempted(len(t.Attempts))
	})
	stop()
	waiting.Wait() // so that nothing is printed after the end
	return s.finish(ctx, id, err)
}

func (s *session) lostSight(id string, err error) error {
	if s.left.Load() {
		return &exitError{exitCancelled, fmt.Errorf("interrupted; task %s is being cancelled", id)}
	}
	return &exitError{exitService, fmt.Errorf("lost the connection to task %s, which continues (see: ecsctl tasks show %s): %w", id, id, err)}
}

// explain prints regularly why a waiting task waits.
func (s *session) explain(ctx context.Context, id string) {
	said := ""
	for pause := time.NewTimer(explainAfter); ; pause.Reset(explainEvery) {
		select {
		case <-pause.C:
		case <-ctx.Done():
			pause.Stop()
			return
		}
		if state, _ := s.state.Load().(string); state != api.StatePending {
			continue
		}
		task, err := s.client.Get(ctx, id)
		if err == nil && task.WaitingBecause != "" && task.WaitingBecause != said {
			said = task.WaitingBecause
			s.say("task %s waits: %s", id, printable(said))
		}
	}
}

const (
	explainAfter = 2 * time.Second
	explainEvery = 10 * time.Second
)

// finish prints the rest of the output and returns the exit status for the task's result. ended
// is the error with which following the task has ended, if any.
func (s *session) finish(ctx context.Context, id string, ended error) error {
	if unwritable(ended) || errors.Is(ended, attach.ErrNoWebSocket) {
		return s.abandon(ctx, id, ended)
	}
	task, err := finalTask(ctx, s.client, id, ended)
	if err != nil {
		return s.lostSight(id, err)
	}
	if err := s.output.rest(ctx, task, allLines); err != nil {
		return &exitError{exitService, err}
	}
	if s.lost != nil {
		s.say("%s", printable(s.lost.Error()))
	}
	for _, line := range verdict(task, s.output.stderr.String()) {
		s.say("%s", printable(line))
	}
	status := exitStatus(task)
	if status == exitOK && (s.output.incomplete || s.lost != nil) {
		status = exitService
	}
	if status != exitOK {
		return &exitError{status: status}
	}
	return nil
}

// askWithin is how long finalTask waits for a service that has just failed.
const askWithin = 2 * time.Second

// finalTask returns a task that was followed. If that has ended with an error, the task may have
// finished all the same, for example with output that can't be reached. If not, finalTask returns
// the error.
func finalTask(ctx context.Context, client *api.Client, id string, ended error) (*api.Task, error) {
	if ended == nil {
		return client.Get(ctx, id)
	}
	ctx, stop := context.WithTimeout(ctx, askWithin)
	defer stop()
	if task, err := client.Get(ctx, id); err == nil && task.Finished() {
		return task, nil
	}
	return nil, ended
}

// bytesText formats a number of bytes for people.
func bytesText(n int64) string {
	units := []string{"bytes", "KiB", "MiB", "GiB", "TiB"}
	f, unit := float64(n), 0
	for f >= 1024 && unit < len(units)-1 {
		f, unit = f/1024, unit+1
	}
	if unit == 0 {
		return fmt.Sprintf("%d bytes", n)
	}
	return fmt.Sprintf("%.1f %s", f, units[unit])
}
