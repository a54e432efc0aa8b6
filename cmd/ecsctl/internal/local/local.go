// Package local connects commands with the packages in ops that work on this machine's daemons
// and files.
package local

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"runtime"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/ops/enroll"
	"ecs/ops/usage"
)

// Command sets the RunE of a command that needs Linux, and mentions the requirement in the help. On other systems the command has the same
// flags, but fails with a message that ends with the given hint, which may be empty.
func Command(c *cobra.Command, hint string, run func(ctx context.Context, args []string) error) *cobra.Command {
	c.Long = cmp.Or(c.Long, c.Short+".") + "\n\nThis command needs Linux."
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := NeedsLinux(c, hint); err != nil {
			return err
		}
		return ExitStatus(run(c.Context(), args))
	}
	return c
}

// NeedsLinux returns a usage error unless ecsctl runs on Linux. The hint says what else the user
// can do. A command calls it directly if only some of its flags need the local daemons.
func NeedsLinux(c *cobra.Command, hint string) error {
	if runtime.GOOS == "linux" {
		return nil
	}
	if hint != "" {
		hint = "\n(" + hint + ")"
	}
	return cli.Usagef("`%s` needs Linux, because it works with the daemons of ECS on this machine: run it on a Linux machine%s", c.CommandPath(), hint)
}

// ExitStatus makes ecsctl exit with status 2 if a package in ops has reported a usage error.
func ExitStatus(err error) error {
	if wrong, ok := errors.AsType[*usage.Error](err); ok {
		return cli.Exit(cli.ExitUsage, wrong)
	}
	return err
}

// Access returns the control nodes that flags and variables name for a new node. It ignores
// contexts, which belong to the user and not to the machine.
func Access(e *cli.Env) enroll.Access {
	a := enroll.Access{Endpoints: e.Target.Endpoints(), Defaulted: e.Vars.Pick(e.Target.Endpoint, "ECS_ENDPOINT", "") == ""}
	if file := e.Vars.Pick(e.Target.CACert, "ECS_CA_CERT", ""); file != "" {
		a.Roots = func() (*x509.CertPool, error) { return cli.ReadRoots(file) }
	}
	return a
}
