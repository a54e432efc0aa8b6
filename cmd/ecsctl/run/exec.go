package run

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/envfile"
	"ecs/cmd/ecsctl/internal/terminal"
	"ecs/cmd/ecsctl/tasks"
	"ecs/proto/api"
)

// execOptions are the values of the flags of exec.
type execOptions struct {
	request  api.ExecRequest
	detach   bool
	envFiles []string
}

// Exec is `ecsctl exec`.
func Exec(e *cli.Env) *cobra.Command {
	o := new(execOptions)
	c := &cobra.Command{
		Use:   "exec [flags] ID COMMAND [ARGUMENT...]",
		Short: "Run a command in a running task and exit with its status",
		Long: `Run a command in the container of a running task, show its output as it appears, and
exit with its status. The task must accept commands (run --detach or --exec). The command
shares the task's files, network and limits, and has its user, working directory and
variables unless flags change them. It ends if its sandbox is paused or moved.

Ctrl-C, SIGTERM and SIGHUP are sent to the command's process group. A second Ctrl-C kills
the group, and a third one exits without waiting. With -it, all keys are sent to the
command; Ctrl-P Ctrl-Q detaches, and the command continues. The task continues in any case.

Exit statuses of ecsctl itself: 124 --timeout ended the command, 125 the service could not
run it, or it succeeded but its input or output did not all arrive, 126 the command can't
be executed, 127 the command does not exist.`,
		Example: `  ecsctl run -d --name box alpine:3 sleep 300
  ecsctl exec box ls /
  ecsctl exec -it box sh
  ecsctl exec -d -w /srv box python -m http.server 8000`,
		ValidArgsFunction: tasks.CompleteFirst(e),
		RunE: func(c *cobra.Command, args []string) error {
			err := o.run(c.Context(), e, args)
			if exit, ok := errors.AsType[*cli.ExitError](err); err == nil || ok && (exit.Err == nil || exit.Status != cli.ExitUsage) {
				return err
			}
			return cli.Exit(cli.ExitService, err) // any other status would look like the command's
		},
	}
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return cli.Exit(cli.ExitService, fmt.Errorf("%w (see: ecsctl exec --help)", err))
	})
	flags, r := c.Flags(), &o.request
	flags.SetInterspersed(false) // what follows the task belongs to the command
	flags.BoolVarP(&o.detach, "detach", "d", false, "start the command and exit")
	flags.BoolVarP(&r.OpenStdin, "interactive", "i", false, "send stdin to the command")
	flags.BoolVarP(&r.TTY, "tty", "t", false, "give the command a terminal")
	flags.StringVarP(&r.User, "user", "u", "", "`USER`[:group], by name or number")
	flags.StringVarP(&r.Workdir, "workdir", "w", "", "working `DIRECTORY`")
	flags.StringArrayVarP(&r.Env, "env", "e", nil, "`NAME=value` for the command; NAME alone copies it from the environment")
	flags.StringArrayVar(&o.envFiles, "env-file", nil, "`FILE` with a variable for the command on each line, as for run")
	flags.Var(cli.Duration((*time.Duration)(&r.Timeout)), "timeout", "`DURATION` after which the command's process group is killed (default: no limit)")
	return c
}

// complete adds the command to the request, and what the flags stand for.
func (o *execOptions) complete(e *cli.Env, args []string) error {
	r := &o.request
	if r.Command = args[min(1, len(args)):]; len(r.Command) > 0 && r.Command[0] == "--" { // as for kubectl
		r.Command = r.Command[1:]
	}
	t := terminal.Of(e.Stdin)
	switch {
	case len(r.Command) == 0:
		return errors.New("a task's id and a command are required (see: ecsctl exec --help)")
	case strings.HasPrefix(args[1], "-") && args[1] != "--":
		return errors.New("flags go before the task, as in: ecsctl exec -it ID sh")
	case strings.Contains(args[0], "="):
		return fmt.Errorf("%s stands in the place of the task: each variable needs an -e of its own", cli.WithoutValue(args[0]))
	case r.TTY && r.OpenStdin && !o.detach && t == nil:
		return errNoTerminal
	case r.TTY && t != nil:
		r.TTYSize = t.Size()
	}
	r.Name, r.AwaitReader = strings.ToLower(rand.Text()), !o.detach
	var err error
	r.Env, err = envfile.Read(e, o.envFiles, r.Env)
	return err
}

// run starts the command. Without --detach it then follows it to its end.
func (o *execOptions) run(ctx context.Context, e *cli.Env, args []string) error {
	if err := o.complete(e, args); err != nil {
		return err
	}
	client, err := e.Target.Client(api.WithWaitNotice(e.Console.SayWaiting),
		api.WithImageProgress(e.Console.ShowImage), api.WithWarnings(e.Console.SayWarning))
	if err != nil {
		return err
	}
	defer client.Close()
	id, err := tasks.Find(ctx, e.Console, client, args[0])
	if err != nil {
		return err
	}
	c := &command{Console: e.Console, client: client, box: client.Sandbox(id), request: o.request}
	_, err = c.box.Start(ctx, o.request)
	problem, refused := errors.AsType[*api.Problem](err)
	switch {
	case ctx.Err() != nil:
		c.abandon(ctx) // it may have started
		return context.Cause(ctx)
	case errors.Is(err, &api.Problem{Code: api.CodeNoProgram}):
		return cli.Exit(cli.ExitNoCommand, err)
	case errors.Is(err, &api.Problem{Code: api.CodeNotExecutable}):
		return cli.Exit(cli.ExitNotExecutable, err)
	case err != nil && (!refused || problem.Code == api.CodeRestarted || problem.Status >= http.StatusInternalServerError):
		return fmt.Errorf("the command may or may not have started in task %s, under the name %s: %w", id, o.request.Name, err)
	case err != nil:
		return fmt.Errorf("run a command in task %s: %w", id, cli.WithListHint(err, cli.ListsTasks))
	case o.detach:
		return nil
	}
	return c.follow(ctx, e.Interrupts)
}
