package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/access"
	"ecs/proto/api"
)

func keysUpdate(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "update KEY", Short: "Change the expiry, limits and quotas of a key; running tasks continue",
		Args: cli.ExactlyOne("a key"),
		Long: "Change the expiry, limits and quotas of a key. KEY is its id, its name, or team:NAME for the quotas\n" +
			"of a team, which all its keys share. Running tasks continue.",
		Example: "  ecsctl keys update crawler --max-running 20 --max-cpus 8 --max-memory 16GiB --max-run 1h\n" +
			"  ecsctl keys update team:ci --networks none --registries 127.0.0.1:5000 --capabilities none --weight 2\n" +
			"  ecsctl keys update agent --hosts 'packages.example.com,*.example.org,github.com:22'\n" +
			"  ecsctl keys update team:agents --isolation gvisor\n" +
			"  ecsctl keys update crawler --max-running none --registries any --rate default\n" +
			"  ecsctl keys update crawler --expires 90d"}
	change := ceilingFlags(c.Flags())
	change.limitFlags(c.Flags())
	change.flag(c.Flags(), "expires", access.FieldExpiry,
		"`DURATION` from now after which the key expires, even if it has expired before; never: no expiry", lifeOrNever)
	c.PreRunE = func(_ *cobra.Command, _ []string) error {
		if len(change) == 0 {
			return cli.Usagef("nothing to change: name at least one limit, such as --max-running 20")
		}
		return nil
	}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, args []string) (*api.Key, error) {
		k, err := findKey(ctx, client, args[0])
		if err != nil {
			return nil, err
		}
		if _, team := access.TeamOf(args[0]); team {
			if _, given := change[access.FieldExpiry]; given {
				return nil, cli.Usagef("--expires applies to one key, not to a team: name the key")
			}
			for _, name := range []string{access.FieldRate, access.FieldConcurrency, access.FieldQuota} {
				if _, given := change[name]; given {
					return nil, cli.Usagef("--%s is a limit of one key, not of a team: name the key", name)
				}
			}
		}
		if k, err = client.UpdateKey(ctx, k.ID, api.KeyChange(change)); err != nil {
			return nil, fmt.Errorf("change key %s: %w", args[0], byKeyFlags(err))
		}
		if _, given := change[access.FieldIsolation]; given {
			sayIsolation(e, k)
			warnOfNoGVisor(ctx, e, client, k)
		}
		return k, nil
	}, func(k *api.Key) error { return showKey(e, k) })
}

func keysShow(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "show KEY", Aliases: []string{"inspect"}, Short: "Show a key with its limits and quotas", Args: cli.ExactlyOne("a key"),
		Example: "  ecsctl keys show crawler\n  ecsctl keys show team:ci"}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, args []string) (*api.Key, error) {
		return findKeyOrOwn(ctx, client, args[0])
	}, func(k *api.Key) error { return showKey(e, k) })
}

// findKeyOrOwn is like findKey, but also lets a key that may not list keys find itself.
func findKeyOrOwn(ctx context.Context, client *api.Client, ref string) (*api.Key, error) {
	k, err := findKey(ctx, client, ref)
	if !errors.Is(err, &api.Problem{Code: api.CodeForbidden}) {
		return k, err
	}
	own, ownErr := client.Key(ctx, ref)
	if errors.Is(ownErr, &api.Problem{Code: api.CodeNotAllowed}) { // release 1.4.0 lacks the route
		return nil, err
	}
	return own, ownErr
}

// refuseTeam refuses the name of a team where a command needs one key.
func refuseTeam(_ *cobra.Command, args []string) error {
	if _, team := access.TeamOf(args[0]); team {
		return cli.Usagef("%s is a team: name one key (%s)", args[0], cli.ListsKeys)
	}
	return nil
}

// findKey finds a key by its id, by its name or by its team.
func findKey(ctx context.Context, client *api.Client, ref string) (*api.Key, error) {
	if _, _, ofPerson := access.SplitPersonKey(ref); ofPerson { // the list has only stored keys
		return client.Key(ctx, ref)
	}
	keys, err := client.Keys(ctx)
	if err != nil {
		return nil, fmt.Errorf("look for key %s: %w", ref, err)
	}
	team, byTeam := access.TeamOf(ref)
	var names []*access.Key
	for _, k := range keys {
		if k.ID == ref || byTeam && k.Team == team {
			return &k, nil
		}
		names = append(names, &access.Key{ID: k.ID, Name: k.Name, RevokedAt: k.RevokedAt})
	}
	switch id, err := access.KeyNamed(slices.Values(names), ref); {
	case err != nil:
		return nil, cli.UnknownName(err, cli.ListsKeys)
	case id != "":
		return &keys[slices.IndexFunc(keys, func(k api.Key) bool { return k.ID == id })], nil
	case byTeam:
		return nil, cli.UnknownName(fmt.Errorf("no key belongs to the team %q", team), cli.ListsKeys)
	}
	return nil, cli.UnknownName(fmt.Errorf("there is no key %q; keys of an htpasswd file have no quotas or expiry, "+
		"and are rotated or revoked by editing their line on every control node", ref), cli.ListsKeys)
}

// showKey prints the details of a key.
func showKey(e *cli.Env, k *api.Key) error {
	s, now := cli.NewSheet(e.Stdout), time.Now()
	s.Line("Key", k.ID)
	s.Line("Name", k.Name)
	s.Line("Team", k.Team)
	s.Line("Role", k.Role)
	s.Line("Logins from", k.Issuer)
	s.Line("Rate", limitText(k.Rate))
	s.Line("Concurrency", limitText(k.Concurrency))
	s.Line("Queue quota", limitText(k.Quota))
	text := ceilingText(k.Ceilings)
	if text == "" {
		text = wordNone
	} else if k.Team != "" {
		text += " (all keys of the team together)"
	}
	s.Line("Quotas", text)
	if k.Ceilings != nil && len(k.Hosts) > hostsInLine {
		s.Line("Hosts", strings.Join(k.Hosts, ","))
	}
	s.Line("Created", cli.When(k.CreatedAt, now))
	s.Line("Created by", k.CreatedBy)
	s.Line("Last used", k.LastUsed)
	if k.Expired {
		s.Line("Expired", cli.When(k.ExpiresAt, now))
	} else if k.RevokedAt.IsZero() {
		s.Line("Expires", cmp.Or(deadlineText(k.ExpiresAt, now), wordNever))
	}
	s.Line("Rotated", cli.When(k.RotatedAt, now))
	s.Line("Rotated by", k.RotatedBy)
	s.Line("Old secret ends", deadlineText(k.OverlapUntil, now))
	if !k.RevokedAt.IsZero() {
		s.Line("Revoked", cli.When(k.RevokedAt, now))
		s.Line("Revoked by", k.RevokedBy)
	}
	return s.Flush()
}
