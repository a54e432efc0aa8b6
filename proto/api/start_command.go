package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
)

const (
	// startCommand is the name of the command with which each new container runs the start command of its template.
	startCommand = "ecs-on-start"
	// startCommandWithin is longer than the ready command of a template may take.
	startCommandWithin = time.Minute
)

// awaitStartCommand waits for the start command of a sandbox that a resume has left running. before is the task as it
// was before the resume. If the sandbox was paused then, a failure pauses it again: the caller stops at the error, so
// the deadline would otherwise delete the files.
func (s *Sandbox) awaitStartCommand(ctx context.Context, before *Task) error {
	if !strings.HasPrefix(before.Spec.Image, StoredImagePrefix) {
		return nil
	}
	if before.State == StateRunning { // An earlier failure must not stop a caller who is repairing the sandbox.
		start, err := s.Command(ctx, startCommand)
		if err != nil || start.Finished() {
			return nil
		}
	}
	failure, err := s.startFailure(ctx)
	if err != nil || failure == "" {
		return err
	}
	p := &Problem{Code: CodeStartCommand, Status: http.StatusConflict, Title: "The start command has failed",
		Task: s.id, Detail: failure}
	if before.Paused == nil {
		return p
	}
	if _, err := s.Pause(ctx); err != nil {
		return errors.Join(p, fmt.Errorf("pause it again, so that its deadline does not delete its files: %w", err))
	}
	p.Detail += ". It is paused again with its files, and `ecsctl resume --ignore-start " + s.id +
		"` lets you in to repair it"
	return p
}

// startFailure waits for the start command, and returns why it has failed, or "".
func (s *Sandbox) startFailure(ctx context.Context) (string, error) {
	waiting, cancel := context.WithTimeout(ctx, startCommandWithin)
	defer cancel()
	start, err := s.Wait(waiting, startCommand)
	switch {
	case errors.Is(err, &Problem{Code: CodeNotFound}): // Most images have no such command.
		return "", nil
	case err != nil && ctx.Err() == nil && waiting.Err() != nil:
		return "its ready command has not succeeded in time", nil
	case err != nil || start.ExitCode == nil || *start.ExitCode == 0:
		return "", err
	}
	output, _ := start.Stdout.Content() // The exit code is enough if the output is damaged.
	const most = 2000
	last := strings.TrimSpace(string(output[max(0, len(output)-most):]))
	return fmt.Sprintf("it has ended with the exit code %d and the output %q", *start.ExitCode, last), nil
}
