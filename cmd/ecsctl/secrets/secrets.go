// Package secrets has the commands that store, list and remove the secrets of a team or key.
package secrets

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/task/secretform"
	"ecs/proto/api"
)

// Command builds ecsctl secrets.
func Command(e *cli.Env) *cobra.Command {
	c := cli.Group("secrets", "Store secrets in the cluster, which tasks then use by name", set(e), list(e), remove(e))
	c.Aliases = []string{"secret"} // as in docker and gh
	return c
}

func list(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "ls", Aliases: []string{"list"}, Short: "List your team's secrets, without their values", Args: cli.NoArgs,
		Example: "  ecsctl secrets ls"}
	owner := c.Flags().String("owner", "", "list the secrets of `OWNER`: team:NAME, the id or name of a key without a team, or '*' for all; requires the role admin")
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.SecretList, error) {
		list, err := client.Secrets(ctx, *owner)
		if err != nil {
			return nil, fmt.Errorf("list secrets: %w", explained(err))
		}
		return list, nil
	}, func(list *api.SecretList) error {
		t := cli.NewTable("NAME", "OWNER", "SENT AS", "HOSTS", "VERSION", "UPDATED", "BY")
		for _, s := range list.Secrets {
			t.Add(s.Name, s.Owner, sentAs(&s), strings.Join(s.Hosts, ","), strconv.FormatInt(s.Version, 10), cli.Age(s.UpdatedAt, time.Now())+" ago", s.UpdatedBy)
		}
		return t.Print(e.Stdout)
	})
}

// sentAs says how a secret reaches a program or a host.
func sentAs(s *api.Secret) string {
	switch name, _, _ := strings.Cut(s.Header, ":"); {
	case len(s.Hosts) == 0:
		return "variable"
	case s.BasicUser != "":
		return "password of " + s.BasicUser
	default:
		return "header " + name
	}
}

func remove(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "rm NAME...", Aliases: []string{"remove", "delete"}, Short: "Remove secrets", Args: cli.AtLeastOne("the name of a secret"),
		Long: `Remove secrets. A running program keeps the value in its variable, but its task cannot be
retried. If the secret has hosts, the requests of running tasks to these hosts fail from now on.`,
		Example: "  ecsctl secrets rm API_TOKEN", ValidArgsFunction: cli.CompleteSecrets(e)}
	owner := c.Flags().String("owner", "", "remove secrets of `OWNER`: team:NAME, or the id or name of a key without a team; requires the role admin")
	c.PreRunE = func(_ *cobra.Command, names []string) error {
		for _, name := range names {
			if err := secretform.CheckName(name); err != nil {
				return cli.Usagef("nothing was removed, because each name %w", err)
			}
		}
		return nil
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, names []string) error {
		var failed []error
		for _, name := range names {
			err := client.RemoveSecret(ctx, name, *owner)
			if err == nil {
				e.Progress(name)
				continue
			}
			failed = append(failed, fmt.Errorf("remove %s: %w", name, explained(err)))
			if !cli.IsRefusal(err) || cli.IsUnknownRoute(err) { // the other names would fail in the same way
				break
			}
		}
		return errors.Join(failed...)
	})
}

// explained replaces the answer of a cluster that lacks the routes for secrets.
func explained(err error) error {
	if cli.IsUnknownRoute(err) {
		return errors.New("the cluster is too old to store secrets: upgrade it, or pass the value with `ecsctl run --secret-env`")
	}
	return err
}
