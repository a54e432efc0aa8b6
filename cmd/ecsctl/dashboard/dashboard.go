// Package dashboard implements `ecsctl dashboard`.
package dashboard

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// Command is `ecsctl dashboard`.
func Command(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "dashboard", Short: "Open the dashboard in a browser, signed in with your key", Args: cli.NoArgs,
		Long: "Open the dashboard in a browser, signed in with your key.\n\n" +
			"The command also prints the link, which works once and for a minute. The variable BROWSER\n" +
			"chooses the browser. On a machine without a desktop, the link is only printed.",
		Example: "  ecsctl dashboard\n  ecsctl dashboard --no-browser"}
	printOnly := c.Flags().Bool("no-browser", false, "only print the link")
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, _ []string) error {
		link, err := client.DashboardURL(ctx)
		if p, ok := errors.AsType[*api.Problem](err); ok && p.Code == api.CodeNotFound {
			return errors.New("this cluster's version has no links to its dashboard; open a control node's address in a browser, and sign in with your key and secret")
		}
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintln(e.Stdout, link); err != nil {
			return err
		}
		argv := browserCommand(e.Vars, runtime.GOOS, link)
		if *printOnly || argv == nil {
			e.Say("open this link in a browser within a minute; it works once")
			return nil
		}
		// ecsctl does not wait for the program, because that may be the browser itself.
		browser := exec.Command(argv[0], argv[1:]...)
		if err := browser.Start(); err != nil {
			return fmt.Errorf("can't start a browser (%w); open the link yourself within a minute, or set BROWSER", err)
		}
		e.Say("if no browser opens, open this link yourself within a minute")
		return browser.Process.Release()
	})
}

// browserCommand returns the command line that opens a link, or nil if the machine has no desktop.
func browserCommand(vars cli.Vars, system, link string) []string {
	chosen := vars.Get("BROWSER")
	if _, err := exec.LookPath(chosen); err == nil { // its path may contain spaces
		return []string{chosen, link}
	}
	if system != "windows" {
		chosen, _, _ = strings.Cut(chosen, ":") // by convention, the variable may list several commands
	}
	switch words := strings.Fields(chosen); {
	case slices.Contains(words, "%s"):
		words[slices.Index(words, "%s")] = link
		return words
	case len(words) > 0:
		return append(words, link)
	case system == "darwin":
		return []string{"open", link}
	case system == "windows":
		return []string{"rundll32", "url.dll,FileProtocolHandler", link}
	case vars.Get("DISPLAY") != "" || vars.Get("WAYLAND_DISPLAY") != "":
		return []string{"xdg-open", link}
	}
	return nil
}
