package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ecs/test/harness/flags"
)

func TestReleasedCommandsAndFlagsStay(t *testing.T) {
	flags.Check(t, "ecsctl", flagsOf(ecsctl.Root(invoke(nil).Env)))
}

func TestEveryDurationTakesDays(t *testing.T) {
	for _, f := range flagsOf(ecsctl.Root(invoke(nil).Env)) {
		if f.Set != nil && f.Set("36h") == nil && f.Set("1d12h") != nil {
			t.Errorf("%s refuses days: declare it with cli.DurationVar", f.Name)
		}
	}
}

func TestNoRepeatedFlagDropsAFileSilently(t *testing.T) {
	for command, warns := range map[string]bool{
		"ps --ca-cert a --ca-cert b": true, "ps --ca-cert a --ca-cert a": false, "load --tsv a --tsv b": true, "ca init --dir a --dir b": true,
		"run --env-file a --env-file b": false, "batch run --input a --input b": false,
	} {
		i := invoke(nil)
		if status := i.Run(strings.Fields(command + " --help")); status != 0 || strings.Contains(i.Err.String(), "only the last one is used") != warns {
			t.Errorf("%s: got %q with status %d", command, i.Err.String(), status)
		}
	}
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
