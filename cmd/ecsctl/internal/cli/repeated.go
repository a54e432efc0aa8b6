package cli

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// warnOfRepeatedFiles makes each flag below c that takes one file or directory say so if it gets another. The
// last one still wins, because aliases and scripts rely on that.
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

// Set implements pflag.Value. The warning leaves out the values, in case one is a secret instead of its file.
func (v oneFile) Set(name string) error {
	if v.flag.Changed && name != v.String() {
		v.console.Say("warning: --%s takes one value, so only the last one is used", v.flag.Name)
	}
	return v.Value.Set(name)
}
