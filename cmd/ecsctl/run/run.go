// Package run is `ecsctl run`, `ecsctl attach` and `ecsctl exec`: it turns flags into a request, and
// connects a task or a command in it with the streams, the terminal and the signals of this process.
package run

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/internal/terminal"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/tasks"
	"ecs/proto/api"
)

// Command is `ecsctl run`.
func Command(e *cli.Env) *cobra.Command {
	o := new(options)
	c := &cobra.Command{
		Use:   "run [flags] IMAGE [COMMAND [ARGUMENT...]]",
		Short: "Run a command in a new container and exit with its status",
		Long: `Run a command in a new container on a node of the cluster, show its output as it
appears, and exit with its status.

Ctrl-C or closing the terminal cancels the task. The program then gets its stop signal,
and is killed after --stop-timeout. A second Ctrl-C kills it at once, and a third one
exits without waiting for the task. With -it, all keys including Ctrl-C are
sent to the program; Ctrl-P Ctrl-Q detaches, and the task continues. A task with -i
runs at most once unless --retry or --retry-program is set, because input that was sent
to a lost attempt can't be sent again.

A program may run for 5 minutes unless --timeout allows more. The record of the task and
its output are kept for 24 hours after its end.

A task that is started with --detach also accepts ecsctl exec, cp, url and forward, if it has at
least 32MiB of memory and 32 pids and the cluster supports that. With --idle it has no program
of its own, and runs until its deadline, which ecsctl tasks deadline moves. It is then paused if the
cluster can save it (see --on-deadline).

With --file and --output, a directory's content goes into the destination. A file gets the
destination's name, or goes into it if that is a directory or ends with /. Times, modes,
empty directories and links are kept, and a source that is itself a link is followed.
Files of --file belong to the program's user. Up to 64 regular files with about 200 KiB in
all travel in the request. More than that is sent when the task has a node, outside of
--timeout. With --detach the command exits after it has sent them. A cluster with an object
store keeps them for later attempts. Otherwise this command sends them to each attempt,
so a task with --detach is not retried.

An attempt that the cluster lost is retried at once on another node (--retry). A
program that failed is run again only with --retry-program, after a pause that
doubles each time (--backoff); --retry-on limits this to some exit codes. A terminal
shows the output of all attempts. A file on stdout is cut back, so that it holds only
that of the last attempt. A pipe gets nothing twice, and if the last attempt does not
repeat what the pipe has got, the command fails. --all-attempts prints everything.

Exit statuses of ecsctl itself: 124 a time limit ended the task, 125 the service
could not run it, or the program succeeded but its output or files did not all arrive,
126 the command can't be executed, 127 the command does not exist, 130 cancelled,
137 out of memory.`,
		Example: `  ecsctl run alpine:3 echo hello
  ecsctl run --network egress -e URL=https://example.com curlimages/curl:8.9.1 sh -c 'curl -s $URL'
  ecsctl run --allow-host example.com curlimages/curl:8.9.1 curl -s https://example.com
  ecsctl run -it --timeout 1h alpine:3 sh
  tar c src | ecsctl run -i alpine:3 tar tv
  ecsctl run --file ./job.py:/job.py python:3.13-slim python /job.py
  ecsctl run --output /out:./results alpine:3 sh -c 'mkdir /out; date >/out/now'
  ecsctl run --timeout 1h --cpus 2 --memory 4GiB --detach my/batch:7
  ecsctl run --name report --schedule '0 6 * * mon' my/report:7
  ecsctl run -d --idle --name box python:3.13-slim`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.Exit(cli.ExitService, errors.New("an image is required (see: ecsctl run --help)"))
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			if err := o.schedule.Check(); err != nil {
				return cli.Exit(cli.ExitService, err)
			}
			WarnOfLateFlag(e.Console, c.Flags())
			if o.schedule.Given() {
				if err := (&Template{options: *o, flags: c.Flags()}).scheduleTask(c.Context(), e, args); err != nil {
					return cli.Exit(cli.ExitService, err)
				}
				return nil
			}
			err := errors.Join(o.complete(args, c.Flags().Changed), o.addVariables(e), o.image.addTo(c.Context(), &o.request, e))
			if err == nil && o.request.TTY && !o.detach && terminal.Of(e.Stdin) == nil {
				err = errNoTerminal
			}
			if err != nil {
				return cli.Exit(cli.ExitService, err)
			}
			client, err := e.Target.Client(api.WithImageProgress(e.Console.ShowImage))
			if err != nil {
				return cli.Exit(cli.ExitService, err)
			}
			defer client.Close()
			o.files.hasStore = askForStore(c.Context(), client)
			if err := o.files.addTo(&o.request, o.key, o.detach); err != nil {
				return cli.Exit(cli.ExitService, err)
			}
			o.files.warn(e.Console)
			o.results.TakeStdout(e.Console)
			return run(c.Context(), e, client, o)
		},
	}
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return cli.Exit(cli.ExitService, fmt.Errorf("%w (see: ecsctl run --help)", err))
	})
	o.declare(c.Flags())
	GroupFlags(c,
		FlagGroup{Title: "Common Flags", Names: "env secret secret-env file output network allow-host memory cpus timeout interactive tty detach name"},
		FlagGroup{Title: "Sandbox Flags", Names: "idle exec idle-timeout on-deadline auto-resume save-every paused-timeout public-port port-host"})
	return c
}

// run submits the task. Without --detach it then shows the output until the task has finished.
func run(ctx context.Context, e *cli.Env, client *api.Client, o *options) error {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	s := newSession(e.Console, client, o.allAttempts)
	canceller := &canceller{session: s, interrupts: e.Interrupts, leave: leave, passOn: o.request.TTY && !o.request.OpenStdin && !o.detach, accepted: make(chan string, 1)}
	stopCancelling := canceller.watch(ctx)
	defer stopCancelling()
	if ctx.Err() != nil { // interrupted before there was a task
		return context.Cause(ctx)
	}

	if t := terminal.Of(e.Stdin); t != nil && o.request.TTY && o.key == "" { // a request with a key must be the same in every terminal
		o.request.TTYSize = t.Size()
	}
	// A repeated key returns the task of an earlier command, which has another correlation id.
	cid := rand.Text()
	if o.key != "" {
		ctx = api.WithCID(ctx, cid)
	}
	warnOfNamesake := func(string) {}
	if o.detach {
		warnOfNamesake = tasks.LookForNamesake(ctx, e.Console, client, o.request.Labels[api.NameLabel])
	}
	task, err := submitWithOrWithoutExec(ctx, client, o)
	if err != nil && s.left.Load() {
		return cli.Exit(cli.ExitCancelled, errors.New("interrupted before the service responded; the task may have been accepted"))
	} else if err != nil {
		return cli.Exit(cli.ExitService, ByFlags(err))
	}
	s.own = o.key == "" || task.CID == cid
	canceller.accepted <- task.ID
	switch {
	case o.detach:
		warnOfNamesake(task.ID)
		if task.Warning != "" { // an attached command prints it when the task has ended
			e.Console.SayWarning(task.Warning)
		}
		if o.request.Idle && !strings.HasSuffix(task.WaitingBecause, "about to be placed") {
			s.sayWhyItWaits(task.ID, task.WaitingBecause)
		}
		if o.files.later != nil {
			if err := s.sendAndLeave(ctx, task.ID, &o.files); err != nil {
				return err
			}
		}
		if stopCancelling(); s.asked.Load() {
			s.cancel(ctx, task.ID) // the canceller's request may have been given up
			return cli.Exit(cli.ExitCancelled, nil)
		}
		if _, err := fmt.Fprintln(e.Stdout, task.ID); err != nil {
			return cli.Exit(cli.ExitService, fmt.Errorf("task %s was started, but its id was not printed: %w", task.ID, err))
		}
		return nil
	case o.request.OpenStdin || o.request.TTY:
		err = s.withFiles(ctx, task.ID, o.files.later, func() error {
			return s.attach(ctx, task.ID, attachment{tty: o.request.TTY, stdin: o.request.OpenStdin, cancels: true,
				remedy: "--key returned the task of an earlier command; use another key for new input"})
		})
	default:
		err = s.withFiles(ctx, task.ID, o.files.later, func() error { return s.follow(ctx, task.ID) })
	}
	stopCancelling() // from here on a signal ends the command
	var exit *cli.ExitError
	if canceller.passed() && (!errors.As(err, &exit) || exit.Status != cli.ExitCancelled) {
		e.Interrupts.Forget() // the program has handled the Ctrl-C
	}
	if len(o.outputs) > 0 {
		err = o.results.Fetch(ctx, e.Console, client, task.ID, err)
	}
	return err
}

// submitWithOrWithoutExec submits the task. If the user has not decided whether it accepts commands,
// that default must not be the reason for a refusal, so the other choice is tried too.
func submitWithOrWithoutExec(ctx context.Context, client *api.Client, o *options) (*api.Task, error) {
	task, err := submit(ctx, client, o)
	refusal, refused := errors.AsType[*api.Problem](err)
	if !refused || !o.execOptional {
		return task, err
	}
	other := *o
	other.request.Exec = !o.request.Exec
	switch {
	case o.request.Exec && slices.Contains([]api.Code{api.CodeInvalidTask, api.CodeUpgrade, api.CodeUnschedulable, api.CodeKeyConflict}, refusal.Code):
		task, err = submit(ctx, client, &other)
	case refusal.Code == api.CodeKeyConflict: // the key may be that of the same command with --detach
		if same, failed := submit(ctx, client, &other); failed == nil {
			task, err = same, nil
		}
	}
	o.files = other.files
	return task, err
}

// submit sends the request. If a cluster of an earlier version refuses the terminal's size or the
// files in it, submit sends it again without them. The task then gets them later.
func submit(ctx context.Context, client *api.Client, o *options) (*api.Task, error) {
	for r := o.request; ; {
		task, err := client.Submit(ctx, r, api.SubmitOptions{Key: o.key, Attach: !o.detach})
		refusal, ok := errors.AsType[*api.Problem](err)
		refuses := func(member string) bool {
			return slices.ContainsFunc(refusal.Errors, func(f api.Fault) bool { return f.Pointer == member })
		}
		switch {
		case ok && r.Exec && o.execOptional && refusal.Code == api.CodeUpgrade: // the files may be acceptable without exec
			return nil, err
		case ok && r.TTYSize != nil && refuses("/tty_size"):
			r.TTYSize = nil
		case ok && r.FilesTar != nil && (refusal.Code == api.CodeUpgrade || refuses("/files_tar")):
			if err := o.files.sendLater(&r, o.detach); err != nil {
				return nil, errors.Join(errors.New("the cluster accepts files in the request once its upgrade is finished"), err)
			}
		default:
			return task, err
		}
	}
}
