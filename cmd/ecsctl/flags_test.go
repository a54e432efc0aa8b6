package main

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ecs/test/harness/flags"
)

func TestReleasedCommandsAndFlagsStay(t *testing.T) {
	flags.Check(t, "ecsctl", flagsOf(ecsctl.Root(invoke(nil).Env)))
}

// flagsOf returns a command with its flags, and its subcommands. Flags that the
// subcommands inherit are marked with a star.
func flagsOf(c *cobra.Command) []flags.Flag {
	all := []flags.Flag{{Name: c.CommandPath()}}
	for _, alias := range c.Aliases {
		all = append(all, flags.Flag{Name: c.Parent().CommandPath() + " " + alias})
	}
	visit := func(before string) func(*pflag.Flag) {
		return func(f *pflag.Flag) {
			one := flags.Flag{Name: before + " --" + f.Name, Alone: f.NoOptDefVal != "", Set: f.Value.Set}
			all = append(all, one)
			if f.Shorthand != "" {
				one.Name = before + " -" + f.Shorthand
				all = append(all, one)
			}
		}
	}
	c.PersistentFlags().VisitAll(visit(c.CommandPath() + " *"))
	c.LocalNonPersistentFlags().VisitAll(visit(c.CommandPath()))
	for _, below := range c.Commands() {
		all = append(all, flagsOf(below)...)
	}
	return all
}
