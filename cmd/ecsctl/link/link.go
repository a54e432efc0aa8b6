// Package link is `ecsctl url`: it prints a link to a web server in a task, or revokes such links.
package link

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/tasks"
	"ecs/proto/api"
	"ecs/proto/api/attach"
)

// Command is `ecsctl url`.
func Command(e *cli.Env) *cobra.Command {
	var port uint16
	var expires time.Duration
	var revoke bool
	c := &cobra.Command{
		Use:   "url ID [PORT]",
		Short: "Print a link to a web server in a task, or revoke its links",
		Long: `Print a link with which a browser or a program reaches the HTTP server on PORT of a task.
A path may be appended to it. Everyone who has the link can use that port, until the link
expires or your key is revoked. The link to a public port (run --public-port) does not expire.

With --revoke, the command ends all links to all ports of the task, whoever has made them, and
closes their connections. That includes E2B's traffic access tokens and signed file URLs.
Later links work.

The task must accept commands (run --detach or --exec), but needs no network. If it runs, the
command connects to the port once, and says so if nothing listens there yet. For other
protocols than HTTP and WebSocket, use ecsctl forward.`,
		Example: "  ecsctl url box 5173\n  curl \"$(ecsctl url --expires 5m box 8000)api/items\"\n  ecsctl url --revoke box",
		Args: func(c *cobra.Command, args []string) error {
			if revoke && (len(args) != 1 || c.Flags().Changed("expires") || c.Flags().Changed("json")) {
				return cli.Usagef("--revoke ends the links to all ports of a task, so it takes a task's id, and no port, --expires or --json")
			} else if revoke {
				return nil
			}
			if len(args) != 2 {
				return cli.Usagef("want two arguments, a task's id and a port (see: %s --help)", c.CommandPath())
			}
			n, err := strconv.ParseUint(args[1], 10, 16)
			if port = uint16(n); err != nil || port == 0 {
				return cli.Usagef("%q is not a port: want a number from 1 to 65535", args[1])
			}
			if c.Flags().Changed("expires") && (expires < time.Second || expires > api.MaxLinkLifetime) {
				return cli.Usagef("--expires must be between 1s and %s", api.Duration(api.MaxLinkLifetime))
			}
			return nil
		},
		ValidArgsFunction: tasks.CompleteFirst(e),
	}
	c.Flags().Var(cli.Duration(&expires), "expires", "`DURATION` for which the link works (default 1h, at most 720h)")
	c.Flags().BoolVar(&revoke, "revoke", false, "end all links to the task's ports instead of printing one")
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, args []string) (*api.PortLink, error) {
		id, err := tasks.Find(ctx, e.Console, client, args[0])
		if err != nil {
			return nil, err
		}
		if revoke {
			return nil, revokeLinks(ctx, e, client, id)
		}
		link, err := client.Sandbox(id).Link(ctx, int(port), expires)
		if err != nil {
			return nil, fmt.Errorf("make a link to task %s: %w", id, cli.WithListHint(err, cli.ListsTasks))
		}
		if link.Public && expires != 0 {
			e.Say("port %d is public, so its link does not expire", port)
		}
		if why := WhyNoAnswer(ctx, client, id, port); why != "" {
			e.Say("%s", why)
		}
		return link, nil
	}, func(link *api.PortLink) error {
		if revoke {
			return e.Done("The links are revoked.")
		}
		return e.Done(cli.Printable(link.URL))
	})
}

func revokeLinks(ctx context.Context, e *cli.Env, client *api.Client, id string) error {
	if err := client.Sandbox(id).RevokeLinks(ctx); err != nil {
		return fmt.Errorf("revoke the links of task %s: %w", id, cli.WithListHint(err, cli.ListsTasks))
	}
	if t, err := client.Get(ctx, id); err == nil && !t.Finished() && len(t.Spec.PublicPorts) > 0 {
		e.Say("the task's public ports need no link, so they stay open; `ecsctl kill %s` closes them", cli.Cell(id))
	}
	return nil
}

// lookWithin is how long advice may delay a link.
const lookWithin = 5 * time.Second

// WhyNoAnswer says why a link to a port would not work now. It returns "" if it finds no reason,
// also if the cluster does not answer. It does not resume a paused sandbox.
func WhyNoAnswer(ctx context.Context, client *api.Client, id string, port uint16) string {
	ctx, cancel := context.WithTimeout(ctx, lookWithin)
	defer cancel()
	switch t, err := client.Get(ctx, id); {
	case err != nil, t.Finished():
		return ""
	case t.Paused != nil:
		return "the sandbox is paused and has no processes; the link works once it is resumed and its server is started again"
	case t.State != api.StateRunning:
		return "the task has not started yet; the link works once its server listens"
	}
	conn, err := attach.Dial(ctx, client, id, port)
	if err == nil {
		_, _ = conn.CloseWrite(), conn.Close() // without the first, the server would log a reset
	} else if errors.Is(err, &api.Problem{Code: api.CodePortClosed}) {
		return fmt.Sprintf("nothing listens on port %d yet; the link works once a server listens there, on localhost or on all addresses", port)
	}
	return ""
}
