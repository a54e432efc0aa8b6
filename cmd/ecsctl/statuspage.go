package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/spf13/cobra"

	"ecs/internal/daemon/admin"
	"ecs/ops/statuspage"
)

// defaultStatusPage is where the package's service expects its settings.
const defaultStatusPage = "/etc/ecs/statuspage.yaml"

func (a *app) statusPageCommand() *cobra.Command {
	return group("statuspage", "Show the cluster's state on a status page, with Pingdom and Cachet",
		a.statusPageStep("setup", "Make Pingdom's checks, and the components and metrics of the status page", statuspage.Setup),
		a.statusPageStep("remove", "Remove what setup made, with its history", statuspage.Remove),
		a.statusPageRun())
}

type statusPageStep func(context.Context, *statuspage.Settings, http.RoundTripper, func(string)) error

func (a *app) statusPageStep(verb, short string, do statusPageStep) *cobra.Command {
	return &cobra.Command{Use: verb + " SETTINGS", Short: short, Args: exactlyOne("the file with the settings"),
		RunE: func(c *cobra.Command, args []string) error {
			s, err := a.statusPageSettings(args[0])
			if err != nil {
				return err
			}
			return do(c.Context(), s, nil, func(text string) { fmt.Fprintln(a.stdout, printable(text)) })
		}}
}

func (a *app) statusPageRun() *cobra.Command {
	var dataDir string
	c := &cobra.Command{Use: "run SETTINGS", Short: "Keep the status page up to date while the control node on this machine leads",
		Args: exactlyOne("the file with the settings")}
	c.Flags().StringVar(&dataDir, "data-dir", dataDirs[0], "data `DIRECTORY` of the control node")
	c.RunE = func(c *cobra.Command, args []string) error {
		s, err := a.statusPageSettings(args[0])
		if err != nil {
			return err
		}
		local, err := admin.NewClient(dataDir).API()
		if err != nil {
			return err
		}
		defer local.Close()
		r, err := statuspage.NewRunner(s, local, nil, func(text string) { a.say("%s", printable(text)) })
		if err != nil {
			return usage("%s: %w", args[0], err)
		}
		return r.Run(c.Context())
	}
	return c
}

// statusPageSettings reads the settings, and warns if others can read their secrets.
func (a *app) statusPageSettings(path string) (*statuspage.Settings, error) {
	s, err := statuspage.Load(path)
	if err != nil {
		return nil, usage("%w", err)
	}
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o004 != 0 {
		a.say("every user of this machine can read the secrets in %s: run chmod o-r on it", path)
	}
	return s, nil
}

func (a *app) slaCommand() *cobra.Command {
	var from, to, settings string
	c := &cobra.Command{Use: "sla --from TIME", Short: "Show how much of the time the cluster was available, by Pingdom's results", Args: none,
		Long: `Show how much of the time the cluster was available, by Pingdom's results.

It was available when a test task was answered with 201, a request that does nothing with
200, and the task took less than service.threshold longer than that request.
"ecsctl statuspage setup" makes the checks for this.

A TIME without a zone is one of this machine's time zone.`}
	c.Flags().StringVar(&from, "from", "", "beginning `TIME`, such as 2026-04-30 or 2026-04-30T09:00:00-05:00")
	c.Flags().StringVar(&to, "to", "", "end `TIME`, not included (default: now)")
	c.Flags().StringVar(&settings, "settings", defaultStatusPage, "`FILE` with the settings of the status page")
	json := asJSON(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if from == "" {
			return usage("--from is required (see: %s --help)", c.CommandPath())
		}
		begin, err := statuspage.ParseTime(from, time.Local)
		if err != nil {
			return usage("--from: %w", err)
		}
		end := time.Now().In(begin.Location()).Truncate(time.Second)
		if to != "" {
			if end, err = statuspage.ParseTime(to, begin.Location()); err != nil {
				return usage("--to: %w", err)
			}
		}
		s, err := a.statusPageSettings(settings)
		if err != nil {
			return err
		}
		got, err := statuspage.Measure(c.Context(), s, nil, begin, end)
		if err != nil {
			return err
		}
		if *json {
			return printJSON(a.stdout, got)
		}
		return showAvailability(a.stdout, got)
	}
	return c
}

func showAvailability(w io.Writer, a *statuspage.Availability) error {
	s := newSheet(w)
	s.line("From", a.From.Format(time.RFC3339))
	s.line("To", a.To.Format(time.RFC3339))
	available := "unknown, nothing was measured"
	if percent, measured := a.Percent(); measured {
		available = fmt.Sprintf("%.3f %% of the measured time", percent)
	}
	s.line("Available", available)
	s.line("Measured", fmt.Sprintf("%s of %s", a.Measured, a.To.Sub(a.From)))
	s.line("Longest added time", fmt.Sprintf("less than %s", a.Threshold))
	if err := s.w.Flush(); err != nil || len(a.Outages) == 0 {
		return err
	}
	fmt.Fprintln(w)
	t := &table{header: []string{"NOT AVAILABLE FROM", "TO", "FOR", "BECAUSE AT FIRST"}}
	for _, o := range a.Outages {
		t.add(o.From.Format(time.RFC3339), o.To.Format(time.RFC3339), o.To.Sub(o.From).String(), o.Reason)
	}
	return t.print(w)
}
