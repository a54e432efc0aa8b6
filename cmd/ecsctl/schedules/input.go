package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/terminal"
	"ecs/internal/text"
	"ecs/proto/api"
)

func inputCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "input NAME", Short: "Print the items of your schedule as JSON Lines, without their secrets",
		Args: names(cli.ExactlyOne), Example: "  ecsctl schedules input prices"}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		lines := json.NewEncoder(text.ReadableJSON(e.Stdout))
		lines.SetEscapeHTML(false)
		for cursor := ""; ; {
			page, err := client.ScheduleInput(ctx, args[0], cursor)
			if err != nil {
				return explainInput(err)
			}
			for _, item := range page.Items {
				if err := lines.Encode(item); err != nil {
					return err
				}
			}
			if cursor = page.Next; cursor == "" {
				return nil
			}
		}
	})
}

func filesCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "files NAME", Short: "Write the files of your schedule to stdout as a tar",
		Args: names(cli.ExactlyOne), Example: "  ecsctl schedules files prices | tar tv"}
	item := c.Flags().Int("item", 0, "if the items have files of their own, include those of the item with this `INDEX`, from 0")
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		if terminal.Columns(cli.FileOf(e.Stdout)) > 0 {
			return cli.Usagef("a tar is not for a terminal: add `>files.tar` or `| tar tv`")
		}
		tar, err := client.ScheduleFiles(ctx, args[0], *item)
		if err != nil {
			return explainInput(err)
		}
		defer tar.Close()
		if _, err := io.Copy(e.Stdout, tar); err != nil {
			return fmt.Errorf("the tar is incomplete: %w", err)
		}
		return nil
	})
}

func explainInput(err error) error {
	if cli.IsUnknownRoute(err) {
		return errors.New("this control node is too old to return the input of a schedule: upgrade the cluster")
	}
	return err
}
