package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ecs/proto/api"
)

// Group returns a command that only has subcommands. Its help shows the first example of its first subcommand.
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

// AtLeastOne requires one or more arguments. The given text describes them in the usage error.
func AtLeastOne(what string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return Usagef("%s is required (see: %s --help)", what, c.CommandPath())
		}
		return nil
	}
}

// ExactlyOne requires one argument. The given text describes it in the usage error.
func ExactlyOne(what string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) != 1 {
			return Usagef("want one argument, %s (see: %s --help)", what, c.CommandPath())
		}
		return nil
	}
}

// duration is a flag's value that also accepts a number alone, as seconds. That is what the
// flags of docker and kubectl take.
type duration struct{ value *time.Duration }

// Duration returns a pflag.Value that parses a duration, or a number of seconds, into the given variable.
func Duration(value *time.Duration) pflag.Value { return duration{value} }

// DurationVar declares a flag for a Duration with a default, and returns value.
func DurationVar(flags *pflag.FlagSet, value *time.Duration, name string, usual time.Duration, usage string) *time.Duration {
	*value = usual
	flags.Var(Duration(value), name, usage)
	return value
}

// String implements pflag.Value.
func (d duration) String() string {
	if d.value == nil || *d.value == 0 {
		return ""
	}
	return d.value.String()
}

// Type implements pflag.Value.
func (d duration) Type() string { return "duration" }

// Set implements pflag.Value.
func (d duration) Set(text string) (err error) {
	if seconds, notNumber := strconv.Atoi(text); notNumber == nil {
		text = fmt.Sprint(seconds, "s")
	}
	if *d.value, err = api.ParseDuration(text); err != nil {
		return errors.New("want a duration such as 30s, 5m, 1h30m or 7d")
	}
	return nil
}
