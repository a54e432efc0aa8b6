package run

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"ecs/internal/wait"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/output"
	"ecs/cmd/ecsctl/tasks"
	"ecs/proto/api"
	"ecs/proto/api/attach"
)

// session follows one task until it has finished, and prints the output as it appears.
type session struct {
	*cli.Console
	client *api.Client
	own    bool        // this command has started the task
	asked  atomic.Bool // a signal has requested its cancellation
	left   atomic.Bool // a further signal has ended the command
	typing atomic.Pointer[attach.Session]

	laterAttempt chan int // for the sender of files; it holds one number

	output   *output.Printer
	lost     error        // why some input was not delivered
	state    atomic.Value // string; the last known state
	waits    string       // the last printed reason why the task waits
	saidLost bool         // a lost connection has been reported
	endWatch func()       // see watchImage
}

func newSession(console *cli.Console, client *api.Client, allAttempts bool) *session {
	cli.HoldSIGPIPE()
	printer := output.NewPrinter(console, client, allAttempts)
	return &session{Console: console, client: client, laterAttempt: make(chan int, 1), output: printer}
}

func (s *session) cancel(ctx context.Context, id string) {
	if _, err := s.client.Cancel(ctx, id); err != nil && ctx.Err() == nil {
		s.Say("can't cancel the task: %s", cli.Printable(err.Error()))
	}
}

// endsWithin is how long abandon waits for the end of a task.
const endsWithin = 3 * time.Second

// abandon ends a session that can't pass on output or input. If this command has started the
// task, it cancels it, because nobody else would.
func (s *session) abandon(ctx context.Context, id string, cause error) error {
	if !s.own {
		return cli.Exit(cli.ExitService, fmt.Errorf("%w; task %s was not stopped", cause, id))
	}
	if _, err := s.client.Cancel(ctx, id); err != nil {
		s.Say("can't cancel task %s: %s", id, cli.Printable(err.Error()))
		return cli.Exit(cli.ExitService, cause)
	}
	ctx, stop := context.WithTimeout(ctx, endsWithin)
	defer stop()
	_, _ = s.client.Wait(ctx, id) // a program that takes longer ends without this command
	return cli.Exit(cli.ExitService, fmt.Errorf("%w; task %s was cancelled", cause, id))
}

// follow prints the task's output until it has finished.
func (s *session) follow(ctx context.Context, id string) error {
	watch, stop := context.WithCancel(ctx)
	var waiting sync.WaitGroup
	waiting.Go(func() { s.explain(watch, id) })
	attached := func(after string) events { return s.client.Attached(ctx, id, after) }
	err := s.output.Events(id, outlastOutages(ctx, attached, s.Say), func(t *api.Task) {
		s.state.Store(t.State)
		s.attempted(t.LastAttempt())
		s.ShowImage(id, t.ImageProgress)
	})
	s.ShowImage(id, nil)
	stop()
	waiting.Wait() // so that nothing is printed after the end
	return s.finish(ctx, id, err)
}

func (s *session) lostConnection(id string, err error) error {
	if s.left.Load() {
		return cli.Exit(cli.ExitCancelled, fmt.Errorf("interrupted; task %s is being cancelled", id))
	}
	return cli.Exit(cli.ExitService, fmt.Errorf("lost the connection to task %s, which continues (see: ecsctl tasks show %s): %w", id, id, err))
}

// explain asks at intervals why a task has not started, and prints each new reason.
func (s *session) explain(ctx context.Context, id string) {
	for pause := explainAfter; wait.Sleep(ctx, pause) == nil; pause = explainEvery {
		if state, _ := s.state.Load().(string); state != api.StatePending && state != api.StateAssigned {
			continue
		}
		if task, err := s.client.Get(ctx, id); err == nil {
			s.sayWhyItWaits(id, task.WaitingBecause)
		}
	}
}

func (s *session) sayWhyItWaits(id, because string) {
	if because != "" && because != s.waits {
		s.waits = because
		s.SayWaiting(id, because)
	}
}

const (
	explainAfter = 2 * time.Second
	explainEvery = 10 * time.Second
)

// finish prints the rest of the output and returns the exit status for the task's result. ended
// is the error with which following the task has ended, if any.
func (s *session) finish(ctx context.Context, id string, ended error) error {
	if cli.IsWriteError(ended) || errors.Is(ended, attach.ErrNoWebSocket) {
		return s.abandon(ctx, id, ended)
	}
	task, err := s.output.FinalTask(ctx, id, ended)
	if err != nil {
		return s.lostConnection(id, err)
	}
	if err := s.output.Rest(ctx, task, output.AllLines); err != nil {
		return cli.Exit(cli.ExitService, err)
	}
	if s.lost != nil {
		s.Say("%s", cli.Printable(s.lost.Error()))
	}
	for _, line := range tasks.Verdict(ctx, s.client, task, s.output.EndOfStderr()) {
		s.Say("%s", cli.Printable(line))
	}
	status := tasks.ExitStatus(task)
	if status == cli.ExitOK && (s.output.Incomplete() || s.lost != nil) {
		status = cli.ExitService
	}
	if status != cli.ExitOK {
		return cli.Exit(status, nil)
	}
	return nil
}
