package schedules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/crontab"
	"ecs/proto/api"
)

// cancelWithin limits the request that discards an upload which has broken off.
const cancelWithin = 5 * time.Second

// Flags are the flags with which ecsctl run and ecsctl batch run store a schedule.
type Flags struct {
	api.Timing
	Replace bool
	set     *pflag.FlagSet
	crons   []string // the different values of --schedule
}

// cronValue is the value of --schedule.
type cronValue Flags

func (v *cronValue) String() string { return v.Cron }

func (v *cronValue) Type() string { return "string" }

func (v *cronValue) Set(cron string) error {
	v.Cron, v.crons = cron, slices.Compact(append(v.crons, cron))
	return nil
}

// Declare declares the flags.
func (f *Flags) Declare(set *pflag.FlagSet) {
	f.set = set
	set.Var((*cronValue)(f), "schedule",
		"run at the times of a `CRON` expression such as '0 3 * * *', instead of now; needs --name, and replaces your schedule of that name")
	set.StringVar(&f.TimeZone, "time-zone", "", "`ZONE` of --schedule and of its programs, such as Europe/Berlin (default UTC)")
	set.BoolVar(&f.Overlap, "overlap", false, "start a scheduled run even if the previous one has not finished, instead of skipping it")
	set.BoolVar(&f.Replace, "replace", false, "let --schedule replace a schedule that runs with another key of your team")
}

// Request returns the request that stores a batch as the schedule.
func (f *Flags) Request(batch api.BatchRequest) api.ScheduleRequest {
	return api.ScheduleRequest{Timing: f.Timing, BatchRequest: batch, Replace: f.Replace}
}

// Given reports whether the command is to store a schedule.
func (f *Flags) Given() bool { return f.set.Changed("schedule") }

// Check refuses a bad expression or zone, and the command's other flags if a schedule cannot honour them.
func (f *Flags) Check() error {
	if !f.Given() {
		if f.Replace {
			return errors.New("--replace needs --schedule, because it replaces only schedules")
		}
		if f.set.Changed("time-zone") || f.Overlap {
			return errors.New("--time-zone and --overlap need --schedule, as in --schedule '0 3 * * *'")
		}
		return nil
	}
	if len(f.crons) > 1 {
		return errors.New("--schedule can be given only once: list the times, as in '0 3,15 * * *', " +
			"or store a second schedule with another name")
	}
	if _, err := crontab.Zone(f.TimeZone); err != nil {
		return fmt.Errorf("--time-zone: %w", err)
	}
	if err := crontab.CheckNew(f.Cron); err != nil {
		return fmt.Errorf("--schedule: %w", err)
	}
	if !f.set.Changed("name") {
		return errors.New("--schedule needs --name, by which you later find the schedule and its results")
	}
	for _, name := range []string{"interactive", "tty", "exec", "idle", "public-port", "port-host", "key"} {
		if f.set.Changed(name) {
			return fmt.Errorf("--%s can't be used with --schedule, whose runs start later and without this command", name)
		}
	}
	for _, name := range []string{"json", "tag", "unordered", "fields"} {
		if f.set.Changed(name) {
			return fmt.Errorf("--schedule prints no results: give --%s to `ecsctl batch results NAME` later", name)
		}
	}
	if outputs, _ := f.set.GetStringArray("output"); slices.ContainsFunc(outputs, func(value string) bool { return strings.Contains(value, ":") }) {
		return errors.New("--schedule copies nothing to this machine: write --output PATH, and use `ecsctl batch results --output PATH:LOCAL NAME` later")
	}
	return nil
}

// Complete follows the request that has returned s. It calls send with the ID of the upload if the schedule waits for files,
// and then says when the schedule runs.
func Complete(ctx context.Context, e *cli.Env, client *api.Client, s *api.Schedule, send func(upload string) error) (err error) {
	if s.Warning != "" {
		e.Say("warning: %s", cli.Printable(s.Warning))
	}
	replaced := s.Replaced
	if s.Upload != "" {
		err = upload(ctx, client, s.Upload, send)
		if errors.Is(err, &api.Problem{Code: api.CodeScheduleExists}) { // a team-mate was faster
			return err
		}
		if err != nil {
			return fmt.Errorf("the files of schedule %s can't be sent, so repeat this command; any earlier schedule of that name stays until they have arrived: %w", s.Name, err)
		}
		if s, err = client.Schedule(ctx, api.ScheduleRef{Name: s.Name}); err != nil {
			return fmt.Errorf("the schedule is stored, but can't be shown: %w", err)
		}
	}
	e.Say("schedule %s is stored with %s; %s", s.Name, cli.Count(s.Items, "item"), outlook(s))
	if replaced != "" {
		e.Say("it replaces %s", cli.Cell(replaced))
	}
	return nil
}

// upload sends the files of a schedule, and discards them if that fails.
func upload(ctx context.Context, client *api.Client, id string, send func(upload string) error) error {
	if err := send(id); err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelWithin)
		defer cancel()
		_, _ = client.CancelBatch(ctx, id) // otherwise the cluster discards them within an hour
		return err
	}
	// An upload that is complete is no longer among the batches.
	_, err := client.Batch(ctx, id, 0)
	if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
		return nil
	}
	return cmp.Or(err, errors.New("the upload was cancelled"))
}

// Explain names the cause if a request has failed because the control node knows no schedules.
func Explain(err error) error {
	if cli.IsUnknownRoute(err) {
		return errors.New("this control node is too old for schedules: upgrade the cluster")
	}
	return err
}
