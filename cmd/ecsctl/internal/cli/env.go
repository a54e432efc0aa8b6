// Package cli owns what the commands of ecsctl share: the standard streams, the choice of a
// cluster and its client, tables, signals and exit statuses.
//
// It builds on every system and imports no command. Each command's package provides
// functions of the type Command, and package main lists them in a Program.
package cli

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"ecs/proto/api"
)

// Env holds the streams, variables and cluster of one invocation of ecsctl. Tests replace its parts.
type Env struct {
	*Console
	Vars       Vars
	Target     *Target
	Interrupts *Interrupts
}

// NewEnv returns the Env of an invocation whose flags are not parsed yet.
func NewEnv(console *Console, vars Vars, interrupts *Interrupts) *Env {
	return &Env{Console: console, Vars: vars, Target: &Target{vars: vars}, Interrupts: interrupts}
}

// Vars looks up an environment variable, as os.LookupEnv does.
type Vars func(name string) (value string, set bool)

// Get returns the value of a variable, or "" if it is not set.
func (v Vars) Get(name string) string {
	value, _ := v(name)
	return value
}

// Pick returns the first that is not empty: a flag's value, a variable's value, or a default.
func (v Vars) Pick(flag, name, otherwise string) string {
	return cmp.Or(flag, v.Get(name), otherwise)
}

// Call sets the RunE of a command that works with the cluster. RunE creates a client, runs the callback, and closes the client. Flag checks
// that should come before connecting belong in the command's PreRunE.
func Call(e *Env, c *cobra.Command, do func(ctx context.Context, client *api.Client, args []string) error) *cobra.Command {
	c.RunE = func(c *cobra.Command, args []string) error {
		client, err := e.Target.Client(api.WithWaitNotice(e.Console.SayWaiting),
			api.WithImageProgress(e.Console.ShowImage), api.WithWarnings(e.Console.SayWarning),
			api.WithNotice(e.Console.SayOnce))
		if err != nil {
			return err
		}
		defer client.Close()
		return do(c.Context(), client, args)
	}
	return c
}

// Show is Call for a command that prints one answer of the cluster. It adds the flag --json,
// which prints the answer as JSON. Without that flag, forPeople prints it.
func Show[T any](e *Env, c *cobra.Command, ask func(ctx context.Context, client *api.Client, args []string) (T, error), forPeople func(T) error) *cobra.Command {
	asJSON := JSONFlag(c)
	return Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		answer, err := ask(ctx, client, args)
		switch {
		case err != nil:
			return err
		case *asJSON:
			return PrintJSON(e.Stdout, answer)
		}
		return forPeople(answer)
	})
}

// JSONFlag adds the flag --json to a command.
func JSONFlag(c *cobra.Command) *bool { return c.Flags().Bool("json", false, "print JSON") }
