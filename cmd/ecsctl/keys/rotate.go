package keys

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func keysRotate(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "rotate KEY", Short: "Give a key a new secret, and print key:secret",
		Args: cobra.MatchAll(cli.ExactlyOne("a key"), refuseTeam),
		Long: "Give a key a new secret. The key keeps its id, its expiry and all that it owns. The old secret ends\n" +
			"at once, or after --overlap, together with the sessions, links and join tokens that were made with it.\n" +
			"A secret from an earlier rotation ends at once.\n\n" +
			"An admin can rotate every key. Keys with the role run or operate can rotate themselves, but only with\n" +
			"their present secret.",
		Example: "  ecsctl keys rotate crawler --overlap 1h\n  ecsctl keys rotate \"$ECS_KEY\""}
	overlap := cli.DurationVar(c.Flags(), new(time.Duration), "overlap", 0,
		"`DURATION` for which the old secret still works, up to 30d (default: it ends at once)")
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, args []string) (*api.Key, error) {
		id := args[0] // a key that may not list keys names itself, and the cluster resolves that
		if found, err := findKey(ctx, client, id); err == nil {
			id = found.ID
		} else if !errors.Is(err, &api.Problem{Code: api.CodeForbidden}) {
			return nil, err
		}
		k, err := client.RotateKey(ctx, id, api.KeyRotation{Overlap: api.Duration(*overlap)})
		if errors.As(err, new(*api.Uncertain)) {
			err = fmt.Errorf("%w; if the key has a new secret, that is lost, and an admin must rotate the key again", err)
		}
		if err != nil {
			return nil, fmt.Errorf("rotate key %s: %w", args[0], byKeyFlags(explainOldCluster(err)))
		}
		return k, nil
	}, func(k *api.Key) error {
		if _, err := fmt.Fprintf(e.Stdout, "%s:%s\n", k.ID, k.Secret); err != nil {
			return fmt.Errorf("the key is rotated, but its secret is lost, so an admin must rotate it again: %w", err)
		}
		e.Say("the secret is not shown again: the cluster stores only its hash")
		if k.OverlapUntil.IsZero() {
			e.Say("the old secret has ended, with the sessions, links and join tokens that were made with it")
		} else {
			e.Say("the old secret works until %s", deadlineText(k.OverlapUntil, time.Now()))
		}
		sayExpiry(e, k)
		if _, own, _, _, err := e.Target.Access(); err == nil && own == k.ID {
			e.Say("ecsctl itself uses this key: put the new secret into ECS_SECRET, or into your context")
		}
		return nil
	})
}

// explainOldCluster replaces the error for a route about keys that the cluster does not have.
func explainOldCluster(err error) error {
	if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) && !strings.Contains(err.Error(), "no such key") {
		return errors.New("this needs a newer cluster, so upgrade that first")
	}
	return err
}
