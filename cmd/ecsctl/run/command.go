package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/terminal"
	"ecs/proto/api"
)

// command connects a command that runs in a task with the streams, the terminal and the signals of
// this process.
type command struct {
	*cli.Console
	client  *api.Client
	box     *api.Sandbox
	request api.ExecRequest
	said    complaints

	interrupted atomic.Bool // Ctrl-C was sent to the command
	terminated  atomic.Bool // another signal was
}

var errDetached = errors.New("detached")

// follow shows the output and sends the input until the command has ended or the user detaches.
func (c *command) follow(whole context.Context, interrupts *cli.Interrupts) error {
	cli.HoldSIGPIPE()
	ctx, stop := context.WithCancelCause(whole)
	defer stop(nil)
	var parts sync.WaitGroup
	detach := func() { stop(errDetached) }
	keyboard := keyboard{interrupt: func() bool { return false }}
	restore := func() error { return nil }
	if c.request.TTY && terminal.Of(c.Stdin) != nil {
		resize := func(rows, cols uint16) {
			if size := (api.TerminalSize{Rows: rows, Cols: cols}); c.request.TTYSize == nil || size != *c.request.TTYSize {
				c.request.TTYSize = &size
				_ = c.box.Resize(ctx, c.request.Name, size) // the command may have ended
			}
		}
		var err error
		if restore, err = takeTerminal(ctx, c.Console, &parts, resize, c.request.OpenStdin, detach); err != nil {
			c.abandon(whole)
			return err
		}
		keyboard.detach = detach
	}
	signals := make(chan os.Signal, 2)
	interrupts.Divert(signals)
	parts.Go(func() {
		c.passSignals(ctx, signals, &parts, func() { stop(cli.ErrInterrupted); interrupts.Divert(nil) })
	})
	if c.request.OpenStdin {
		in := &commandInput{ctx: ctx, pieces: make(chan []byte, piecesInCall)}
		keyboard.to = in
		parts.Go(func() { keyboard.pump(ctx, c.Stdin) })
		parts.Go(func() {
			if err := in.send(c.box, c.request.Name); err != nil {
				stop(fmt.Errorf("the command did not get all of its input: %w", err))
			}
		})
	}

	stdout, stderr := c.streams()
	result, err := c.box.Follow(ctx, c.request.Name, stdout, stderr)
	cause := context.Cause(ctx)
	interrupts.Divert(nil)
	stop(nil)
	parts.Wait()
	c.Raw.Store(false)
	if failed := restore(); failed != nil {
		c.Say("can't restore the terminal; run `reset`: %v", failed)
	}
	switch {
	case result != nil && result.ExitCode != nil:
		if c.interrupted.Load() && !c.terminated.Load() && *result.ExitCode != cli.ExitCancelled {
			interrupts.Forget() // the command has handled the Ctrl-C
		}
		if keyboard.failed != nil {
			err = errors.Join(err, fmt.Errorf("the command did not get all of its input: %w", keyboard.failed))
		}
		c.explain(whole, result)
		return c.exit(result, err)
	case cause == errDetached:
		c.Say("detached; the command continues in task %s", c.box.ID())
		return nil
	case cause != nil || cli.IsWriteError(err):
		c.abandon(whole)
		return cmp.Or(cause, err)
	case hasEnded(err):
		return fmt.Errorf("follow the command in task %s: %w", c.box.ID(), err)
	case err == nil:
		return errors.New("the task reported the end of the command without an exit code")
	}
	return fmt.Errorf("follow the command %s in task %s, which may still be running: %w", c.request.Name, c.box.ID(), err)
}

// exit returns the exit status for a command that has ended. lost says which input or output is missing.
func (c *command) exit(result *api.Exec, lost error) error {
	switch {
	case result.TimedOut:
		return cli.Exit(cli.ExitTimeout, errors.Join(lost, fmt.Errorf("the command was killed after %s (--timeout)", c.request.Timeout)))
	case *result.ExitCode == cli.ExitOK:
		return lost
	case lost != nil:
		c.Say("%s", cli.Printable(lost.Error()))
	}
	if code := *result.ExitCode; code > 0 && code <= 255 { // the system would turn 256 into success
		return cli.Exit(code, nil)
	}
	return fmt.Errorf("the task reported the impossible exit code %d", *result.ExitCode)
}

// abandon kills a command that this process can't follow any longer, because nobody else would.
func (c *command) abandon(ctx context.Context) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer stop()
	_ = c.box.Signal(ctx, c.request.Name, "KILL") // it may have ended, and at worst it ends with its task
}

// passSignals sends the first signal to the command, kills it after the second, and calls leave after the third.
func (c *command) passSignals(ctx context.Context, signals <-chan os.Signal, parts *sync.WaitGroup, leave func()) {
	var last time.Time
	for count := 0; ; {
		var signal os.Signal
		select {
		case signal = <-signals:
		case <-ctx.Done():
			return
		}
		if time.Since(last) <= cli.SameSignal {
			continue
		}
		last = time.Now()
		name := "TERM"
		switch count++; {
		case count > 2:
			leave()
			return
		case count == 2:
			name = "KILL"
			c.Say("killing the command; press Ctrl-C again to exit without waiting")
		case signal == os.Interrupt:
			name = "INT"
		case signal == syscall.SIGHUP:
			name = "HUP"
		}
		c.interrupted.Store(true)
		c.terminated.Store(name != "INT")
		parts.Go(func() {
			if err := c.box.Signal(ctx, c.request.Name, name); err != nil && ctx.Err() == nil && !hasEnded(err) {
				c.Say("can't send the signal to the command: %s", cli.Printable(err.Error()))
			}
		})
	}
}

// hasEnded reports whether a call failed because the command or its task has ended. A pause or a move ends all commands.
func hasEnded(err error) bool {
	p, ok := errors.AsType[*api.Problem](err)
	return ok && (p.Code == api.CodeNotFound || p.Code == api.CodeNotRunning || p.Code == api.CodePaused || p.Code == api.CodeRestarted)
}

// piecesInCall is how many reads of stdin may be sent in one call.
const piecesInCall = 16

// commandInput is the standard input of a command. It collects what is written while a call is on
// its way, so that a distant cluster does not cost a round trip for each key or piece.
type commandInput struct {
	ctx    context.Context
	pieces chan []byte
}

// Write implements io.Writer. It waits while the command does not read.
func (in *commandInput) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	select {
	case in.pieces <- append([]byte(nil), p...):
		return len(p), nil
	case <-in.ctx.Done():
		return 0, in.ctx.Err()
	}
}

// CloseInput ends the input after what was written.
func (in *commandInput) CloseInput() { close(in.pieces) }

// send passes the input on until it ends, or until the command no longer takes any.
func (in *commandInput) send(box *api.Sandbox, name string) error {
	for offset, open := int64(0), true; open; {
		var data []byte
		select {
		case data, open = <-in.pieces:
		case <-in.ctx.Done():
			return nil
		}
		for range min(len(in.pieces), piecesInCall-1) {
			data = append(data, <-in.pieces...)
		}
		err := box.Input(in.ctx, name, offset, data, !open)
		if in.ctx.Err() != nil || hasEnded(err) || errors.Is(err, &api.Problem{Code: api.CodeInputClosed}) {
			return nil
		} else if err != nil {
			return err
		}
		offset += int64(len(data))
	}
	return nil
}
