package check

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/ops/check/loadtest"
)

// Load is `ecsctl load`.
func Load(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "load", Short: "Send a mix of requests at a constant rate, and print how long each kind took",
		Long: "Send a mix of requests at a constant rate, and print percentiles of each kind as tab-separated\n" +
			"values, in milliseconds. Each request is timed from when it was due, so the result shows\n" +
			"if the service is too slow for the rate. Endpoints are used in turn. If one can't be reached or\n" +
			"returns 503, another one gets the request. The exit status is 1 if a request failed.\n\n" +
			"Kinds: " + strings.Join(loadtest.Kinds(), ", ") + ".\nThe kinds run, submit and v1 start containers.",
		Args: cli.NoArgs, Example: "  ecsctl load --image busybox"}
	t := loadtest.Target{}
	f := c.Flags()
	f.Float64Var(&t.Rate, "rate", 10, "send `N` requests per second")
	cli.DurationVar(f, &t.Duration, "duration", 30*time.Second, "`DURATION` of the test")
	f.StringVar(&t.Image, "image", "ecs-demo/busybox:1", "`IMAGE` to run; it needs echo; only make demo creates the default")
	f.Uint64Var(&t.Seed, "seed", 1, "`SEED` for the order of the requests")
	mix := f.String("mix", "run=1,noop=9", "`KINDS` of requests with their weights")
	tsv := f.String("tsv", "", "also write the table to `FILE`")
	svg := f.String("svg", "", "write a plot as SVG to `FILE`")
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if t.Mix, err = loadtest.ParseMix(*mix); err != nil {
			return cli.Usagef("--mix %w", err)
		}
		if !(t.Rate > 0 && t.Rate <= 1e6) || t.Duration <= 0 {
			return cli.Usagef("--rate must be above 0 and at most 1000000, --duration above 0")
		}
		if t.Endpoints, t.Key, t.Secret, t.Roots, err = e.Target.Access(); err != nil {
			return err
		}
		report, err := loadtest.Run(c.Context(), t)
		return errors.Join(err, report.WriteTSV(e.Stdout), writeFile(*tsv, report.WriteTSV), writeFile(*svg, report.WriteSVG), loadFaults(e, report))
	}
	return c
}

// loadFaults prints the failures of each kind of request, and the endpoints whose
// requests were sent to others. It returns an error only for failed requests.
func loadFaults(e *cli.Env, r *loadtest.Report) error {
	for _, m := range r.Moves {
		e.Say("requests for %s were sent to other endpoints:%s", cli.Printable(m.From), faultLines(m.Faults))
	}
	failed := 0
	var firsts []error
	for _, row := range r.Rows {
		if row.Failed == 0 {
			continue
		}
		failed += row.Failed
		e.Say("%d of %d %s failed:%s", row.Failed, row.Requests, row.Kind, faultLines(row.Faults))
		for _, f := range row.Faults {
			firsts = append(firsts, f.First)
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d requests failed%s", failed, cli.Remedy(errors.Join(firsts...)))
	}
	return nil
}

// faultLines returns the number and the first error of each kind of failure.
func faultLines(faults []loadtest.Fault) string {
	var b strings.Builder
	for _, f := range faults {
		fmt.Fprintf(&b, "\n  %d × %s, first: %s", f.Count, cli.Cell(f.What), cli.Cell(f.First.Error()))
	}
	return b.String()
}

// writeFile writes a file, or does nothing without a name.
func writeFile(name string, write func(io.Writer) error) (err error) {
	if name == "" {
		return nil
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return write(f)
}
