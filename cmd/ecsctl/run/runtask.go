package run

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"ecs/cmd/ecsctl/cli"
	"ecs/proto/api"
)

// run submits the task. Unless it is detached, run shows its output until it has
// finished.
func run(ctx context.Context, e *cli.Env, client *api.Client, request api.TaskRequest, f *runFlags) error {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	s := newSession(e, client)
	canceller := &canceller{session: s, leave: leave, passOn: f.tty && !f.interactive && !f.detach, accepted: make(chan string, 1)}
	stopCancelling := canceller.watch(ctx)
	defer stopCancelling()
	if ctx.Err() != nil { // interrupted before there was a task
		return context.Cause(ctx)
	}

	if f.tty && f.key == "" { // a request with a key has to be the same in every terminal
		request.TTYSize = terminalSize(e)
	}
	// A repeated key returns the task of an earlier command, which has another correlation id.
	cid := rand.Text()
	if f.key != "" {
		ctx = api.WithCID(ctx, cid)
	}
	task, err := f.submit(ctx, client, request)
	if err != nil {
		return s.refused(err)
	}
	s.own = f.key == "" || task.CID == cid
	canceller.accepted <- task.ID
	switch {
	case f.detach:
		if f.local != nil {
			if err := s.sendAndLeave(ctx, task.ID, f.local); err != nil {
				return err
			}
		}
		if stopCancelling(); s.asked.Load() {
			s.cancel(ctx, task.ID) // the first request may have been given up
			return cli.Exit(cli.ExitCancelled, nil)
		}
		if _, err := fmt.Fprintln(e.Stdout, task.ID); err != nil {
			return cli.Exit(cli.ExitService, fmt.Errorf("task %s was started, but its id was not printed: %w", task.ID, err))
		}
		return nil
	case f.interactive || f.tty:
		err = s.withFiles(ctx, task.ID, f.local, func() error {
			return s.attach(ctx, task.ID, attachment{tty: f.tty, stdin: f.interactive, cancels: true,
				remedy: "--key returned the task of an earlier command; use another key for new input"})
		})
	default:
		err = s.withFiles(ctx, task.ID, f.local, func() error { return s.follow(ctx, task.ID) })
	}
	stopCancelling() // from here on a signal ends the command
	var exit *cli.ExitError
	if canceller.passed() && (!errors.As(err, &exit) || exit.Status != cli.ExitCancelled) {
		e.Interrupts.Forget() // the program has handled it
	}
	if len(f.outputs) > 0 {
		err = fetch(ctx, e, client, task.ID, f.fetch, err)
	}
	return err
}
