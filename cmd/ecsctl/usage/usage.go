// Package usage is `ecsctl usage`.
package usage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// Command is `ecsctl usage`.
func Command(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "usage", Short: "Show the tasks, CPU time, memory and stored bytes of each team or key, by day", Args: cli.NoArgs,
		Long: "Show the tasks, CPU time, memory and stored bytes of each team or key, by day of UTC. An attempt is counted\n" +
			"when it ends. Memory is in GiB times seconds, and the used memory is each attempt's peak. Operators see\n" +
			"all owners, and other keys see their own.",
		Example: "  ecsctl usage --totals --days 30\n  ecsctl usage --owner team:crawlers\n  ecsctl usage --csv"}
	var o api.UsageOptions
	c.Flags().StringVar(&o.Owner, "owner", "", "only this `OWNER`: team:NAME, or the id or name of a key without a team")
	c.Flags().IntVar(&o.Days, "days", 90, "the last `N` days, including today; at most 90")
	c.Flags().BoolVar(&o.Totals, "totals", false, "only the sum over those days")
	csv, json := c.Flags().Bool("csv", false, "print CSV"), cli.JSONFlag(c)
	c.PreRunE = func(*cobra.Command, []string) error {
		if *csv && *json {
			return cli.Usagef("use only one of --csv and --json")
		}
		if o.Days < 1 {
			return cli.Usagef("--days %d: want 1 or more", o.Days)
		}
		return nil
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, _ []string) error {
		if *csv {
			return explainOldNode(client.UsageCSV(ctx, o, e.Stdout))
		}
		report, err := client.Usage(ctx, o)
		if err != nil {
			return explainOldNode(err)
		}
		if *json {
			return cli.PrintJSON(e.Stdout, report)
		}
		return table(report).Print(e.Stdout)
	})
}

func explainOldNode(err error) error {
	if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
		return errors.New("this control node is too old to count usage: upgrade the cluster")
	}
	return err
}

func table(report *api.UsageReport) *cli.Table {
	t := cli.NewTable("OWNER", "DAY", "TASKS", "CPU RESERVED", "CPU USED", "MEMORY RESERVED", "MEMORY USED", "DELETED EARLY", "STORED")
	withGPUs := slices.ContainsFunc(report.Owners, func(o api.OwnerUsage) bool { return o.Total.GPUSeconds > 0 })
	if withGPUs {
		t.Header = append(t.Header, "GPU TIME")
	}
	for _, o := range report.Owners {
		owner, stored := o.Owner, cli.BytesText(o.StoredBytes)
		if o.Name != "" {
			owner += " (" + cli.Shorten(o.Name, 24) + ")"
		}
		if o.MaxStored > 0 {
			stored += " of " + cli.BytesText(int64(o.MaxStored))
		}
		if o.DefaultPauseBytes > 0 {
			stored += " (and " + cli.BytesText(o.DefaultPauseBytes) + " paused by default)"
		}
		add := func(day string, f api.UsageFigures, stored string) {
			row := []string{owner, day, strconv.FormatInt(f.Tasks, 10),
				fmt.Sprintf("%.1f s", f.ReservedCPUSeconds), fmt.Sprintf("%.1f s", f.UsedCPUSeconds),
				fmt.Sprintf("%.1f GiB-s", f.ReservedGiBSeconds), fmt.Sprintf("%.1f GiB-s", f.UsedGiBSeconds),
				strconv.FormatInt(f.DeletedEarly, 10), stored}
			if withGPUs {
				row = append(row, fmt.Sprintf("%.1f s", f.GPUSeconds))
			}
			t.Add(row...)
		}
		for _, d := range o.Days {
			add(d.Day, d.UsageFigures, "")
		}
		add("total", o.Total, stored)
	}
	return t
}
