package dep

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
)

func depLogs(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "logs FILE MACHINE", Short: "Print what a machine has written to its serial port",
		Long: "Print the last megabyte that a machine has written to its serial port. It has the messages of the\n" +
			"boot and of the start-up script, so it shows why a machine has not joined the cluster. The machine\n" +
			"must be running. `ecsctl dep inspect` lists the names of the machines.",
		Example: "  ecsctl dep logs deployment.json ecs-control-first"}
	c.Args = func(c *cobra.Command, args []string) error {
		if len(args) != 2 {
			return cli.Usagef("want two arguments: %s, and the name of a machine, which `ecsctl dep inspect` shows (see: %s --help)", deploymentFile, c.CommandPath())
		}
		return nil
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		// Stdout has only the machine's output, so that it can be saved or searched.
		_, m, err := deploymentTelling(c.Context(), e, args[0], func(line string) { e.Say("%s", cli.Printable(line)) })
		if err != nil {
			return err
		}
		text, err := m.Console(c.Context(), args[1])
		if err != nil {
			return err
		}
		_, err = fmt.Fprintln(e.Stdout, cli.Printable(strings.TrimSuffix(text, "\n")))
		return err
	}
	return c
}
