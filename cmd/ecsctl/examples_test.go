package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// TestEveryCommandHasAnExample also reads the arguments of every example that calls ecsctl.
func TestEveryCommandHasAnExample(t *testing.T) {
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Example == "" && !c.Hidden {
			t.Errorf("%s has no example", c.CommandPath())
		}
		for line := range strings.Lines(c.Example) {
			line, _, _ = strings.Cut(strings.TrimSpace(line), "#")
			if strings.HasPrefix(line, "ecsctl ") && !strings.ContainsAny(line, "|'") {
				checkExample(t, strings.Fields(line)[1:])
			}
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(ecsctl.Root(invoke(nil).Env))
}

func checkExample(t *testing.T, args []string) {
	t.Helper()
	c, rest, err := ecsctl.Root(invoke(nil).Env).Find(args)
	if err == nil {
		err = c.ParseFlags(rest)
	}
	if err == nil && c.Args != nil {
		err = c.Args(c, c.Flags().Args())
	}
	if err != nil {
		t.Errorf("ecsctl %s: %v", strings.Join(args, " "), err)
	}
}
