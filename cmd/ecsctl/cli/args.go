package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// Group returns a command that only has subcommands. It shows the first example of the first one.
func Group(use, short string, commands ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return Usagef("a subcommand is required (see: %s --help)", c.CommandPath())
		}}
	c.Example, _, _ = strings.Cut(commands[0].Example, "\n")
	c.AddCommand(commands...)
	return c
}

// NoArgs accepts no arguments.
func NoArgs(c *cobra.Command, args []string) error {
	if len(args) > 0 {
		return Usagef("unknown argument %q (see: %s --help)", WithoutValue(args[0]), c.CommandPath())
	}
	return nil
}

// AtLeastOne requires one or more arguments; what describes them.
func AtLeastOne(what string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return Usagef("%s is required (see: %s --help)", what, c.CommandPath())
		}
		return nil
	}
}

// ExactlyOne requires one argument; what describes it.
func ExactlyOne(what string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) != 1 {
			return Usagef("want one argument, %s (see: %s --help)", what, c.CommandPath())
		}
		return nil
	}
}
