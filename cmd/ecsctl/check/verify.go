package check

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/ops/check/verify"
)

// Verify is `ecsctl verify`.
func Verify(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "verify", Short: "Call every operation of the API once and check the responses",
		Long: "Call every v1 and v2 operation of each endpoint once, and print one line for each. The exit status\n" +
			"is 1 if a response was not as described in the API. The command runs a few tasks, and drains a node\n" +
			"only with --drain. It skips operations that the key's role does not allow, and waits if a rate limit\n" +
			"of the key is reached.",
		Args: cli.NoArgs, Example: "  ecsctl verify --image busybox"}
	image := c.Flags().String("image", "ecs-demo/busybox:1", "`IMAGE` to run; it needs sh, echo, sleep and cat; only make demo creates the default")
	drain := c.Flags().Bool("drain", false, "also drain a node, and undrain it at once")
	c.RunE = func(c *cobra.Command, _ []string) error {
		list, key, secret, roots, err := e.Target.Access()
		if err != nil {
			return err
		}
		var failed []error
		for _, endpoint := range list {
			target := verify.Target{Endpoint: endpoint, Key: key, Secret: secret, Roots: roots, Image: *image, Drain: *drain}
			if err := verify.Run(c.Context(), target, PrintResult(e.Stdout)); err != nil {
				failed = append(failed, fmt.Errorf("%s: %w", endpoint, err))
			}
		}
		return errors.Join(failed...)
	}
	return c
}

// PrintResult returns a function that prints one line for each result of verify.Run.
func PrintResult(w io.Writer) func(verify.Result) {
	return func(r verify.Result) {
		verdict, why := "ok", ""
		switch {
		case errors.Is(r.Err, verify.ErrSkipped):
			verdict, why = "skip", strings.TrimPrefix(r.Err.Error(), verify.ErrSkipped.Error())
		case r.Err != nil:
			verdict, why = "FAIL", ": "+r.Err.Error()
		}
		fmt.Fprintf(w, "%-4s %7s  %-22s %s%s\n", verdict, r.Took.Round(time.Millisecond), r.Operation, r.What, strings.ReplaceAll(cli.Printable(why), "\n", " "))
	}
}
