package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/local"
	"ecs/internal/daemon/admin"
	"ecs/ops/enroll"
	"ecs/proto/api"
)

func clusterAdminKey(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "admin-key", Args: cli.NoArgs,
		Short: "Create an admin key as root on a control node, and print key:secret",
		Long: "Run this command as root on a control node if you have lost the last admin key. It needs no\n" +
			"API key, and changes no other key. The cluster must have a leader.",
		Example: "  ecsctl cluster admin-key"}
	dataDir := c.Flags().String("data-dir", enroll.ControlDir, "data `DIRECTORY` of the control node")
	name := c.Flags().String("name", "recovery", "`NAME` that describes the key in lists")
	return local.Command(c, "", func(ctx context.Context, _ []string) error {
		control, err := enroll.FindControl(ctx, *dataDir)
		if err != nil {
			return err
		}
		if control.About.Awaits != nil {
			return cli.Usagef("this control node is in no cluster: run the command on one that is, or run `ecsctl cluster init`")
		}
		key, err := createAdminKey(ctx, *dataDir, *name)
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintf(e.Stdout, "%s:%s\n", key.ID, key.Secret); err != nil {
			return fmt.Errorf("print the new key %s, which you should revoke: %w", key.ID, err)
		}
		e.Say("the secret is not shown again: the cluster stores only its hash")
		return nil
	})
}

// createAdminKey creates an admin key through the admin socket of the control node with that data directory.
// Only the returned key has the secret.
func createAdminKey(ctx context.Context, dataDir, name string) (*api.Key, error) {
	client, err := admin.NewClient(dataDir).API()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	key, err := client.MakeKey(ctx, api.KeyRequest{Role: api.RoleAdmin, Name: name})
	if problem, ok := errors.AsType[*api.Problem](err); ok && problem.Code == api.CodeNoLeader {
		return nil, errors.New("no key was created, because the cluster has no leader: start a majority of the " +
			"control nodes, or run `ecsctl cluster recover` if they are permanently lost")
	}
	if err != nil {
		return nil, fmt.Errorf("create an admin key: %w", err)
	}
	return key, nil
}
