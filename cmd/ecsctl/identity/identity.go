// Package identity has the commands for the tokens with which tasks prove their owner to other services. They show and
// rotate the signing keys, and print the commands that make a cloud trust those keys.
package identity

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/access"
	"ecs/proto/api"
)

// Command builds ecsctl identity.
func Command(e *cli.Env) *cobra.Command {
	return cli.Group("identity", "Let tasks use Google Cloud, AWS and other services without stored keys",
		show(e), keys(e), setup(e), rotate(e))
}

func show(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:     "show",
		Short:   "Show the issuer, the subject and the signing keys of your tasks' tokens",
		Args:    cli.NoArgs,
		Example: "  ecsctl identity show\n  ecsctl identity show --team crawlers",
	}
	team := c.Flags().String("team", "", "show the subject of the team `NAME`; requires the role admin")
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if !c.Flags().Changed("team") {
			return nil
		}
		return checkTeam(*team)
	}
	ask := func(ctx context.Context, client *api.Client, _ []string) (*api.Identity, error) {
		return fetch(ctx, client, *team)
	}
	return cli.Show(e, c, ask, func(id *api.Identity) error { return printIdentity(e, id) })
}

func printIdentity(e *cli.Env, id *api.Identity) error {
	sheet := cli.NewSheet(e.Stdout)
	sheet.Line("Issuer", id.Issuer)
	sheet.Line("Subject", id.Subject)
	sheet.Line("Google provider", id.GoogleProvider)
	sheet.Line("AWS role", id.AWSRole)
	for _, key := range id.Keys {
		state := key.State
		if !key.Until.IsZero() {
			state += ", published until " + timeText(key.Until)
		}
		sheet.Line("Key", key.JWK.ID+" ("+state+")")
	}
	return sheet.Flush()
}

func keys(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:     "keys",
		Short:   "Print the public keys as a JSON Web Key Set, for services that cannot reach the cluster",
		Args:    cli.NoArgs,
		Example: "  ecsctl identity keys\n  ecsctl identity keys | tee jwks.json",
	}
	ask := func(ctx context.Context, client *api.Client, _ []string) (api.JWKS, error) {
		id, err := fetch(ctx, client, "")
		if err != nil {
			return api.JWKS{}, err
		}
		return id.JWKS(), nil
	}
	return cli.Show(e, c, ask, func(set api.JWKS) error { return cli.PrintJSON(e.Stdout, set) })
}

// fetch returns the identity of a team, or that of the caller if team is empty.
func fetch(ctx context.Context, client *api.Client, team string) (*api.Identity, error) {
	owner := ""
	if team != "" {
		owner = access.TeamOwner(team)
	}
	id, err := client.Identity(ctx, owner)
	if err != nil {
		return nil, fmt.Errorf("read the identity: %w", explained(err))
	}
	return id, nil
}

func checkTeam(name string) error {
	if err := access.CheckTeam(name); err != nil {
		return cli.Usagef("--team %q: %w", name, err)
	}
	return nil
}

// explained replaces the response of a cluster that lacks the routes for identities.
func explained(err error) error {
	if cli.IsUnknownRoute(err) {
		return errors.New("the cluster is too old to give tasks tokens, so upgrade it first")
	}
	return err
}

func timeText(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }
