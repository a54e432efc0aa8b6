// Package batch is `ecsctl batch`: it runs one command for each line of an input, prints the
// items' output in the order of that input, and lists, changes, repeats, cancels and deletes batches.
package batch

import (
	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// Command is `ecsctl batch`.
func Command(e *cli.Env) *cobra.Command {
	return cli.Group("batch", "Run one command for each line of a file, and manage such batches",
		runCommand(e), listCommand(e), showCommand(e), resultsCommand(e), retryCommand(e),
		updateCommand(e), pauseCommand(e), resumeCommand(e), cancelCommand(e), removeCommand(e))
}

// ended returns how many items have their result.
func ended(c api.BatchCounts) int { return c.Succeeded + c.Failed + c.Cancelled }

// items writes a number of items.
func items(n int) string { return cli.Count(n, "item") }
