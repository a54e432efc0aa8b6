package agent

import (
	"context"
	"syscall"

	"ecs/agent/output"
	"ecs/agent/runtime"
	"ecs/internal/task"
)

var _ output.Attempts = (*Agent)(nil)

// Input writes p to the standard input of an attempt's program, and closes it if eof is
// set. See output.Attempts.
func (a *Agent) Input(ctx context.Context, tok task.AttemptID, p []byte, eof bool) error {
	c, err := a.supervisor.program(tok)
	if err != nil {
		return err
	}
	return c.Input(ctx, p, eof)
}

// Resize sets the size of an attempt's terminal, if it has one.
func (a *Agent) Resize(ctx context.Context, tok task.AttemptID, rows, cols uint16) error {
	c, err := a.supervisor.program(tok)
	if err != nil {
		return err
	}
	return c.Resize(ctx, rows, cols)
}

// Signal sends a signal to an attempt's program.
func (a *Agent) Signal(ctx context.Context, tok task.AttemptID, signal syscall.Signal) error {
	c, err := a.supervisor.program(tok)
	if err != nil {
		return err
	}
	return c.Signal(ctx, signal)
}

// program returns the container in which the attempt's program runs, or
// output.ErrNoAttempt.
func (s *supervisor) program(tok task.AttemptID) (runtime.Container, error) {
	var live *runtime.Container
	err := s.do(func() {
		if m := s.attempts[tok]; m != nil && !m.ended {
			live = m.live.Load()
		}
	})
	if err != nil || live == nil {
		return nil, output.ErrNoAttempt
	}
	return *live, nil
}

// programRuns records that the program runs in the runner's container.
func (r *runner) programRuns() {
	r.lease.bind(r.attemptID, r.container.Renew)
	r.live.Store(&r.container)
}
