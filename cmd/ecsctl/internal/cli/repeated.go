package cli

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// warnOfRepeatedFiles makes each single-valued file or directory flag of c and its subcommands warn if it is repeated with a different
// value. The last value still wins, because aliases and scripts rely on that.
func warnOfRepeatedFiles(console *Console, c *cobra.Command) {
	watch := func(f *pflag.Flag) {
		_, watched := f.Value.(oneFile)
		if kind, _ := pflag.UnquoteUsage(f); !watched && f.Value.Type() == "string" && slices.Contains([]string{"FILE", "DIRECTORY", "PROGRAM"}, kind) {
			f.Value = oneFile{f.Value, f, console}
		}
	}
	c.Flags().VisitAll(watch)
	c.PersistentFlags().VisitAll(watch)
	for _, below := range c.Commands() {
		warnOfRepeatedFiles(console, below)
	}
}

type oneFile struct {
	pflag.Value
	flag    *pflag.Flag
	console *Console
}

// Set implements pflag.Value. The warning omits the values, in case the user has passed a secret instead of a file name.
func (v oneFile) Set(name string) error {
	if v.flag.Changed && name != v.String() {
		v.console.Say("warning: --%s takes one value, so only the last one is used", v.flag.Name)
	}
	return v.Value.Set(name)
}
