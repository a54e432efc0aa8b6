package mcp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ecs/internal/wait"
	"ecs/proto/api"
)

// mostEnded is how many ended commands stay known to wait_command.
const mostEnded = 256

// Assistants write their commands for bash, but some images have only the plain shell.
const bash, plainShell = "bash", "/bin/sh"

// commands runs commands, which outlive the calls that start them.
type commands struct {
	boxes   *sandboxes
	serving context.Context
	running sync.WaitGroup

	mu   sync.Mutex
	kept []*command // those whose ids the assistant has got, oldest first
}

// command is a command from its request to its result.
type command struct {
	box     *sandbox
	request api.ExecRequest
	abandon context.CancelFunc // kills it without waiting for its result

	firstTry  time.Time   // when it was first sent
	lacksBash bool        // later tries must send the same command line, or they would not find the command
	restarted atomic.Bool // the command before it was sent to another attempt

	done   chan struct{} // closed when result or err is set
	result *snapshot
	err    error

	mu    sync.Mutex
	shown [2]int64 // up to where the assistant has got stdout and stderr
}

// start runs a command once its sandbox has started. A sandbox that is fresh ends with the command.
func (s *commands) start(box *sandbox, r api.ExecRequest, fresh bool) *command {
	ctx, cancel := context.WithCancel(s.serving)
	c := &command{box: box, request: r, abandon: cancel, done: make(chan struct{})}
	s.running.Go(func() {
		defer close(c.done)
		defer cancel()
		for { // the command's name makes it safe to ask again after an outage
			c.err = s.boxes.use(ctx, box.ID(), max(time.Duration(r.Timeout), s.boxes.policy.answerWithin), func(*api.Sandbox) error { return c.run(ctx) })
			if !isOutage(c.err) || wait.Sleep(ctx, time.Second) != nil {
				break
			}
		}
		switch {
		case s.serving.Err() != nil: // all sandboxes are about to be closed
		case fresh:
			_, _ = s.boxes.close(ctx, box.ID()) // if that fails, the end of the server or its deadline ends it
		case ctx.Err() != nil && box.started():
			ctx, cancel := context.WithTimeout(s.serving, cleanUpWithin)
			defer cancel()
			_ = box.Signal(ctx, r.Name, "KILL") // it may have ended, and at worst it ends with its sandbox
		}
	})
	return c
}

// run sends the command and waits for its result. Only the container that got it first knows its name.
func (c *command) run(ctx context.Context) (err error) {
	request := c.request
	if request.FirstTry = c.firstTry; c.firstTry.IsZero() {
		c.firstTry = time.Now()
		attempt := int64(c.box.task.Load().LastAttempt())
		before := c.box.used.Swap(attempt)
		c.restarted.Store(before != 0 && before < attempt)
	}
	if !c.lacksBash {
		c.result, err = snapshotOf(c.box.Run(ctx, request))
		c.lacksBash = errors.Is(err, &api.Problem{Code: api.CodeNoProgram}) || errors.Is(err, &api.Problem{Code: api.CodeNotExecutable})
	}
	if c.lacksBash {
		request.Command = slices.Concat([]string{plainShell}, request.Command[1:])
		c.result, err = snapshotOf(c.box.Run(ctx, request))
	}
	if err == nil {
		c.result.refused = c.box.refusedHosts(ctx)
	}
	return err
}

// isOutage reports whether a call has failed for a reason that may pass.
func isOutage(err error) bool {
	if p, ok := errors.AsType[*api.Problem](err); ok {
		return p.Status == http.StatusTooManyRequests || p.Status >= http.StatusBadGateway && p.Status <= http.StatusGatewayTimeout
	}
	return err != nil && !errors.Is(err, errNoSandbox)
}

// keep makes a command known to find.
func (s *commands) keep(c *command) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ended := 0
	for i := len(s.kept) - 1; i >= 0; i-- {
		if s.kept[i].ended() {
			if ended++; ended > mostEnded {
				s.kept = slices.Delete(s.kept, i, i+1)
			}
		}
	}
	s.kept = append(s.kept, c)
}

func (s *commands) find(id string) (*command, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var running []string
	for _, c := range s.kept {
		if c.request.Name == id {
			return c, nil
		}
		if !c.ended() {
			running = append(running, c.request.Name)
		}
	}
	return nil, fmt.Errorf("this server knows no command with that command_id; these are running: %v", running)
}

func (c *command) ended() bool {
	return wait.IsClosed(c.done)
}

// await reports whether the command ends before a time and before ctx.
func (c *command) await(ctx context.Context, until time.Time) bool {
	_ = wait.Either(ctx, time.Until(until), c.done, nil)
	return c.ended()
}

// kill kills the command, so that its result arrives soon.
func (c *command) kill(ctx context.Context) error {
	if !c.box.started() {
		c.abandon()
		return nil
	}
	for !c.ended() {
		err := c.box.Signal(ctx, c.request.Name, "KILL")
		if !isAbsent(err) {
			return err
		}
		c.await(ctx, time.Now().Add(100*time.Millisecond))
	}
	return nil
}

// isAbsent reports whether a call has failed because its command's start or result is still on its way.
func isAbsent(err error) bool {
	return hasEnded(err) || errors.Is(err, &api.Problem{Code: api.CodeNotFound})
}

// look returns the command's result, or its output so far if it has not ended by a time.
func (c *command) look(ctx context.Context, until time.Time) (*snapshot, error) {
	if c.await(ctx, until) {
		return c.result, c.err
	}
	if !c.box.started() && c.box.refresh(ctx) == nil && !c.box.started() {
		return &snapshot{}, nil
	}
	now, err := snapshotOf(c.box.Command(ctx, c.request.Name))
	switch {
	case c.ended():
		return c.result, c.err
	case isAbsent(err):
		return &snapshot{}, nil
	case err != nil:
		return nil, fmt.Errorf("%w; the command may be running or may still start, so call wait_command or stop_command with the command_id %s", err, c.request.Name)
	}
	now.refused = c.box.refusedHosts(ctx)
	return now, nil
}
