package mcp

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"ecs/proto/api"
)

const mostTimeout = time.Hour

type patience struct {
	Wait int `json:"wait_seconds,omitempty" jsonschema:"how many seconds to wait for the command before responding, at least 1; by default the call waits as long as it can"`
}

// until returns when a call that begins now stops waiting for its command.
func (w patience) until(p policy) time.Time {
	longest := p.longestWait()
	if w.Wait > 0 && float64(w.Wait) < longest.Seconds() {
		longest = time.Duration(w.Wait) * time.Second
	}
	return time.Now().Add(longest)
}

var errNegativeWait = errors.New("wait_seconds must not be negative")

type runInput struct {
	Command string `json:"command" jsonschema:"the command, for bash -c, or for /bin/sh -c if the image has no bash"`
	Sandbox string `json:"sandbox,omitempty" jsonschema:"the id from open_sandbox; leave it out for a fresh container"`
	container
	Workdir string `json:"workdir,omitempty" jsonschema:"the working directory, which must exist"`
	Stdin   string `json:"stdin,omitempty" jsonschema:"the standard input"`
	Timeout int    `json:"timeout_seconds,omitempty" jsonschema:"after how many seconds the command is killed with its process group, at most 3600; by default it may run as long as its container"`
	patience
}

type runOutput struct {
	ExitCode      *int   `json:"exit_code,omitempty" jsonschema:"the exit code, which is absent while the command runs"`
	Running       bool   `json:"running,omitempty"`
	CommandID     string `json:"command_id,omitempty" jsonschema:"the id to pass to wait_command and stop_command"`
	TimedOut      bool   `json:"timed_out,omitempty"`
	Shortage      string `json:"shortage,omitempty" jsonschema:"if a process was killed for lack of a resource while the command ran, the limit that was reached"`
	Note          string `json:"note,omitempty" jsonschema:"what to do next"`
	Stdout        string `json:"stdout"`
	Stderr        string `json:"stderr"`
	StdoutOmitted int64  `json:"stdout_omitted_bytes,omitempty" jsonschema:"how much is missing at the beginning of stdout"`
	StderrOmitted int64  `json:"stderr_omitted_bytes,omitempty" jsonschema:"how much is missing at the beginning of stderr"`
}

func (t tools) run(ctx context.Context, in runInput) (out runOutput, err error) {
	switch {
	case in.Timeout < 0 || in.Timeout > int(mostTimeout.Seconds()):
		return out, fmt.Errorf("timeout_seconds must be between 1 and %.0f; leave it out for a longer command", mostTimeout.Seconds())
	case in.Wait < 0:
		return out, errNegativeWait
	case in.Sandbox != "" && in.container != container{}:
		return out, errors.New("image, network and gpus are fixed when a sandbox is opened; " +
			"leave them out, or open another sandbox")
	}
	until, fresh := in.until(t.boxes.policy), in.Sandbox == ""
	var box *sandbox
	if fresh {
		box, err = t.boxes.open(ctx, in.container, true) // its files end with the command
	} else {
		box, err = t.boxes.find(in.Sandbox)
	}
	if err != nil {
		return out, err
	}
	r := api.ExecRequest{Name: strings.ToLower(rand.Text()[:16]), Command: []string{bash, "-c", in.Command}, Workdir: in.Workdir,
		Timeout: api.Duration(time.Duration(in.Timeout) * time.Second)}
	if in.Stdin != "" {
		r.Stdin = &api.Content{Data: in.Stdin}
	}
	c := t.commands.start(box, r, fresh)
	out, err = t.report(ctx, c, until)
	if cancelled(ctx) {
		c.abandon() // the assistant never learns its id
	} else if out.ExitCode == nil {
		t.commands.keep(c)
	}
	return out, err
}

// cancelled reports whether the host no longer wants the response to a call.
func cancelled(ctx context.Context) bool { return errors.Is(ctx.Err(), context.Canceled) }

type commandID struct {
	CommandID string `json:"command_id" jsonschema:"the id from run_command"`
}

type waitInput struct {
	commandID
	patience
}

func (t tools) wait(ctx context.Context, in waitInput) (runOutput, error) {
	if in.Wait < 0 {
		return runOutput{}, errNegativeWait
	}
	until := in.until(t.boxes.policy)
	c, err := t.commands.find(in.CommandID)
	if err != nil {
		return runOutput{}, err
	}
	c.box.extend(ctx, t.boxes.policy.answerWithin)
	return t.report(ctx, c, until)
}

func (t tools) stop(ctx context.Context, in commandID) (runOutput, error) {
	until := patience{}.until(t.boxes.policy)
	c, err := t.commands.find(in.CommandID)
	if err != nil {
		return runOutput{}, err
	}
	if err := c.kill(ctx); err != nil {
		return runOutput{}, err
	}
	return t.report(ctx, c, until)
}

// report waits for a command up to a time, and returns what the assistant has not seen of it.
func (t tools) report(ctx context.Context, c *command, until time.Time) (out runOutput, err error) {
	now, err := c.look(ctx, until)
	switch {
	case cancelled(ctx): // the output stays for the next call
		return out, ctx.Err()
	case errors.Is(err, context.Canceled):
		return runOutput{Note: "the command was stopped while its container was starting"}, nil
	case err != nil:
		return out, err
	}
	out = runOutput{ExitCode: now.exitCode, TimedOut: now.timedOut, Shortage: now.shortage}
	if now.exitCode != nil {
		out.Note = t.boxes.policy.advice(c.box.task.Load(), now)
	} else {
		state := "the command is still running"
		if !c.box.started() {
			state = errStarting.Error() + ", and the command runs after that"
		}
		out.Running, out.CommandID, out.Note = true, c.request.Name, state+"; call wait_command for the rest, or stop_command"
	}
	out.Note = c.box.refusals.before(out.Note, now.refused)
	if c.restarted.Swap(false) {
		out.Note = strings.TrimSuffix(restartedNote+"; "+out.Note, "; ")
	}
	if warning := c.box.Warning(); warning != "" {
		out.Note = strings.TrimSuffix(warning+tellUser+"; "+out.Note, "; ")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	out.Stdout, out.StdoutOmitted = now.streams[0].after(&c.shown[0])
	out.Stderr, out.StderrOmitted = now.streams[1].after(&c.shown[1])
	return out, nil
}
