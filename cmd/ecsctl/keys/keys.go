// Package keys is `ecsctl keys` and `ecsctl creds`, which manage API keys, and `ecsctl access`, whose rules are keys
// without a secret.
package keys

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/access"
	"ecs/internal/pki/clusterfiles"
	"ecs/proto/api"
)

// Command is `ecsctl keys`.
func Command(e *cli.Env) *cobra.Command {
	return cli.Group("keys", "Manage API keys (requires an admin key, except to show or rotate your own)",
		keysCreate(e), keysUpdate(e), keysList(e), keysShow(e), keysRotate(e), keysRevoke(e))
}

func keysCreate(e *cli.Env) *cobra.Command {
	var r api.KeyRequest
	var rate, concurrency, quota int
	c := &cobra.Command{Use: "create", Short: "Create a key and print key:secret; the secret is not shown again", Args: cli.NoArgs,
		Example: "  ecsctl keys create --name ci --quota 1000 --expires 90d\n" +
			"  ecsctl keys create --team crawlers --max-running 20 --networks none"}
	flags := c.Flags()
	flags.StringVar(&r.Role, "role", api.RoleRun, "`ROLE` of the key: read (sees the work of its team), "+
		"run (its own tasks), operate (also all tasks and nodes), admin (also keys and the cluster), "+
		"backup (only to save the state of the cluster)")
	flags.StringVar(&r.Name, "name", "", "`NAME` that describes the key in lists")
	flags.StringVar(&r.Team, "team", "", "`NAME` of a team, whose keys see, cancel and read the same tasks (default: the key has tasks of its own)")
	flags.IntVar(&rate, "rate", 0, "`N` requests per second at each control node; 0: no limit (default: set by the control nodes)")
	flags.IntVar(&concurrency, "concurrency", 0, "`N` concurrent requests at each control node; 0: no limit (default: set by the control nodes)")
	flags.IntVar(&quota, "quota", 0, "`N` tasks that may wait for a node (the queue quota); 0: no limit (default: set by the control nodes)")
	ceilings := ceilingFlags(flags)
	ceilings.flag(flags, "expires", access.FieldExpiry,
		"`DURATION` after which the key expires, such as 90d (default: the cluster's max_key_life, or never)", life)
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if c.Flags().Changed("team") && r.Team == "" {
			return cli.Usagef("--team needs the name of a team")
		}
		if err := ceilings.addTo(&r); err != nil {
			return err
		}
		for name, limit := range map[string]struct {
			given int
			field **int
		}{"rate": {rate, &r.Rate}, "concurrency": {concurrency, &r.Concurrency}, "quota": {quota, &r.Quota}} {
			if c.Flags().Changed(name) {
				*limit.field = &limit.given
			}
		}
		return nil
	}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.Key, error) {
		k, err := client.MakeKey(ctx, r)
		if err != nil {
			return nil, fmt.Errorf("create a key: %w", byKeyFlags(err))
		}
		warnOfNoGVisor(ctx, e, client, k)
		return k, nil
	}, func(k *api.Key) error {
		fmt.Fprintf(e.Stdout, "%s:%s\n", k.ID, k.Secret)
		e.Say("the secret is not shown again: the cluster stores only its hash")
		sayExpiry(e, k)
		return nil
	})
}

// sayExpiry tells when a key expires, if it does.
func sayExpiry(e *cli.Env, k *api.Key) {
	if k.Expired {
		e.Say("the key has expired, and works only after: ecsctl keys update %s --expires DURATION", cli.Cell(k.ID))
	} else if !k.ExpiresAt.IsZero() {
		e.Say("the key expires at %s", deadlineText(k.ExpiresAt, time.Now()))
	}
}

// deadlineText formats a time that usually lies in the future.
func deadlineText(t, now time.Time) string {
	if !t.After(now) {
		return cli.When(t, now)
	}
	return t.Local().Format("2006-01-02 15:04:05 MST") + " (in " + cli.Span(t.Sub(now)) + ")"
}

func keysList(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List the API keys, including revoked ones, but not those of htpasswd files", Args: cli.NoArgs, Example: "  ecsctl keys ls"}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.KeyList, error) {
		keys, err := client.Keys(ctx)
		if err != nil {
			return nil, fmt.Errorf("list keys: %w", err)
		}
		return &api.KeyList{Keys: keys}, nil
	}, func(list *api.KeyList) error { return keyTable(list.Keys, time.Now()).Print(e.Stdout) })
}

func keyTable(keys []api.Key, now time.Time) *cli.Table {
	t := cli.NewTable("KEY", "NAME", "TEAM", "ROLE", "RATE", "CONCURRENCY", "QUOTA", "CEILINGS", "AGE", "REVOKED",
		"EXPIRES", "USED")
	for _, k := range keys {
		t.Add(k.ID, k.Name, cmp.Or(k.Team, "-"), k.Role,
			limitText(k.Rate), limitText(k.Concurrency), limitText(k.Quota), ceilingText(k.Ceilings),
			cli.Age(k.CreatedAt, now), cli.Age(k.RevokedAt, now), expiryCell(&k, now), k.LastUsed)
	}
	return t
}

func expiryCell(k *api.Key, now time.Time) string {
	switch {
	case !k.RevokedAt.IsZero():
		return ""
	case k.Expired:
		return "expired"
	case k.ExpiresAt.IsZero():
		return wordNever
	}
	return cli.Span(k.ExpiresAt.Sub(now))
}

func limitText(n *int) string {
	switch {
	case n == nil:
		return "default"
	case *n == 0:
		return "none"
	}
	return strconv.Itoa(*n)
}

// Creds is `ecsctl creds`.
func Creds(e *cli.Env) *cobra.Command {
	const most = 1000
	return &cobra.Command{
		Use:     "creds [NUMBER]",
		Short:   "Create API keys: print key:secret lines and append the hashes to ./.htpasswd",
		Example: "  ecsctl creds 2",
		RunE: func(_ *cobra.Command, args []string) error {
			number := 5
			if len(args) > 1 {
				return cli.Usagef("want only one argument, the number of keys")
			}
			if len(args) == 1 {
				n, err := strconv.Atoi(args[0])
				if err != nil || n < 1 || n > most {
					return cli.Usagef("%q: want a number of keys from 1 to %d", args[0], most)
				}
				number = n
			}
			keys := make([]clusterfiles.Credentials, number)
			for i := range keys {
				keys[i] = clusterfiles.NewCredentials()
			}
			if err := clusterfiles.AppendHtpasswd(".htpasswd", keys...); err != nil {
				return err
			}
			for _, k := range keys {
				fmt.Fprintln(e.Stdout, k)
			}
			return nil
		},
	}
}
