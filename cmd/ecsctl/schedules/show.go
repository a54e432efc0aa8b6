package schedules

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/access"
	"ecs/proto/api"
)

// inZone is the layout of due times, which the cluster returns in the schedule's time zone.
const inZone = "2006-01-02 15:04 -07:00"

func listCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List your schedules with their next times and last runs", Args: cli.NoArgs, Example: "  ecsctl schedules ls"}
	owner := c.Flags().String("owner", "", "the schedules of another `KEY`, or of all keys with '*'; requires the role operate")
	quiet := c.Flags().BoolP("quiet", "q", false, "print only the names")
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.ScheduleList, error) {
		all := &api.ScheduleList{Schedules: []api.Schedule{}}
		for o := (api.ScheduleListOptions{Owner: *owner, Limit: api.MaxList}); ; {
			page, err := client.Schedules(ctx, o)
			if err != nil {
				return nil, Explain(err)
			}
			if all.Schedules, o.Cursor = append(all.Schedules, page.Schedules...), page.Next; page.Next == "" {
				return all, nil
			}
		}
	}, func(all *api.ScheduleList) error {
		if !*quiet {
			return table(all.Schedules, *owner != "").Print(e.Stdout)
		}
		for _, s := range all.Schedules {
			e.Progress(s.Name)
		}
		return nil
	})
}

func table(all []api.Schedule, withOwner bool) *cli.Table {
	t := cli.NewTable("NAME", "SCHEDULE", "ZONE", "ITEMS", "ATTENTION", "NEXT", "LAST", "RESULT")
	if withOwner {
		t.Header = slices.Insert(t.Header, 1, "OWNER")
	}
	for _, s := range all {
		next, last, result := "paused", "-", "-"
		if len(s.Next) > 0 {
			next = s.Next[0].Format(inZone)
		} else if s.StoppedBecause != "" {
			next = "stopped"
		}
		if len(s.Runs) > 0 {
			last, result = s.Runs[0].Last().Format(inZone), s.Runs[0].State
		}
		attention := "-"
		if s.Attention != nil {
			attention = s.Attention.Reason
		}
		row := []string{s.Name, s.Cron, s.TimeZone, strconv.Itoa(s.Items), attention, next, last, result}
		if withOwner {
			row = slices.Insert(row, 1, access.KeyLabel(s.Owner, s.KeyName))
		}
		t.Add(row...)
	}
	return t
}

// outlook says when a schedule runs next, or why it does not.
func outlook(s *api.Schedule) string {
	switch {
	case s.StoppedBecause != "":
		return "it can't run, because " + cli.Cell(s.StoppedBecause)
	case len(s.Next) == 0:
		return "the schedule is paused until `ecsctl schedules resume " + s.Name + "`"
	}
	at := s.Next[0].Format("2006-01-02 15:04 ") + s.TimeZone
	if left := time.Until(s.Next[0]); left > 0 {
		return fmt.Sprintf("its next run is at %s, in %s", at, cli.Span(left))
	}
	return "its next run has been due since " + at
}

func showCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "show NAME",
		Short: "Show a schedule with its command, its settings, its next times and its last 20 runs",
		Args:  names(cli.ExactlyOne), Example: "  ecsctl schedules show prices"}
	owner := ownerFlag(c)
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, args []string) (*api.Schedule, error) {
		s, err := client.Schedule(ctx, api.ScheduleRef{Name: args[0], Owner: *owner})
		return s, Explain(err)
	}, func(s *api.Schedule) error { return show(e.Stdout, s) })
}

func show(w io.Writer, s *api.Schedule) error {
	sheet, yes := cli.NewSheet(w), map[bool]string{true: "yes", false: "no"}
	sheet.Line("Name", s.Name)
	sheet.Line("Schedule", s.Cron+" in "+s.TimeZone)
	if !s.SetsTZ && s.TimeZone != "UTC" {
		sheet.Line("Programs", "run in the zone of their image; store the schedule again to run them in "+s.TimeZone)
	}
	sheet.Line("State", outlook(s))
	if a := s.Attention; a != nil && a.Reason != api.ScheduleStopped {
		sheet.Line("Needs attention", a.Cause)
	}
	for _, at := range s.Next {
		sheet.Line("Next", at.Format("Mon "+inZone))
	}
	sheet.Line("Items", strconv.Itoa(s.Items))
	showProgram(sheet, s)
	showSettings(sheet, s)
	sheet.Line("Runs may overlap", yes[s.Overlap])
	sheet.Line("Webhook", yes[s.Webhook])
	sheet.Line("Stored", cli.When(s.UpdatedAt, time.Now()))
	sheet.Line("Runs with key", access.KeyLabel(cmp.Or(s.SubmittedBy, s.Owner), s.KeyName))
	if !s.KeyExpiresAt.IsZero() {
		sheet.Line("Key expires", s.KeyExpiresAt.Local().Format(inZone))
	}
	if err := sheet.Flush(); err != nil || len(s.Runs) == 0 {
		return err
	}
	runs := cli.NewTable("DUE", "RESULT", "BATCH", "DETAILS")
	for _, r := range s.Runs {
		runs.Add(r.Last().Format(inZone), r.State, cmp.Or(r.Batch, "-"), r.Details())
	}
	fmt.Fprintln(w)
	return runs.Print(w)
}
