// Package local connects commands with the packages in ops that work on this machine's daemons
// and files.
package local

import (
	"context"
	"crypto/x509"
	"errors"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/ops/enroll"
	"ecs/ops/usage"
)

// Command completes a command that needs Linux. On other systems it has the same help and flags,
// but fails with a message that ends in hint, which may be empty.
func Command(c *cobra.Command, hint string, run func(ctx context.Context, args []string) error) *cobra.Command {
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := NeedsLinux(c, hint); err != nil {
			return err
		}
		return ExitStatus(run(c.Context(), args))
	}
	return c
}

// NeedsLinux is cli.NeedsLinux with a hint at what else the user can do.
func NeedsLinux(c *cobra.Command, hint string) error {
	err := cli.NeedsLinux(c, nil)
	if err != nil && hint != "" {
		return cli.Usagef("%w\n(%s)", err, hint)
	}
	return err
}

// ExitStatus gives a usage error of ops the exit status for usage errors.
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
