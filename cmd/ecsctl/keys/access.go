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
		"blocks (default: email, repository, project_path or sub, depending on the conditions)")
	life := cli.DurationVar(flags, new(time.Duration), "life", time.Hour, "`DURATION` of a credential, from 1m to 24h")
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
		rule, err := client.SetAccessRule(ctx, args[0], terms)
		if err != nil {
			return nil, fmt.Errorf("store the rule %s: %w", args[0], cli.WithListHint(err, listsAccess))
		}
		return rule, nil
	}, func(rule *api.AccessRule) error {
		if rule.Replaced != "" {
			e.Say("the old rule is revoked, so its people must log in again, and adopt their schedules; "+
				"`ecsctl keys revoke --dry-run %s` lists those", cli.Cell(rule.Replaced))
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
	t := cli.NewTable("RULE", "TEAM", "ROLE", "LIFE", "CONDITIONS", "PERSON", "ISSUER", "AUDIENCE")
	for _, r := range rules {
		var conditions []string
		if r.Domain != "" {
			conditions = append(conditions, "domain "+r.Domain)
		}
		for _, name := range slices.Sorted(maps.Keys(r.Claims)) {
			conditions = append(conditions, name+"="+r.Claims[name])
		}
		t.Add(r.Name, r.Team, r.Role, r.Life.String(), strings.Join(conditions, ", "), r.PersonClaim, r.Issuer, r.Audience)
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
	c := revokeCommand(e, func(ctx context.Context, client *api.Client, name string) (*api.Key, error) {
		all, err := listAccess(ctx, client)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(all.Rules, func(r api.AccessRule) bool { return r.Name == name })
		if i < 0 {
			return nil, cli.UnknownName(fmt.Errorf("there is no access rule %q", name), listsAccess)
		}
		return client.Key(ctx, all.Rules[i].Key)
	})
	c.Use, c.Args = "rm NAME", cli.ExactlyOne("a rule's name")
	c.Short = "Revoke an access rule, which ends the credentials and stops the schedules of all who used it"
	c.Example = "  ecsctl access rm --dry-run staff"
	return c
}

func accessBlock(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "block PERSON", Args: cli.ExactlyOne("a person"),
		Short:   "End a person's credentials, stop their schedules, and refuse their logins under all rules",
		Example: "  ecsctl access block maria@example.com"}
	stop := c.Flags().Bool("stop", false, "also kill the person's tasks and batches, and drop their webhooks")
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		before, err := listAccess(ctx, client) // an admin who blocks themselves could not ask afterwards
		if err != nil {
			return err
		}
		block, err := client.BlockPerson(ctx, api.BlockRequest{Person: args[0], Stop: *stop})
		if err != nil {
			return fmt.Errorf("block %s: %w", args[0], err)
		}
		fmt.Fprintf(e.Stdout, "%s is blocked\n", cli.Cell(block.Person))
		sayAffected(e, before, block.Person, *stop)
		return nil
	})
}

// sayAffected tells what a block has stopped and what it has not.
func sayAffected(e *cli.Env, before *api.Access, person string, isStopped bool) {
	theirs := slices.DeleteFunc(before.People, func(p api.PersonWork) bool { return access.FoldName(p.Person) != person })
	if len(theirs) == 0 { // logins are not stored, so the cluster cannot tell whether the name is misspelt
		e.Say("nobody of this name has work or schedules; the audit log has the names of all who have logged in")
	}
	for _, p := range theirs {
		if len(p.Schedules) > 0 {
			e.Say("these schedules of the team %s stop until a team-mate runs `ecsctl schedules adopt NAME`: %s",
				cli.Cell(p.Team), cli.Cell(strings.Join(p.Schedules, ", ")))
		}
		if p.Tasks+p.Batches > 0 && !isStopped {
			e.Say("their work in the team %s continues (tasks: %d, batches: %d); to end it, repeat this with --stop",
				cli.Cell(p.Team), p.Tasks, p.Batches)
		}
	}
	for _, r := range before.Rules {
		if strings.Contains(person, "@") && r.PersonClaim == "sub" {
			e.Say("the rule %s names people by their subject; if this person has used it, block that too, which the "+
				"audit log has beside the address", cli.Cell(r.Name))
		}
	}
}

func accessUnblock(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "unblock PERSON", Args: cli.ExactlyOne("a person"),
		Short:   "Let a blocked person log in again",
		Example: "  ecsctl access unblock maria@example.com"}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		if err := client.UnblockPerson(ctx, args[0]); err != nil {
			return fmt.Errorf("unblock %s: %w", args[0], err)
		}
		_, err := fmt.Fprintf(e.Stdout, "%s may log in again, and their schedules continue\n", cli.Cell(args[0]))
		return err
	})
}
