package identity

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func rotate(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "rotate",
		Short: "Replace the key that signs the tokens of tasks, without an outage",
		Long: `Replace the key that signs the tokens of tasks. The command requires the role admin.

Without a flag, it publishes a new key, which does not sign yet. Upload the keys to each service
that has a copy of them. Then --finish makes the new key sign. The old key stays published until
its tokens have expired, or until --revoke.

If the cluster makes backups, --finish and --revoke make one, because a restore of an earlier
backup would not know that the old key is retired.`,
		Args:    cli.NoArgs,
		Example: "  ecsctl identity rotate\n  ecsctl identity rotate --finish",
	}
	finish := c.Flags().Bool("finish", false, "sign with the new key, and give running tasks new tokens")
	revoke := c.Flags().Bool("revoke", false, "after --finish, stop publishing the old key at once, for a leak")
	asJSON := cli.JSONFlag(c)
	step := api.RotationBegin
	c.PreRunE = func(*cobra.Command, []string) error {
		switch {
		case *finish && *revoke:
			return cli.Usagef("--finish and --revoke are separate steps: run --finish first")
		case *finish:
			step = api.RotationFinish
		case *revoke:
			step = api.RotationRevoke
		}
		return nil
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, _ []string) error {
		id, err := client.RotateSigningKey(ctx, step)
		if err != nil {
			return fmt.Errorf("rotate the signing key: %w", explained(err))
		}
		// A backup can take long, and after a leak the operator must not wait for it to learn the next step.
		var printErr error
		if *asJSON {
			printErr = cli.PrintJSON(e.Stdout, id)
		} else {
			printErr = e.Done(cli.Printable(report(id, step, ecsctlFor(c))))
		}
		if step == api.RotationBegin {
			return printErr
		}
		if err := backUp(ctx, e, client); err != nil {
			return fmt.Errorf("the key is rotated, but a restore could bring the old one back until "+
				"`ecsctl cluster backup now` succeeds: %w", err)
		}
		return printErr
	})
}

// report says what a step has done, and what the operator has to do next.
func report(id *api.Identity, step, ecsctl string) string {
	signing := keyIn(id, api.KeySigning).JWK.ID
	retired := keyIn(id, api.KeyRetired)
	upload := uploadSteps(id, ecsctl)
	switch {
	case step == api.RotationBegin:
		return fmt.Sprintf("The new key %s is published, and %s still signs. Now %s\n"+
			"Services cache keys, so wait some minutes. Then run:\n  %s identity rotate --finish",
			keyIn(id, api.KeyNext).JWK.ID, signing, upload, ecsctl)
	case retired.State != "":
		return fmt.Sprintf("The key %s signs, and running tasks get new tokens. The old key is published until %s.\n"+
			"A service with a copy trusts it until the next upload. After that time, %s",
			signing, timeText(retired.Until), upload)
	default:
		return fmt.Sprintf("The key %s signs, and the old key is no longer published.\n"+
			"A service with a copy trusts it until the next upload. Now %s", signing, upload)
	}
}

// keyIn returns the key in a state. Of several retired keys, it returns the one that is published longest.
func keyIn(id *api.Identity, state string) api.SigningKey {
	var found api.SigningKey
	for _, key := range id.Keys {
		if key.State == state && !key.Until.Before(found.Until) {
			found = key
		}
	}
	return found
}

// uploadSteps returns the end of a sentence, and the commands that update the copies which the cluster knows about.
func uploadSteps(id *api.Identity, ecsctl string) string {
	lines := []string{"upload the keys to each service that has a copy:", "  " + ecsctl + " identity keys >jwks.json"}
	if id.GoogleProvider != "" {
		lines = append(lines, "  "+updateProvider(id)+" --jwk-json-path=jwks.json")
	}
	if folder, ok := s3Folder(id); ok {
		lines = append(lines, command("  aws s3 cp jwks.json %s", folder+api.JWKSPath))
	} else if !id.DefaultIssuer {
		lines = append(lines, "If "+id.Issuer+api.JWKSPath+" is a copy, replace it with that file.")
	}
	return strings.Join(lines, "\n")
}

// backUp makes a backup if the cluster makes backups into its store.
func backUp(ctx context.Context, e *cli.Env, client *api.Client) error {
	cluster, err := client.Cluster(ctx)
	if err != nil {
		return err
	}
	if cluster.Backups == nil || cluster.Backups.Off != "" {
		return nil // A restore without backups in a store makes a new key.
	}
	made, err := client.BackUp(ctx)
	if err != nil {
		return err
	}
	e.Say("stored the backup %s, which knows that the old key is retired", made.ID)
	return nil
}
