// Command ecsctl is the command line for users and operators of ECS: it runs tasks,
// manages nodes and starts complete clusters on one machine.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"

	"ecs/internal/version"
)

// Exit statuses. `run` has more.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
	exitSignal = 128 // plus the number of the signal, as shells report it
)

func main() {
	signals := make(chan os.Signal, 2)
	guarded := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		guarded = append(guarded, syscall.SIGHUP) // the terminal was closed
	}
	background := signal.Ignored(os.Interrupt) // as a script's command with &
	signal.Notify(signals, guarded...)
	a := &app{stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, env: os.Getenv, lookupEnv: os.LookupEnv, signals: signals,
		unguard: func() { signal.Reset(guarded...) }}
	status := a.main(os.Args[1:])
	if a.fatal != 0 && (a.fatal != syscall.SIGINT || !background) {
		dieOf(a.fatal)
	}
	os.Exit(status)
}

// app is one invocation with its environment.
type app struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	env            func(string) string
	lookupEnv      lookupFunc // tells an empty variable from one that is not set
	// signals receives Ctrl-C, SIGTERM, and SIGHUP when the terminal is closed. After unguard
	// they kill the process.
	signals    <-chan os.Signal
	unguard    func()
	interrupts interrupts
	fatal      syscall.Signal // set by main: the process is to die of it instead of exiting
	raw        atomic.Bool    // the terminal is in raw mode: lines need a carriage return

	endpoint, key, secret, ca string // flags; if empty, the environment is used, then the context

	contextName string        // the flag; after useContext the context in use
	context     *savedContext // nil before useContext; empty: none is used
	chosen      bool          // by the flag
}

// exitError ends the program with a status. If err is nil, nothing more is printed.
type exitError struct {
	status int
	err    error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit status %d", e.status)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

func usage(format string, args ...any) error {
	return &exitError{exitUsage, fmt.Errorf(format, args...)}
}

// main runs the command in args and returns the exit status.
func (a *app) main(args []string) int {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	stdout, stderr := &checkedWriter{name: "stdout", to: a.stdout}, &checkedWriter{name: "stderr", to: a.stderr}
	a.stdout, a.stderr = stdout, stderr
	defer func() { a.stdout, a.stderr = stdout.to, stderr.to }()
	root := a.root()
	root.SetArgs(args)
	root.SetOut(a.stdout)
	root.SetErr(a.stderr)

	stopWatching := a.interrupts.watch(a.signals, cancel, a.unguard)
	c, err := root.ExecuteContextC(ctx)
	received := stopWatching()
	if err == nil && stdout.err() != nil {
		if err = stdout.err(); c.Name() == runName && c.Parent() == root {
			err = &exitError{exitService, err}
		}
	}
	readerGone := errors.Is(stdout.err(), syscall.EPIPE) || errors.Is(stderr.err(), syscall.EPIPE)
	status := a.report(err, received != 0, readerGone)
	// A shell ends a loop or a script after Ctrl-C only if its command died of the signal. A
	// command that runs until it is stopped has succeeded after SIGTERM.
	switch {
	case received == syscall.SIGINT, received != 0 && err != nil:
		a.fatal = received
	case readerGone:
		a.fatal = syscall.SIGPIPE
	default:
		return status
	}
	return exitSignal + int(a.fatal)
}

// report prints the error of a command and returns the exit status for it. It is silent about
// what the user has caused: an interruption, or the end of a pipe.
func (a *app) report(err error, interrupted, readerGone bool) int {
	if err == nil {
		return exitOK
	}
	status := exitFailed
	var exit *exitError
	if errors.As(err, &exit) {
		status, err = exit.status, exit.err
	}
	known := interrupted && (errors.Is(err, context.Canceled) || errors.Is(err, errInterrupted)) || readerGone && errors.Is(err, syscall.EPIPE)
	if err != nil && !known {
		a.say("%s%s", printable(message(err)), a.remedy(err))
	}
	return status
}

func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:           "ecsctl",
		Short:         "Run commands in new containers in a cluster, and manage the cluster",
		Version:       version.String(),
		Args:          none,
		RunE:          func(c *cobra.Command, _ []string) error { return c.Help() },
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetVersionTemplate("ecsctl {{.Version}}\n")
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return usage("%w (see: %s --help)", err, c.CommandPath())
	})
	flags := root.PersistentFlags()
	flags.StringVar(&a.contextName, "context", "", "use the context `NAME` (ECS_CONTEXT; see ecsctl context --help)")
	flags.StringVar(&a.endpoint, "endpoint", "", "`URLS` of control nodes, separated by commas (ECS_ENDPOINT; default "+defaultEndpoint+")")
	flags.StringVar(&a.key, "api-key", "", "API `KEY` (ECS_KEY)")
	flags.StringVar(&a.secret, "api-secret", "", "`SECRET` of the API key (ECS_SECRET)")
	flags.StringVar(&a.ca, "ca-cert", "", "`FILE` with the authority of the service's certificate, PEM; default: the system's authorities (ECS_CA_CERT)")
	root.AddCommand(a.runCommand(), a.attachCommand(), a.tasksCommand(), a.nodesCommand(), a.imagesCommand(), a.clusterCommand(), a.keysCommand(),
		a.joinCommand(), a.leaveCommand(), a.logsCommand(), a.verifyCommand(), a.loadCommand(),
		a.caCommand(), a.credsCommand(), a.devCommand(), a.depCommand(), a.statusPageCommand(), a.slaCommand(), a.doctorCommand(),
		a.versionCommand(), a.manualCommand(), a.contextCommand())
	root.AddCommand(a.dockerCommands()...)
	addExamples(root)
	a.addCompletions(root)
	return root
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Args: none,
		RunE: func(*cobra.Command, []string) error {
			fmt.Fprintln(a.stdout, "ecsctl", version.String())
			return nil
		},
	}
}

// say prints a message for people to stderr.
func (a *app) say(format string, args ...any) {
	text := fmt.Sprintf("ecsctl: "+format+"\n", args...)
	if a.raw.Load() {
		text = strings.ReplaceAll(text, "\n", "\r\n")
	}
	fmt.Fprint(a.stderr, text)
}

// group returns a command that only has subcommands.
func group(use, short string, commands ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: none,
		RunE: func(c *cobra.Command, _ []string) error {
			return usage("a subcommand is required (see: %s --help)", c.CommandPath())
		}}
	c.AddCommand(commands...)
	return c
}

// none accepts no arguments.
func none(c *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usage("unknown argument %q (see: %s --help)", withoutValue(args[0]), c.CommandPath())
	}
	return nil
}

// atLeastOne requires one or more arguments; what describes them.
func atLeastOne(what string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return usage("%s is required (see: %s --help)", what, c.CommandPath())
		}
		return nil
	}
}

// exactlyOne requires one argument; what describes it.
func exactlyOne(what string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) != 1 {
			return usage("want one argument, %s (see: %s --help)", what, c.CommandPath())
		}
		return nil
	}
}
