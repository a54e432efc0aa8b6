package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"ecs/cmd/ecsctl/internal/terminal"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/output"
	"ecs/cmd/ecsctl/tasks"
	"ecs/proto/api"
	"ecs/proto/api/attach"
)

var (
	errNoTerminal = errors.New("the input device is not a TTY: -t needs a terminal on standard input (omit -t to use a pipe)")
	errTerminal   = errors.New("the task has a terminal and the input device here is not a TTY (use --no-stdin to show only its output)")
)

// attachment is the options of an attached session.
type attachment struct {
	tty, stdin bool
	cancels    bool   // Ctrl-C cancels a task that has not started, instead of detaching
	unusable   string // why the task can't take input, if that is known at the start
	remedy     string // what to do if input was not delivered to a task that another command started
	from       attach.Start
	prompt     []byte // the last line on the task's terminal
}

// Attach is `ecsctl attach`.
func Attach(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "attach ID",
		Short: "Attach to a task: show its output, send input to it, and exit with its status",
		Long: `Attach to a running task, for example after detaching with Ctrl-P Ctrl-Q or after
run --detach: show its output as it appears, send input to its program, and exit
with its status. For a task with a terminal only new output is shown. A retried task's
stdout is handled as by ecsctl run.

Ctrl-C detaches; the task continues. If the task has a terminal, all keys are sent
to the program, and Ctrl-P Ctrl-Q detaches.

A task can't take input if it has finished, was started without -i, or an earlier
command has closed its input. If stdin has input for such a task, the command says so
and exits with 125 instead of 0. With --no-stdin it does not look at stdin.`,
		Example: "  ecsctl attach 01j8zk5m7q",
	}
	find := tasks.TakesTasks(e, c, tasks.ToUse, true)
	noStdin := c.Flags().Bool("no-stdin", false, "show only the output")
	allAttempts := c.Flags().Bool("all-attempts", false, output.AllAttemptsUsage)
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		ids, err := find(ctx, client, args)
		if err != nil {
			return err
		}
		task, err := client.Get(ctx, ids[0])
		if err != nil {
			return fmt.Errorf("attach to task %s: %w", ids[0], cli.WithListHint(err, cli.ListsTasks))
		}
		how := attachment{tty: task.Spec.TTY && !*noStdin, remedy: "--no-stdin shows only the output and leaves the input alone"}
		switch {
		case *noStdin:
		case task.Finished():
			how.tty, how.unusable = false, hadFinished
		case !task.Spec.OpenStdin:
			how.unusable = "the task was started without -i"
		default:
			how.stdin = true
		}
		if how.tty && terminal.Of(e.Stdin) == nil {
			return cli.Usagef("%w", errTerminal)
		}
		s := newSession(e.Console, client, *allAttempts)
		if how.tty {
			if how.from, how.prompt, err = s.output.SkipToPrompt(ctx, task); err != nil {
				return fmt.Errorf("attach to task %s: %w", task.ID, err)
			}
		}
		return s.attach(ctx, task.ID, how)
	})
}

const hadFinished = "the task had finished"

// inputWithin is how long a session waits, from its start, to see whether a pipe has input that
// the task can't take. It needs a limit, because a pipe may stay open and silent for ever.
const inputWithin = 2 * time.Second

// attach shows output and sends input until the task has finished or the user detaches.
func (s *session) attach(whole context.Context, id string, how attachment) error {
	ctx, stop := context.WithCancel(whole)
	defer stop()
	inputBy := time.Now().Add(inputWithin)
	typing := attach.New(s.client, id, how.from)
	s.typing.Store(typing)
	var parts sync.WaitGroup
	var detached atomic.Bool
	restore := func() error { return nil }
	keyboard := keyboard{to: typing}
	if how.tty {
		var err error
		if restore, err = takeTerminal(ctx, s.Console, &parts, typing.Resize, how.stdin, stop); err != nil {
			return cli.Exit(cli.ExitService, err)
		}
		// The prompt comes only now, because a terminal that is not raw yet would echo what is typed.
		_, _ = s.Stdout.Write(how.prompt) // a failed write is detected below
		keyboard.detach = func() { detached.Store(true); stop() }
		keyboard.interrupt = func() bool {
			if s.state.Load() == api.StateRunning {
				return false
			}
			if how.cancels {
				s.cancel(ctx, id)
			} else {
				keyboard.detach()
			}
			return true
		}
	}
	if how.stdin {
		parts.Go(func() { keyboard.pump(ctx, s.Stdin) })
	}
	outage := cli.Outage{Work: "the task", Say: s.Say}
	var lease atomic.Int64
	parts.Go(func() {
		if t, err := s.client.Get(ctx, id); err == nil { // otherwise the attachment reports the cause
			lease.Store(int64(t.Spec.Lease))
		}
	})
	typing.RetryIf(func(err error) bool {
		outage.Lasts = time.Duration(lease.Load())
		return outage.Outlast(ctx, err)
	})
	_, err := typing.Run(ctx, func(e attach.Event) error {
		outage.Over()
		if e.State != nil || e.Data != nil {
			s.watchImage(ctx, id, e.State != nil && e.State.State == api.StateAssigned)
		}
		return s.show(id, e)
	})
	s.watchImage(ctx, id, false)
	stop()
	parts.Wait()
	s.Raw.Store(false)
	if failed := restore(); failed != nil {
		s.Say("can't restore the terminal; run `reset`: %v", failed)
	}
	switch {
	case detached.Load():
		s.Say("detached; task %s continues, and `ecsctl attach %s` attaches to it again", id, id)
		return nil
	case context.Cause(ctx) == cli.ErrInterrupted:
		return cli.Exit(cli.ExitCancelled, fmt.Errorf("detached; task %s continues, and `ecsctl attach %s` attaches to it again", id, id))
	case how.tty || cli.IsWriteError(err):
	case keyboard.failed != nil:
		s.lost = fmt.Errorf("the program did not get all of its input: %w", keyboard.failed)
	case typing.Spent():
		s.lost = errors.New("the last attempt did not get all of the input, because an earlier attempt had taken it (with --file every attempt gets the data)")
	case !s.own:
		if why := s.whyUnusable(how, typing); why != "" && (keyboard.sent || terminal.HasInput(whole, s.Stdin, inputBy)) {
			s.lost = fmt.Errorf("the input was not delivered, because %s (%s)", why, how.remedy)
		}
	}
	return s.finish(whole, id, err)
}

// watchImage begins or ends showing the progress of the task's image. It has to end before the program's output is shown,
// because the status line would break up a prompt.
func (s *session) watchImage(ctx context.Context, id string, starting bool) {
	if s.endWatch != nil {
		s.endWatch()
		s.endWatch = nil
	}
	if starting {
		s.endWatch = s.client.WatchStart(ctx, id)
	}
}

// takeTerminal sends the terminal's size to the program, now and after each change. With raw it
// also puts the terminal into raw mode, until restore is called. SIGQUIT calls leave.
func takeTerminal(ctx context.Context, console *cli.Console, parts *sync.WaitGroup, resized func(rows, cols uint16), raw bool, leave func()) (restore func() error, err error) {
	t := terminal.Of(console.Stdin)
	if t == nil {
		return nil, errNoTerminal
	}
	restore = func() error { return nil }
	if raw {
		if restore, err = t.MakeRaw(); err != nil {
			return nil, fmt.Errorf("make the terminal raw: %w", err)
		}
		console.Raw.Store(true)
	}
	resize := func() {
		if size := t.Size(); size != nil {
			resized(size.Rows, size.Cols)
		}
	}
	t.Watch(ctx, parts, resize, leave)
	resize()
	return restore, nil
}

// whyUnusable returns why the task could take no input from a session that has ended, or "".
func (s *session) whyUnusable(how attachment, typing *attach.Session) string {
	switch {
	case !how.stdin:
		return how.unusable
	case s.state.Load() == nil: // only an unfinished task reports its state
		return hadFinished
	case typing.Refused():
		return "the program's standard input was closed already"
	}
	return ""
}

// show handles one event of an attached session.
func (s *session) show(id string, e attach.Event) error {
	switch {
	case e.Data != nil:
		return s.output.Write(e.Stream, e.Data)
	case e.Gap != nil && s.Raw.Load() && cli.MayReachTerminal(s.Stdout): // a terminal shows only new output, so nothing is missing
		s.output.SkipTo(e.Gap.Stream, e.Gap.Offset)
	case e.Gap != nil:
		s.output.Gap(e.Gap.Stream, e.Gap.Offset)
	case e.Attempt != 0:
		s.attempted(e.Attempt)
		s.output.Begin(id, e.Attempt)
	case e.State != nil:
		s.state.Store(e.State.State)
		s.sayWhyItWaits(id, e.State.WaitingBecause)
	case e.Problem != nil:
		s.Say("%s", cli.Printable(e.Problem.Error()))
	case e.Lost != nil && !s.saidLost: // only once, because a proxy may end every connection
		s.saidLost = true
		s.Say("the connection was lost; attaching again")
	}
	return nil
}

// input is the standard input of a task's program or of a command.
type input interface {
	io.Writer
	CloseInput()
}

// keyboard forwards input to the task.
type keyboard struct {
	to     input
	detach func() // not nil: the terminal is raw, and the detach keys are active
	held   bool   // the first of the detach keys was typed
	// interrupt handles a Ctrl-C if the program has not started yet, and reports whether it did.
	interrupt func() bool
	sent      bool  // there was some input
	failed    error // why the input could not be read
}

// The detach keys are the same as docker's.
const (
	ctrlC = 'C' & 0x1f
	ctrlP = 'P' & 0x1f
	ctrlQ = 'Q' & 0x1f
)

// pump forwards input until the input or ctx ends.
func (k *keyboard) pump(ctx context.Context, stdin io.Reader) {
	buf := make([]byte, api.AttachPiece)
	for {
		n, err := terminal.Read(ctx, stdin, buf)
		typed, leave := k.filter(buf[:n])
		if leave {
			k.detach()
			return
		}
		k.sent = k.sent || len(typed) > 0
		// Input that the program does not accept is discarded. A terminal is still read
		// for the detach keys.
		if _, closed := k.to.Write(typed); closed != nil && k.detach == nil {
			k.to.CloseInput() // a later attempt must not wait for more
			return
		}
		switch {
		case err != nil && ctx.Err() != nil:
			return
		case err != nil:
			if err != io.EOF {
				k.failed = err
			}
			k.to.CloseInput()
			return
		}
	}
}

// filter removes the detach keys from the input.
func (k *keyboard) filter(typed []byte) (rest []byte, leave bool) {
	if k.detach == nil {
		return typed, false
	}
	for _, key := range typed {
		switch {
		case key == ctrlC && k.interrupt():
			continue
		case k.held && key == ctrlQ:
			return nil, true
		case key == ctrlP && !k.held:
			k.held = true
			continue
		case k.held:
			rest = append(rest, ctrlP)
			k.held = key == ctrlP
			if k.held {
				continue
			}
		}
		rest = append(rest, key)
	}
	return rest, false
}
