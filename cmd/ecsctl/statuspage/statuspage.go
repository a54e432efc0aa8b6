// Package statuspage is `ecsctl statuspage` and `ecsctl sla`.
package statuspage

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/local"
	"ecs/internal/daemon/admin"
	"ecs/ops/enroll"
	"ecs/ops/statuspage"
)

// defaultStatusPage is where the package's service expects its settings.
const defaultStatusPage = "/etc/ecs/statuspage.yaml"

// Command is `ecsctl statuspage`.
func Command(e *cli.Env) *cobra.Command {
	return cli.Group("statuspage", "Show the cluster's state on a status page, with Pingdom and Cachet",
		statusPageStep(e, "setup", "Make Pingdom's checks, and the components and metrics of the status page", statuspage.Setup),
		statusPageStep(e, "remove", "Remove what setup made, with its history", statuspage.Remove),
		statusPageRun(e))
}

type step func(context.Context, *statuspage.Settings, http.RoundTripper, func(string)) error

func statusPageStep(e *cli.Env, verb, short string, do step) *cobra.Command {
	return &cobra.Command{Use: verb + " SETTINGS", Short: short, Example: "  ecsctl statuspage " + verb + " statuspage.yaml", Args: cli.ExactlyOne("the file with the settings"),
		RunE: func(c *cobra.Command, args []string) error {
			s, err := statusPageSettings(e, args[0])
			if err != nil {
				return err
			}
			return do(c.Context(), s, nil, e.Progress)
		}}
}

func statusPageRun(e *cli.Env) *cobra.Command {
	var dataDir string
	c := &cobra.Command{Use: "run SETTINGS", Short: "Keep the status page up to date while the control node on this machine leads",
		Args: cli.ExactlyOne("the file with the settings"), Example: "  ecsctl statuspage run statuspage.yaml"}
	c.Flags().StringVar(&dataDir, "data-dir", enroll.ControlDir, "data `DIRECTORY` of the control node")
	return local.Command(c, "the service ecs-statuspage runs it beside each control node", func(ctx context.Context, args []string) error {
		s, err := statusPageSettings(e, args[0])
		if err != nil {
			return err
		}
		control, err := admin.NewClient(dataDir).API()
		if err != nil {
			return err
		}
		defer control.Close()
		r, err := statuspage.NewRunner(s, control, nil, func(text string) { e.Say("%s", cli.Printable(text)) })
		if err != nil {
			return cli.Usagef("%s: %w", args[0], err)
		}
		return r.Run(ctx)
	})
}

// statusPageSettings reads the settings, and warns if others can read their secrets.
func statusPageSettings(e *cli.Env, path string) (*statuspage.Settings, error) {
	s, err := statuspage.Load(path)
	if err != nil {
		return nil, cli.Usagef("%w", err)
	}
	// Windows reports every file as readable by all.
	if info, err := os.Stat(path); err == nil && runtime.GOOS != "windows" && info.Mode().Perm()&0o004 != 0 {
		e.Say("every user of this machine can read the secrets in %s: run chmod o-r on it", path)
	}
	return s, nil
}

// SLA is `ecsctl sla`.
func SLA(e *cli.Env) *cobra.Command {
	var from, to, settings string
	c := &cobra.Command{Use: "sla --from TIME", Short: "Show how much of the time the cluster was available, by Pingdom's results", Args: cli.NoArgs,
		Long: `Show how much of the time the cluster was available, by Pingdom's results.

"ecsctl statuspage setup" creates two checks: one runs a test task, and one sends a request
that does nothing. The cluster counts as available while the first gets status 201, the second
gets status 200, and the difference between their durations is below service.threshold.

A TIME without a zone is in this machine's time zone.`,
		Example: "  ecsctl sla --from 2026-01-01"}
	c.Flags().StringVar(&from, "from", "", "beginning `TIME`, such as 2026-04-30 or 2026-04-30T09:00:00-05:00")
	c.Flags().StringVar(&to, "to", "", "end `TIME`, not included (default: now)")
	c.Flags().StringVar(&settings, "settings", defaultStatusPage, "`FILE` with the settings of the status page")
	json := cli.JSONFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if from == "" {
			return cli.Usagef("--from is required (see: %s --help)", c.CommandPath())
		}
		begin, err := statuspage.ParseTime(from, time.Local)
		if err != nil {
			return cli.Usagef("--from: %w", err)
		}
		end := time.Now().In(begin.Location()).Truncate(time.Second)
		if to != "" {
			if end, err = statuspage.ParseTime(to, begin.Location()); err != nil {
				return cli.Usagef("--to: %w", err)
			}
		}
		s, err := statusPageSettings(e, settings)
		if err != nil {
			return err
		}
		got, err := statuspage.Measure(c.Context(), s, nil, begin, end)
		if err != nil {
			return err
		}
		if *json {
			return cli.PrintJSON(e.Stdout, got)
		}
		return showAvailability(e.Stdout, got)
	}
	return c
}

func showAvailability(w io.Writer, a *statuspage.Availability) error {
	s := cli.NewSheet(w)
	s.Line("From", a.From.Format(time.RFC3339))
	s.Line("To", a.To.Format(time.RFC3339))
	available := "unknown, nothing was measured"
	if percent, measured := a.Percent(); measured {
		available = fmt.Sprintf("%.3f %% of the measured time", percent)
	}
	s.Line("Available", available)
	s.Line("Measured", fmt.Sprintf("%s of %s", a.Measured, a.To.Sub(a.From)))
	s.Line("Longest added time", fmt.Sprintf("less than %s", a.Threshold))
	if err := s.Flush(); err != nil || len(a.Outages) == 0 {
		return err
	}
	fmt.Fprintln(w)
	t := cli.NewTable("NOT AVAILABLE FROM", "TO", "FOR", "BECAUSE AT FIRST")
	for _, o := range a.Outages {
		t.Add(o.From.Format(time.RFC3339), o.To.Format(time.RFC3339), o.To.Sub(o.From).String(), o.Reason)
	}
	return t.Print(w)
}
