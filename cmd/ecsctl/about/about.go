// Package about is the commands that describe ecsctl itself: its version and its manual pages.
package about

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/version"
)

// Version is `ecsctl version`.
func Version(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Args: cli.NoArgs,
		Example: "  ecsctl version",
		RunE: func(*cobra.Command, []string) error {
			fmt.Fprintln(e.Stdout, "ecsctl", version.String())
			return nil
		},
	}
}

// Manual writes the manual pages for packages and `make install`.
func Manual(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "manual DIR", Short: "Write the manual page of every command into a directory", Hidden: true, Args: cli.ExactlyOne("a directory")}
	c.RunE = func(c *cobra.Command, args []string) error {
		root := c.Root()
		root.DisableAutoGenTag = true // it would contain the date, and builds would differ
		if err := doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "ECS " + version.String(), Manual: "ECS"}, args[0]); err != nil {
			return fmt.Errorf("write the manual pages: %w", err)
		}
		return nil
	}
	return c
}
