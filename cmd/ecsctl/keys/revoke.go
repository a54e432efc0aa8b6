package keys

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func keysRevoke(e *cli.Env) *cobra.Command {
	c := revokeCommand(e, findKey)
	c.Use, c.Args = "revoke KEY", cobra.MatchAll(cli.ExactlyOne("a key"), refuseTeam)
	c.Short = "Revoke a key by its id or name, at once and permanently, and list what depends on it"
	c.Long = c.Short + ".\n\n" +
		"The key's schedules stop. Its unfinished work gets no more stored secrets, identity tokens or stored registry\n" +
		"credentials, so work that uses any of these starts no more attempts. The command lists that work, and says how\n" +
		"a team-mate continues it. Other work continues unless you add --stop."
	c.Example = "  ecsctl keys revoke --dry-run crawler\n  ecsctl keys revoke --stop 8c29be1cc67ddcb952afbba1146f68e3"
	return c
}

// revokeCommand returns a command without a name, which revokes the key that find returns for its argument.
func revokeCommand(e *cli.Env, find func(context.Context, *api.Client, string) (*api.Key, error)) *cobra.Command {
	c := new(cobra.Command)
	stop := c.Flags().Bool("stop", false, "also kill the tasks and batches that this key has submitted, "+
		"and drop their webhooks; those of its team's other keys continue")
	dryRun := c.Flags().Bool("dry-run", false, "only list what depends on the key")
	var isLastAdmin bool
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, args []string) (*api.Key, error) {
		k, err := find(ctx, client, args[0])
		if err != nil {
			return nil, err
		}
		if *dryRun {
			if k.Dependents, err = client.KeyDependents(ctx, k.ID); err != nil {
				return nil, fmt.Errorf("list what depends on key %s: %w", args[0], explainOldCluster(err))
			}
			isLastAdmin, err = isOnlyAdmin(ctx, client, k)
			return k, err
		}
		revoke := client.RevokeKey
		if *stop {
			revoke = client.RevokeKeyAndStop
		}
		if k, err = revoke(ctx, k.ID); err != nil {
			return nil, fmt.Errorf("revoke key %s: %w", args[0], cli.WithListHint(err, cli.ListsKeys))
		}
		return k, nil
	}, func(k *api.Key) error {
		switch id, s := cli.Cell(k.ID), k.Stopped; {
		case *dryRun && !k.RevokedAt.IsZero():
			fmt.Fprintf(e.Stdout, "%s is already revoked\n", id)
		case isLastAdmin:
			fmt.Fprintf(e.Stdout, "%s is the only admin key, so create another one before you revoke it\n", id)
		case *dryRun:
			fmt.Fprintf(e.Stdout, "%s would be revoked; nothing was changed\n", id)
		case s != nil:
			const text = "%s revoked, and its work is stopped (tasks: %d, batches: %d, waiting webhooks: %d)\n"
			fmt.Fprintf(e.Stdout, text, id, s.Tasks, s.Batches, s.Webhooks)
		default:
			fmt.Fprintf(e.Stdout, "%s revoked; its tasks continue%s (ecsctl tasks ls --owner %[1]s)\n", id, exception(k))
		}
		if k.Dependents == nil {
			e.Say("warning: the cluster is too old to list what depends on the key, such as its schedules, which stop")
		} else {
			printDependents(e.Stdout, k)
		}
		if !*dryRun && k.Stopped == nil {
			// The advice has the id, because a new key may get the name.
			e.Say("to end its tasks, batches and webhooks, run: ecsctl keys revoke --stop %s", cli.Cell(k.ID))
		}
		return nil
	})
}

// exception completes the statement that the tasks of a revoked key continue.
func exception(k *api.Key) string {
	if k.Dependents == nil || k.Dependents.Withheld.Count() == 0 {
		return ""
	}
	return ", except as listed below"
}

// isOnlyAdmin reports whether the cluster would refuse to revoke a key because no other admin key is valid.
func isOnlyAdmin(ctx context.Context, client *api.Client, k *api.Key) (bool, error) {
	isValidAdmin := func(k api.Key) bool {
		return k.Role == api.RoleAdmin && k.Issuer == "" && k.RevokedAt.IsZero() && !k.Expired
	}
	if !isValidAdmin(*k) {
		return false, nil
	}
	keys, err := client.Keys(ctx)
	if err != nil {
		return false, fmt.Errorf("look for another admin key: %w", err)
	}
	return !slices.ContainsFunc(keys, func(other api.Key) bool { return other.ID != k.ID && isValidAdmin(other) }), nil
}

// printDependents prints what depends on a key, with what to do about each kind.
func printDependents(w io.Writer, k *api.Key) {
	d, empty := k.Dependents, true
	section := func(title string, items []string) {
		if len(items) == 0 {
			return
		}
		empty = false
		fmt.Fprintln(w, title)
		for _, item := range items {
			fmt.Fprintln(w, "  "+cli.Cell(item))
		}
	}
	if d.Work != (api.StoppedWork{}) && k.Stopped == nil {
		const text = "tasks: %d, batches: %d, waiting webhooks: %d"
		section("Unfinished work, which --stop ends:",
			[]string{fmt.Sprintf(text, d.Work.Tasks, d.Work.Batches, d.Work.Webhooks)})
	}
	if d.Withheld.Count() > 0 && k.Stopped == nil {
		empty = false
		printWithheld(w, d.Withheld, k.Team != "")
	}
	if k.Team != "" {
		section("Schedules that stop until a team-mate runs `ecsctl schedules adopt NAME`:", d.Schedules)
	} else {
		section("Schedules that stop:", d.Schedules)
	}
	section("Keys that it has created or rotated, also through other keys; they stay valid, so rotate or revoke them:",
		describeKeys(d.Keys))
	section("Secrets that it could read; replace them with `ecsctl secrets set`:", d.Secrets)
	section("Registries for which it has stored credentials; replace them with `ecsctl images login`:", d.Logins)
	if d.JoinTokens > 0 {
		section("Join tokens that end with it:", []string{fmt.Sprint(d.JoinTokens, " open")})
	}
	if k.Team != "" {
		section("No other key can use these, until the team "+cli.Cell(k.Team)+" gets a new key:", describeOwned(d.Unreachable))
	} else if k.RevokedAt.IsZero() {
		section("No other key can ever use these; to keep them, use `ecsctl keys rotate` instead:",
			describeOwned(d.Unreachable))
	} else {
		section("No other key can ever use these:", describeOwned(d.Unreachable))
	}
	if empty {
		fmt.Fprintln(w, "Nothing else depends on the key.")
	}
	if k.Role == api.RoleAdmin {
		fmt.Fprintln(w, "As an admin it could reach every team's secrets through a key that it created or rotated. "+
			"The audit log shows whether it did.")
	}
}

func describeKeys(keys []api.DependentKey) (lines []string) {
	for _, k := range keys {
		facts := []string{"role " + k.Role}
		if k.Team != "" {
			facts = append(facts, "team "+k.Team)
		}
		lines = append(lines, fmt.Sprintf("%s (%s)", strings.TrimSpace(k.ID+" "+k.Name), strings.Join(facts, ", ")))
	}
	return lines
}

func describeOwned(u *api.Unreachable) (lines []string) {
	if u == nil {
		return nil
	}
	add := func(kind string, names []string) {
		for _, name := range names {
			lines = append(lines, kind+" "+name)
		}
	}
	add("secret", u.Secrets)
	add("image", u.Images)
	add("sandbox", u.Sandboxes)
	add("schedule", u.Schedules)
	return lines
}
