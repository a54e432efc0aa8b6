package main

import (
	"context"
	"fmt"

	"ecs/proto/api"
)

// run submits the task. Unless it is detached, run shows its output until it has
// finished.
func (a *app) run(ctx context.Context, client *api.Client, request api.TaskRequest, f *runFlags) error {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	s := &session{app: a, client: client, leave: leave, accepted: make(chan string, 1), shown: make(map[string]int64)}
	s.passOn = f.tty && !f.interactive && !f.detach
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.obey(ctx)
	}()
	defer func() { leave(); <-ended }()

	if f.tty && f.key == "" { // a request with a key has to be the same in every terminal
		request.TTYSize = a.terminalSize()
	}
	task, err := f.submit(ctx, client, request)
	if err != nil {
		return s.refused(err)
	}
	s.accepted <- task.ID
	switch {
	case f.detach:
		if f.local != nil {
			if err := s.sendAndLeave(ctx, task.ID, f.local); err != nil {
				return err
			}
		}
		fmt.Fprintln(a.stdout, task.ID)
		return nil
	case f.interactive || f.tty:
		err = s.withFiles(ctx, task.ID, f.local, func() error {
			return s.attach(ctx, task.ID, attachment{tty: f.tty, stdin: f.interactive, own: true})
		})
	default:
		err = s.withFiles(ctx, task.ID, f.local, func() error { return s.follow(ctx, task.ID) })
	}
	if len(f.outputs) > 0 {
		err = a.fetch(ctx, client, task.ID, f.fetch, err)
	}
	return err
}
