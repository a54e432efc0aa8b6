package cli

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"ecs/internal/version"
)

// Command builds a command, with its subcommands, for one invocation.
type Command func(*Env) *cobra.Command

// Section is the commands under one heading of `ecsctl --help`. Commands in a section without a
// title are listed last.
type Section struct {
	Title    string
	Commands []Command
}

// Program is all commands of ecsctl.
type Program []Section

// Main runs the program with the arguments, streams and signals of this process, and exits.
func (p Program) Main() {
	signals := make(chan os.Signal, 2)
	guarded := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		guarded = append(guarded, syscall.SIGHUP) // the terminal was closed
	}
	background := signal.Ignored(os.Interrupt) // a script has started ecsctl with &
	signal.Notify(signals, guarded...)
	e := NewEnv(&Console{Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}, os.LookupEnv,
		NewInterrupts(signals, func() { signal.Reset(guarded...) }))
	status, fatal := p.Run(e, os.Args[1:])
	if fatal != 0 && (fatal != syscall.SIGINT || !background) {
		dieOf(fatal)
	}
	os.Exit(status)
}

// Run runs the command that args name, prints its error, and returns its exit status. If fatal
// is not 0, the process should die of that signal instead of exiting.
func (p Program) Run(e *Env, args []string) (status int, fatal syscall.Signal) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	stdout, stderr := &checkedWriter{name: "stdout", to: e.Stdout}, &checkedWriter{name: "stderr", to: e.Stderr}
	e.shareTerminal(stdout, stderr)
	e.Stdout, e.Stderr = stdout, stderr
	defer func() { e.Stdout, e.Stderr = stdout.to, stderr.to }()
	root := p.rootFor(e, args)
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)

	stopWatching := e.Interrupts.watch(cancel)
	c, err := root.ExecuteContextC(ctx)
	received := stopWatching()
	if err == nil && stdout.err() != nil {
		if err = stdout.err(); c.CommandPath() == "ecsctl run" { // the status 1 could be mistaken for the status of the task's program
			err = Exit(ExitService, err)
		}
	}
	readerGone := errors.Is(stdout.err(), errBrokenPipe) || errors.Is(stderr.err(), errBrokenPipe)
	status = report(e, err, received != 0, readerGone)
	// After Ctrl-C, a shell ends a loop or a script only if the command has died of the signal.
	// After SIGTERM, a command that runs until it is stopped has succeeded.
	switch {
	case received == syscall.SIGINT, received != 0 && err != nil:
		fatal = received
	case readerGone:
		fatal = syscall.SIGPIPE
	default:
		return status, 0
	}
	return exitSignal + int(fatal), fatal
}

// report prints the error of a command and returns the exit status for it. It prints nothing
// about what the user has caused: an interruption, or a pipe that nobody reads any more.
func report(e *Env, err error, interrupted, readerGone bool) int {
	if err == nil {
		return ExitOK
	}
	status := ExitFailed
	if exit, ok := errors.AsType[*ExitError](err); ok {
		status, err = exit.Status, exit.Err
	}
	expected := interrupted && (errors.Is(err, context.Canceled) || errors.Is(err, ErrInterrupted)) || readerGone && errors.Is(err, errBrokenPipe)
	if err != nil && !expected {
		e.Say("%s%s", Printable(message(err)), e.Target.Remedy(err))
	}
	return status
}

// Root builds the command ecsctl with all commands below it.
func (p Program) Root(e *Env) *cobra.Command { return p.rootFor(e, nil) }

// rootFor builds only as much of the command tree as the arguments need, because building all of it would delay every command. If the first
// argument names a command, the commands after it and the completions are left out.
func (p Program) rootFor(e *Env, args []string) *cobra.Command {
	root := &cobra.Command{
		Use:           "ecsctl",
		Short:         "Run commands in new containers in a cluster, and manage the cluster",
		Example:       "  ecsctl dev up\n  ecsctl run alpine:3 echo hello\n  ecsctl ps",
		Version:       version.String(),
		Args:          NoArgs,
		RunE:          func(c *cobra.Command, _ []string) error { return c.Help() },
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetVersionTemplate("ecsctl {{.Version}}\n")
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return Usagef("%w (see: %s --help)", err, c.CommandPath())
	})
	e.Target.declare(root.PersistentFlags())
	defer warnOfRepeatedFiles(e.Console, root)
	for _, section := range p {
		if section.Title != "" {
			root.AddGroup(&cobra.Group{ID: section.Title, Title: section.Title + ":"})
		}
		for _, build := range section.Commands {
			c := build(e)
			c.GroupID = section.Title
			root.AddCommand(c)
			if len(args) > 0 && args[0] == c.Name() {
				return root
			}
		}
	}
	addCompletions(e, root)
	return root
}
