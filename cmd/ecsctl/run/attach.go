package run

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/output"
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
	cancels    bool // Ctrl-C cancels a task that has not started, instead of detaching
	// unusable is the reason why the task can't take what stdin may have, if that is known at the start.
	unusable string
	remedy   string // for input that was not delivered to the task of another command
	from     attach.Start
	prompt   []byte // the last line on the task's terminal
}

func Attach(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "attach ID",
		Short: "Attach to a task: show its output, send input to it, and exit with its status",
		Long: `Attach to a running task, for example after detaching with Ctrl-P Ctrl-Q or after
run --detach: show its output as it appears, send input to its program, and exit
with its status. For a task with a terminal only new output is shown.

Ctrl-C detaches; the task continues. If the task has a terminal, all keys are sent
to the program, and Ctrl-P Ctrl-Q detaches.

If stdin has input that the task can't take, because it has finished, was started
without -i, or an earlier command has ended its input, the command says so and exits
with 125 in the place of 0. Use --no-stdin to leave the input alone.`,
		Example: "  ecsctl attach 01j8zk5m7q",
	}
	find := tasks.TakesTasks(e, c, true)
	noStdin := c.Flags().Bool("no-stdin", false, "show only the output")
	c.RunE = func(c *cobra.Command, args []string) error {
		client, err := e.Target.Client()
		if err != nil {
			return err
		}
		defer client.Close()
		ctx := c.Context()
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
		if _, ok := terminal(e); how.tty && !ok {
			return cli.Usagef("%w", errTerminal)
		}
		s := newSession(e, client)
		if how.tty {
			if how.from, how.prompt, err = s.atPrompt(ctx, task); err != nil {
				return fmt.Errorf("attach to task %s: %w", task.ID, err)
			}
		}
		return s.attach(ctx, task.ID, how)
	}
	return c
}

const hadFinished = "the task had finished"

// queries matches the escape sequences that a terminal answers.
var queries = regexp.MustCompile(`\x1b\[[0-9;?>=]*[nc]`)

// atPrompt skips the output that the terminal has shown already. If it were shown again,
// this terminal would answer its escape sequences, and the program would read the answers
// as input. Only the last line is shown, without such sequences.
func (s *session) atPrompt(ctx context.Context, task *api.Task) (start attach.Start, prompt []byte, err error) {
	if n := len(task.Attempts); n > 0 {
		start.Attempt = task.Attempts[n-1].Number
	}
	text, err := s.output.Written(ctx, task, api.Stdout)
	if err != nil {
		return start, nil, err
	}
	start.Stdout = int64(len(text))
	if line := text[bytes.LastIndexByte(text, '\n')+1:]; len(line) < output.TailBytes {
		prompt = queries.ReplaceAll(line, nil)
	}
	s.output.Attempt, s.output.Shown[api.Stdout] = start.Attempt, start.Stdout
	return start, prompt, nil
}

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
		if restore, err = s.takeTerminal(ctx, &parts, typing, how.stdin, stop); err != nil {
			return cli.Exit(cli.ExitService, err)
		}
		// Not earlier: until the terminal is raw, it also shows the input.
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
		in, err := newInput(s.Stdin)
		if err != nil {
			return errors.Join(cli.Exit(cli.ExitService, err), restore())
		}
		defer in.close()
		parts.Go(func() { keyboard.pump(ctx, in) })
	}
	seen := viewer{session: s, id: id}
	_, err := typing.Run(ctx, seen.see)
	stop()
	parts.Wait()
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
		if why := s.whyUnusable(how, typing); why != "" && (keyboard.sent || hasInput(whole, s.Stdin, inputBy)) {
			s.lost = fmt.Errorf("the input was not delivered, because %s (%s)", why, how.remedy)
		}
	}
	return s.finish(whole, id, err)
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

// viewer shows the events of an attached session.
type viewer struct {
	*session
	id       string
	saidLost bool
}

// see handles one event.
func (s *viewer) see(e attach.Event) error {
	switch {
	case e.Data != nil:
		return s.output.Write(e.Stream, e.Data)
	case e.Gap != nil && s.Raw.Load(): // a terminal shows only new output
		s.output.Shown[e.Gap.Stream] = e.Gap.Offset
	case e.Gap != nil:
		s.output.Gap(e.Gap.Stream, e.Gap.Offset)
	case e.Attempt != 0:
		s.attempted(e.Attempt)
		s.output.Begin(e.Attempt)
	case e.State != nil:
		s.state.Store(e.State.State)
		if because := e.State.WaitingBecause; because != "" && because != s.waits {
			s.waits = because
			s.Say("task %s waits: %s", s.id, cli.Printable(because))
		}
	case e.Problem != nil:
		s.Say("%s", cli.Printable(e.Problem.Error()))
	case e.Lost != nil && !s.saidLost: // a proxy may end every connection
		s.saidLost = true
		s.Say("the connection was lost; attaching again")
	}
	return nil
}

// keyboard forwards input to the task.
type keyboard struct {
	to     *attach.Session
	detach func() // not nil: the terminal is raw, and the detach keys are active
	held   bool   // the first of the detach keys was typed
	// interrupt handles a Ctrl-C before the program has started.
	interrupt func() bool
	sent      bool  // there was some input
	failed    error // of reading the input
}

// The detach keys are the same as docker's.
const (
	ctrlC = 'C' & 0x1f
	ctrlP = 'P' & 0x1f
	ctrlQ = 'Q' & 0x1f
)

// pump forwards input until it ends or in is closed.
func (k *keyboard) pump(ctx context.Context, in *input) {
	buf := make([]byte, api.AttachPiece)
	for {
		n, err := in.read(ctx, buf)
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
		case errors.Is(err, errStopped):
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
