package agent

import (
	"context"
	"io"
	"syscall"
	"time"

	"ecs/agent/files"
	"ecs/agent/runner"
	"ecs/agent/runtime"
	"ecs/agent/server"
	"ecs/agent/use"
	"ecs/internal/task"
	"ecs/internal/wait"
)

var _ server.Attempts = (*Agent)(nil)

// Input writes p to the standard input of an attempt's program, and closes the input if eof is set. It implements
// server.Attempts.
func (a *Agent) Input(ctx context.Context, id task.AttemptID, p []byte, eof bool) error {
	c, err := a.program(id)
	if err != nil {
		return err
	}
	return c.Input(ctx, p, eof)
}

// Resize sets the size of an attempt's terminal. It does nothing if the attempt has no terminal.
func (a *Agent) Resize(ctx context.Context, id task.AttemptID, rows, cols uint16) error {
	c, err := a.program(id)
	if err != nil {
		return err
	}
	return c.Resize(ctx, rows, cols)
}

// Signal sends a signal to an attempt's program.
func (a *Agent) Signal(ctx context.Context, id task.AttemptID, signal syscall.Signal) error {
	c, err := a.program(id)
	if err != nil {
		return err
	}
	return c.Signal(ctx, signal)
}

// SendFiles receives the tar of input files for an attempt that is waiting for them. It implements server.Attempts.
func (a *Agent) SendFiles(ctx context.Context, id task.AttemptID, begin func() error, next func(context.Context) ([]byte, error)) error {
	r := a.supervisor.unended(id)
	switch {
	case r == nil:
		return server.ErrNoAttempt
	case r.Arrival() == nil:
		return files.ErrNotAwaited
	}
	return r.Arrival().Receive(ctx, a.cfg.FilesDir, begin, next)
}

// startWait is how long Tunnel and similar methods wait for an attempt's program to start. They have to wait because a
// request for an attempt can arrive before the leader has told this node about that attempt.
const startWait = 3 * time.Second

// Tunnel opens a stream to ecs-helper, the process that serves requests inside an attempt's container. Tunnel
// implements server.Attempts.
func (a *Agent) Tunnel(ctx context.Context, id task.AttemptID) (io.ReadWriteCloser, error) {
	r, err := a.awaitProgram(ctx, id)
	if err != nil {
		return nil, err
	}
	c, ok := r.Container().(runtime.Tunneler)
	if !ok {
		return nil, runtime.ErrNoHelper
	}
	return c.Tunnel(ctx)
}

// Use returns the use.Meter that tracks when an attempt was last in use. It implements server.Attempts and
// save.Attempts.
func (a *Agent) Use(ctx context.Context, id task.AttemptID) (*use.Meter, error) {
	r, err := a.awaitProgram(ctx, id)
	if err != nil {
		return nil, err
	}
	return r.Use(), nil
}

// Saver returns the runtime.Saver with which an attempt's files can be saved. It also returns the task's owner. It
// implements save.Attempts.
func (a *Agent) Saver(ctx context.Context, id task.AttemptID) (files runtime.Saver, owner string, err error) {
	r, err := a.awaitProgram(ctx, id)
	if err != nil {
		return nil, "", err
	}
	c, ok := r.Container().(runtime.Saveable)
	if !ok {
		return nil, "", runtime.ErrCannotSave
	}
	return a.cfg.ImageCache.Saver(c.Saver(), r.Owner(), r.Image().ID), r.Owner(), nil
}

// EndSaved ends an attempt after its files have been saved as an image. The attempt gets the outcome task.Paused.
// EndSaved implements save.Attempts.
func (a *Agent) EndSaved(id task.AttemptID) {
	// The error is ignored. It only occurs after the agent has shut down, and then no attempt is left to end.
	_ = a.supervisor.Stop(id, &runner.Stopped{Outcome: task.Paused}, task.NoGrace)
}

// AwaitHosts waits until a change to an attempt's network allowlist has taken effect. Each change has a version number,
// and AwaitHosts waits for the given version or a later one. It returns the hosts that the attempt has tried to reach
// but was not allowed to. It implements server.HostLists.
func (a *Agent) AwaitHosts(ctx context.Context, id task.AttemptID, version uint64) ([]task.RefusedHost, error) {
	r := a.supervisor.awaitUnended(ctx, id)
	if r == nil {
		return nil, server.ErrNoAttempt
	}
	if err := r.Hosts().Await(ctx, version); err != nil {
		return nil, err
	}
	return r.Hosts().Refused(), nil
}

// awaitProgram waits until an attempt's program is running, and returns the attempt's runner. It returns
// server.ErrNoAttempt if the program is not running within startWait.
func (a *Agent) awaitProgram(ctx context.Context, id task.AttemptID) (*runner.Runner, error) {
	soon, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	r := a.supervisor.awaitUnended(soon, id)
	if r == nil || wait.Signal(soon, r.Settled()) != nil || r.Container() == nil || r.Saved() {
		return nil, server.ErrNoAttempt
	}
	return r, nil
}

// Programs returns the attempts whose programs are currently running. It fails if the agent has stopped.
func (a *Agent) Programs() (map[task.AttemptID]server.Program, error) {
	all := map[task.AttemptID]server.Program{}
	return all, a.supervisor.do(func() {
		for id, m := range a.supervisor.attempts {
			if c := m.Container(); c != nil && !m.ended {
				all[id] = server.Program{Spec: m.spec, Container: c, Disk: a.cfg.Disk}
			}
		}
	})
}

// MayRead returns nil if the leader has allowed the given node to copy an attempt's stdout and stderr from this node.
// Other agents make such copies when this node leaves the cluster. MayRead implements server.Grants.
func (a *Agent) MayRead(ctx context.Context, node string, id task.AttemptID) error {
	return a.sender.MayRead(ctx, node, id)
}

// program returns the container in which the attempt's program runs, or server.ErrNoAttempt.
func (a *Agent) program(id task.AttemptID) (runtime.Container, error) {
	if r := a.supervisor.unended(id); r != nil && r.Container() != nil {
		return r.Container(), nil
	}
	return nil, server.ErrNoAttempt
}

// Downloads returns the progress of the image download for each attempt that waits for its image.
func (a *Agent) Downloads() map[task.AttemptID]task.Download { return a.runners.Downloads() }
