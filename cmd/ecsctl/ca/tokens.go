package ca

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/local"
	"ecs/cmd/ecsctl/nodes"
	"ecs/internal/pki/clusterfiles"
	"ecs/ops/enroll"
	"ecs/proto/api"
)

func caToken(e *cli.Env) *cobra.Command {
	var role string
	var ttl time.Duration
	var uses int
	c := &cobra.Command{Use: "token", Short: "Create a join token and print it (requires an admin key and a control node with --ca-key)", Args: cli.NoArgs,
		Example: "  ecsctl ca token --role agent --uses 10"}
	c.Flags().StringVar(&role, "role", "", "`ROLE` of the nodes that may use the token: control or agent")
	cli.DurationVar(c.Flags(), &ttl, "ttl", api.DefaultTokenTTL, "`DURATION` for which the token is valid, at most a year")
	c.Flags().IntVar(&uses, "uses", 1, "`N` nodes may join with the token, at most 1000")
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.IssuedToken, error) {
		t, err := client.MakeToken(ctx, api.TokenRequest{Role: role, TTL: api.Duration(ttl), Uses: uses})
		if err != nil {
			return nil, fmt.Errorf("create a join token: %w", err)
		}
		return t, nil
	}, func(t *api.IssuedToken) error {
		fmt.Fprintln(e.Stdout, t.Token)
		who := "one " + t.Role
		if t.Uses > 1 {
			who = fmt.Sprintf("%d nodes with the role %s", t.Uses, t.Role)
		}
		e.Say("valid for %s, until %s", who, t.ExpiresAt.Local().Format(time.DateTime))
		return nil
	})
}

func caTokens(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "tokens", Short: "List join tokens, including used and expired ones, without their secrets (requires an admin key)", Args: cli.NoArgs, Example: "  ecsctl ca tokens"}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.TokenList, error) {
		list, err := client.Tokens(ctx)
		if err != nil {
			return nil, fmt.Errorf("list join tokens: %w", err)
		}
		return &api.TokenList{Tokens: list}, nil
	}, func(list *api.TokenList) error {
		t := cli.NewTable("ID", "ROLE", "STATE", "AGE", "BY", "USES", "NODE")
		for _, v := range list.Tokens {
			uses, users := "", v.Node
			if v.Uses > 1 {
				var used []string
				if v.Nodes != nil {
					used = *v.Nodes
				}
				uses, users = fmt.Sprintf("%d of %d", len(used), v.Uses), strings.Join(used, ",")
			}
			t.Add(v.ID[:min(len(v.ID), 12)], v.Role, v.State, cli.Age(v.CreatedAt, time.Now()), v.CreatedBy, uses, users)
		}
		return t.Print(e.Stdout)
	})
}

func caWithdraw(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "withdraw ID", Short: "Make a join token invalid; ID is printed by `ecsctl ca tokens` (requires an admin key)", Args: cli.ExactlyOne("the id of a token"),
		Example: "  ecsctl ca withdraw f675b1a2c0d3"}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		t, err := client.WithdrawToken(ctx, args[0])
		if err != nil {
			return fmt.Errorf("withdraw join token %s: %w", args[0], cli.WithListHint(err, cli.ListsTokens))
		}
		fmt.Fprintf(e.Stdout, "%s %s\n", cli.Cell(t.ID), cli.Cell(t.State))
		return nil
	})
}

func caRequest(e *cli.Env) *cobra.Command {
	var token, role string
	c := &cobra.Command{Use: "request OUT", Short: "Get a new node's certificate and keys with a join token, and write them to the directory OUT", Args: cli.ExactlyOne("a directory for the node's files"),
		Example: "  ecsctl ca request node-1 --role agent"}
	c.Flags().StringVar(&token, "token", "", "join `TOKEN` (ECS_JOIN_TOKEN)")
	c.Flags().StringVar(&role, "role", api.NodeAgent, "`ROLE` of the node: control or agent, the same as the token's")
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		if role != api.NodeAgent && role != api.NodeControl {
			return cli.Usagef("--role %q: want %s or %s", role, api.NodeControl, api.NodeAgent)
		}
		access := local.Access(e)
		if access.Token, err = enroll.ParseToken(e.Vars.Pick(token, "ECS_JOIN_TOKEN", "")); err != nil {
			return local.ExitStatus(err)
		}
		places := clusterfiles.In(args[0])
		got, err := access.Admit(c.Context(), enroll.Node{Role: role, Files: places})
		if err != nil {
			return local.ExitStatus(err)
		}
		fmt.Fprintf(e.Stdout, "%s  for %s %s of cluster %s\njoin through %s\n", places.Cert,
			cli.Cell(role), cli.Cell(got.Node), cli.Cell(got.Cluster), cli.Cell(strings.Join(got.Join, ",")))
		return nil
	}
	return c
}

func caRevoke(e *cli.Env) *cobra.Command {
	var r api.RevocationRequest
	var role string
	c := &cobra.Command{Use: "revoke", Short: "Revoke one certificate, or all certificates of a node", Args: cli.NoArgs, Example: "  ecsctl ca revoke --node agent-1"}
	c.Flags().StringVar(&r.Node, "node", "", "revoke all current certificates of `NODE`, by id or name")
	c.Flags().StringVar(&role, "role", "", "`ROLE` of the node, control or agent, if a machine has both")
	c.Flags().StringVar(&r.Serial, "serial", "", "revoke the certificate with this `SERIAL` number, hexadecimal, as printed by openssl x509 -serial")
	c.Flags().BoolVar(&r.Force, "force", false, "also accept a node that the cluster does not know; --node is then the id in its certificate")
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, _ []string) (err error) {
		if r.Node, err = nodes.ID(ctx, client, r.Node, role); err != nil {
			return fmt.Errorf("revoke a certificate: %w", cli.WithListHint(err, cli.ListsMembers))
		}
		v, err := client.RevokeCertificate(ctx, r)
		if err != nil {
			return fmt.Errorf("revoke a certificate: %w", cli.WithListHint(err, cli.ListsMembers))
		}
		fmt.Fprintln(e.Stdout, "revoked "+cli.Cell(cmp.Or(v.Node, v.Serial)))
		return nil
	})
}

func caRevoked(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "revoked", Short: "List the revoked certificates", Args: cli.NoArgs, Example: "  ecsctl ca revoked"}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.RevocationList, error) {
		list, err := client.Revocations(ctx)
		if err != nil {
			return nil, fmt.Errorf("list revoked certificates: %w", err)
		}
		return &api.RevocationList{Revocations: list}, nil
	}, func(list *api.RevocationList) error {
		t := cli.NewTable("NODE", "SERIAL", "AGE", "BY")
		for _, v := range list.Revocations {
			t.Add(v.Node, v.Serial, cli.Age(v.RevokedAt, time.Now()), v.RevokedBy)
		}
		return t.Print(e.Stdout)
	})
}
