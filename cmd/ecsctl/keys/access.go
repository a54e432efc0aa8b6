package keys

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/access"
	"ecs/proto/api"
)

const listsAccess = "`ecsctl access ls` lists them"

// Access is `ecsctl access`.
func Access(e *cli.Env) *cobra.Command {
	return cli.Group("access", "Choose who may use ecsctl login (requires an admin key)",
		accessAllow(e), accessList(e), accessRemove(e), accessBlock(e), accessUnblock(e))
}

func accessAllow(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "allow NAME", Args: cli.ExactlyOne("a rule's name"),
		Short: "Create or replace an access rule",
		Long: "Create or replace an access rule. A token must meet all conditions, and whole values are compared.\n" +
			"Changing anything but --life ends the credentials and stops the schedules of all who used the old rule.\n" +
			"Their unfinished work then gets no more stored secrets, identity tokens or stored registry credentials.\n" +
			"The rule is listed among the keys, so `ecsctl keys update NAME` sets its limits and its team's quotas.",
		Example: "  ecsctl access allow staff --team research --domain example.com " +
			"--issuer https://accounts.google.com --audience 32555940559.apps.googleusercontent.com\n" +
			"  ecsctl access allow builds --team ci --repository example/app --claim repository_id=123456 " +
			"--issuer https://token.actions.githubusercontent.com --audience https://ecs.example.com"}
	var terms api.AccessTerms
	flags := c.Flags()
	flags.StringVar(&terms.Issuer, "issuer", "", "`URL` of the issuer of the tokens")
	flags.StringVar(&terms.Audience, "audience", "", "`AUDIENCE` that a token must have")
	flags.StringVar(&terms.Team, "team", "", "`NAME` of the team that the people join")
	flags.StringVar(&terms.Role, "role", api.RoleRun, "`ROLE` that they get, as for a key")
	flags.StringVar(&terms.Domain, "domain", "", "`DOMAIN` of the verified address")
	flags.String("email", "", "verified `ADDRESS`")
	flags.String("repository", "", "`OWNER/NAME` of a repository on GitHub")
	claims := flags.StringArray("claim", nil, "`NAME=VALUE` that a claim must be, or contain if it is a list; repeatable")
	flags.StringVar(&terms.PersonClaim, "person-claim", "", "`CLAIM` that names the person in the audit log and in "+
		"blocks (default: email, or the repository, project_path or sub of the conditions)")
	life := cli.DurationVar(flags, new(time.Duration), "life", time.Hour, "`DURATION` of a credential, from 1m to 24h")
	replace := flags.Bool("replace", false, "change an existing rule although that stops schedules or other work")
	c.PreRunE = func(*cobra.Command, []string) (err error) {
		if terms.Issuer == "" || terms.Audience == "" || terms.Team == "" {
			return cli.Usagef("--issuer, --audience and --team are required")
		}
		if *life == 0 { // the cluster would take it for the default
			return cli.Usagef("--life must be between 1m and 24h")
		}
		// An empty variable in a script must not remove a condition, which would admit more people.
		if flags.Changed("domain") && terms.Domain == "" {
			return cli.Usagef("--domain needs a domain")
		}
		for _, name := range []string{"email", "repository"} {
			if flag := flags.Lookup(name); flag.Changed {
				*claims = append(*claims, name+"="+flag.Value.String())
			}
		}
		terms.Life = api.Duration(*life)
		terms.Claims, err = parseClaims(*claims)
		return err
	}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, args []string) (*api.AccessRule, error) {
		rule, err := client.SetAccessRule(ctx, args[0], terms, *replace)
		if err != nil {
			return nil, fmt.Errorf("store the rule %s: %w", args[0], cli.WithListHint(err, listsAccess))
		}
		return rule, nil
	}, func(rule *api.AccessRule) error {
		if rule.Replaced != "" {
			e.Say("the old rule is revoked, so its people must log in again, and adopt their schedules; "+
				"`ecsctl keys revoke --dry-run %s` lists those", cli.Cell(rule.Replaced))
			printWithheld(e.Stderr, rule.Withheld, true)
		}
		return ruleTable(*rule).Print(e.Stdout)
	})
}

func parseClaims(conditions []string) (map[string]string, error) {
	claims := map[string]string{}
	for _, condition := range conditions {
		name, value, _ := strings.Cut(condition, "=")
		if name == "" || value == "" {
			return nil, cli.Usagef("the condition %q needs a claim and a value, as in --claim groups=research", condition)
		}
		if _, twice := claims[name]; twice {
			return nil, cli.Usagef("there are two conditions on %q: create one rule for each value", name)
		}
		claims[name] = value
	}
	return claims, nil
}

func ruleTable(rules ...api.AccessRule) *cli.Table {
	t := cli.NewTable("RULE", "TEAM", "ROLE", "LIFE", "EXPIRES", "CONDITIONS", "PERSON", "ISSUER", "AUDIENCE")
	for _, r := range rules {
		var conditions []string
		if r.Domain != "" {
			conditions = append(conditions, "domain "+r.Domain)
		}
		for _, name := range slices.Sorted(maps.Keys(r.Claims)) {
			conditions = append(conditions, name+"="+r.Claims[name])
		}
		expires := "-"
		if !r.ExpiresAt.IsZero() {
			expires = r.ExpiresAt.UTC().Format(time.DateOnly)
		}
		t.Add(r.Name, r.Team, r.Role, r.Life.String(), expires, strings.Join(conditions, ", "),
			r.PersonClaim, r.Issuer, r.Audience)
	}
	return t
}

func accessList(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "ls", Args: cli.NoArgs, Example: "  ecsctl access ls",
		Short: "List the access rules, the people who have unfinished work or schedules, and the blocks"}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.Access, error) {
		return listAccess(ctx, client)
	}, func(all *api.Access) error {
		people := cli.NewTable("PERSON", "RULE", "TEAM", "ACCESS", "TASKS", "BATCHES", "SCHEDULES", "KEY")
		for _, p := range all.People {
			state := "valid"
			if p.Revoked {
				state = "ended"
			}
			people.Add(p.Person, p.Rule, p.Team, state, strconv.Itoa(p.Tasks), strconv.Itoa(p.Batches),
				strings.Join(p.Schedules, ","), p.Key)
		}
		blocks := cli.NewTable("BLOCKED", "AGE", "BY")
		for _, b := range all.Blocks {
			blocks.Add(b.Person, cli.Age(b.BlockedAt, time.Now()), b.BlockedBy)
		}
		err := ruleTable(all.Rules...).Print(e.Stdout)
		for _, t := range []*cli.Table{people, blocks} {
			if err == nil && len(t.Rows) > 0 {
				fmt.Fprintln(e.Stdout)
				err = t.Print(e.Stdout)
			}
		}
		return err
	})
}

func listAccess(ctx context.Context, client *api.Client) (*api.Access, error) {
	all, err := client.Access(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the access rules: %w", cli.WithListHint(err, listsAccess))
	}
	return all, nil
}

func accessRemove(e *cli.Env) *cobra.Command {
	var c *cobra.Command
	c = revokeCommand(e, func(ctx context.Context, client *api.Client, name string) (*api.Key, error) {
		all, err := listAccess(ctx, client)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(all.Rules, func(r api.AccessRule) bool { return r.Name == name })
		if i < 0 {
			return nil, cli.UnknownName(fmt.Errorf("there is no access rule %q", name), listsAccess)
		}
		stop, _ := c.Flags().GetBool("stop") // revokeCommand has declared both flags.
		dryRun, _ := c.Flags().GetBool("dry-run")
		if stop && !dryRun {
			if err := stopEarlierVersions(ctx, e, client, all, all.Rules[i]); err != nil {
				return nil, err
			}
		}
		return client.Key(ctx, all.Rules[i].Key)
	})
	c.Use, c.Args = "rm NAME", cli.ExactlyOne("a rule's name")
	c.Short = "Revoke an access rule, which ends the credentials and stops the schedules of all who used it"
	c.Example = "  ecsctl access rm --dry-run staff"
	return c
}

// stopEarlierVersions stops the work that people have submitted before a rule was changed, and so got another key.
func stopEarlierVersions(ctx context.Context, e *cli.Env, client *api.Client, all *api.Access, r api.AccessRule) error {
	done := map[string]bool{r.Key: true}
	for _, p := range all.People {
		key := access.StoredKey(p.Key)
		if p.Rule != r.Name || done[key] {
			continue
		}
		done[key] = true
		k, err := client.RevokeKeyAndStop(ctx, key)
		if err != nil {
			return fmt.Errorf("stop the work under an earlier version of the rule: %w", err)
		}
		e.Say("stopped the work under an earlier version of the rule (tasks: %d, batches: %d)",
			k.Stopped.Tasks, k.Stopped.Batches)
	}
	return nil
}
