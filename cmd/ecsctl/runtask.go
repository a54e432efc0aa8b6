package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"ecs/proto/api"
)

// run submits the task. Unless it is detached, run shows its output until it has
// finished.
func (a *app) run(ctx context.Context, client *api.Client, request api.TaskRequest, f *runFlags) error {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	s := a.newSession(client)
	canceller := &canceller{session: s, leave: leave, passOn: f.tty && !f.interactive && !f.detach, accepted: make(chan string, 1)}
	stopCancelling := canceller.watch(ctx)
	defer stopCancelling()
	if ctx.Err() != nil { // interrupted before there was a task
		return context.Cause(ctx)
	}

	if f.tty && f.key == "" { // a request with a key has to be the same in every terminal
		request.TTYSize = a.terminalSize()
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
			return &exitError{status: exitCancelled}
		}
		if _, err := fmt.Fprintln(a.stdout, task.ID); err != nil {
			return &exitError{exitService, fmt.Errorf("task %s was started, but its id was not printed: %w", task.ID, err)}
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
	var exit *exitError
	if canceller.passed() && (!errors.As(err, &exit) || exit.status != exitCancelled) {
		a.interrupts.forget() // the program has handled it
	}
	if len(f.outputs) > 0 {
		err = a.fetch(ctx, client, task.ID, f.fetch, err)
	}
	return err
}
