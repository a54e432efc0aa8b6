// Package schedules is `ecsctl schedules`, and has the flags with which other commands store a schedule.
package schedules

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// Command is `ecsctl schedules`.
func Command(e *cli.Env) *cobra.Command {
	return cli.Group("schedules", "Manage the batches and tasks that --schedule has stored", listCommand(e), showCommand(e),
		inputCommand(e), filesCommand(e), startCommand(e), adoptCommand(e),
		changeCommand(e, "pause", "Make schedules skip their runs; a run that has started continues", (*api.Client).PauseSchedule),
		changeCommand(e, "resume", "End the pause of schedules, without making up for skipped runs", (*api.Client).ResumeSchedule),
		changeCommand(e, "rm", "Remove schedules and their input; their runs and results remain",
			func(client *api.Client, ctx context.Context, s api.ScheduleRef) (*api.Schedule, error) {
				return nil, client.DeleteSchedule(ctx, s)
			}))
}

func ownerFlag(c *cobra.Command) *string {
	return c.Flags().String("owner", "", "the `KEY` or team:NAME that the schedule belongs to; requires the role operate")
}

// names checks the arguments of a command that takes the names of schedules.
func names(count func(what string) cobra.PositionalArgs) cobra.PositionalArgs {
	return cobra.MatchAll(count("a schedule's name"), func(_ *cobra.Command, args []string) error {
		for _, name := range args {
			if err := api.CheckName(name); err != nil {
				return cli.Exit(cli.ExitUsage, err)
			}
		}
		return nil
	})
}

// changeCommand returns a command that calls change for each name. change returns no schedule if it has removed it.
func changeCommand(e *cli.Env, verb, short string, change func(*api.Client, context.Context, api.ScheduleRef) (*api.Schedule, error)) *cobra.Command {
	c := &cobra.Command{Use: verb + " NAME...", Short: short, Example: "  ecsctl schedules " + verb + " prices", Args: names(cli.AtLeastOne)}
	owner := ownerFlag(c)
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) (faults error) {
		for _, name := range args {
			s, err := change(client, ctx, api.ScheduleRef{Name: name, Owner: *owner})
			switch err = Explain(err); {
			case errors.Is(err, &api.Problem{Code: api.CodeNotFound}), errors.Is(err, &api.Problem{Code: api.CodeStale}):
				faults = errors.Join(faults, err)
			case err != nil: // the other names would fail in the same way
				return errors.Join(faults, fmt.Errorf("stopped at schedule %s: %w", name, err))
			case s == nil:
				e.Progress(name)
			default:
				e.Progress(name + ": " + outlook(s))
			}
		}
		return faults
	})
}

func startCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "start NAME", Short: "Start an additional run now, and print its batch's id", Args: names(cli.ExactlyOne),
		Example: "  ecsctl schedules start prices\n  ecsctl schedules start prices --at 2027-01-31"}
	at := c.Flags().String("at", "", "run for this earlier `TIME`: RFC 3339, 2027-01-31T03:00 in the schedule's zone, "+
		"or a date on which it is due once")
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) (err error) {
		var b *api.Batch
		if c.Flags().Changed("at") {
			b, err = client.StartScheduleAt(ctx, args[0], *at, "")
		} else {
			b, err = client.StartSchedule(ctx, args[0], "")
		}
		if err != nil {
			return Explain(err)
		}
		if s, err := client.Schedule(ctx, api.ScheduleRef{Name: args[0]}); err == nil && s.Paused {
			e.Say("one run of %s has started, but %s", s.Name, outlook(s))
		}
		_, err = fmt.Fprintln(e.Stdout, b.ID)
		return err
	})
}

func adoptCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "adopt NAME", Short: "Make a schedule of your team run with your key",
		Long: `Take over a schedule from another key of your team, for example when its holder leaves.
The schedule keeps its input, times and last runs, and stays paused if it was.
Its webhook is dropped unless you give one with --webhook.`,
		Args: names(cli.ExactlyOne), Example: "  ecsctl schedules adopt prices"}
	url := c.Flags().String("webhook", "", cli.WebhookUsage)
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		webhook, err := e.Webhook(*url)
		if err != nil {
			return cli.Exit(cli.ExitUsage, err)
		}
		s, err := client.AdoptSchedule(ctx, args[0], api.ScheduleAdoption{Webhook: webhook})
		if cli.IsUnknownRoute(err) {
			return errors.New("this control node is too old to adopt a schedule: upgrade the cluster")
		} else if err != nil {
			return err
		}
		if s.Warning != "" {
			e.Say("warning: %s", cli.Printable(s.Warning))
		}
		e.Say("schedule %s now runs with your key; %s", s.Name, outlook(s))
		return nil
	})
}
