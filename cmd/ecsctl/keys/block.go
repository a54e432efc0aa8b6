package keys

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/access"
	"ecs/proto/api"
)

func accessBlock(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "block PERSON", Args: cli.ExactlyOne("a person"),
		Short: "End a person's credentials, stop their schedules, and refuse their logins under all rules",
		Long: "End a person's credentials, stop their schedules, and refuse their logins under all rules.\n\n" +
			"Their unfinished work is treated as `ecsctl keys revoke` treats that of a key.",
		Example: "  ecsctl access block maria@example.com"}
	stop := c.Flags().Bool("stop", false, "also kill the person's tasks and batches, and drop their webhooks")
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		before, err := listAccess(ctx, client) // an admin who blocks themselves could not ask afterwards
		if err != nil {
			return err
		}
		made, searchErr := keysMadeBy(ctx, client, args[0])
		block, err := client.BlockPerson(ctx, api.BlockRequest{Person: args[0], Stop: *stop})
		if err != nil {
			return fmt.Errorf("block %s: %w", args[0], err)
		}
		fmt.Fprintf(e.Stdout, "%s is blocked\n", cli.Cell(block.Person))
		if block.Withheld != nil {
			printWithheld(e.Stdout, *block.Withheld, true)
		}
		sayAffected(e, before, block.Person, *stop)
		for _, key := range made {
			e.Say("warning: as an admin, they have created or rotated the key or rule %s, which stays valid: "+
				"rotate or revoke it", cli.Cell(key))
		}
		if searchErr != nil {
			return fmt.Errorf("the search for keys that they have made has failed, so repeat this: %w", searchErr)
		}
		return nil
	})
}

// keysMadeBy describes the valid keys and rules that a person has made under any rule with the role admin.
func keysMadeBy(ctx context.Context, client *api.Client, person string) ([]string, error) {
	keys, err := client.Keys(ctx)
	if err != nil {
		return nil, err
	}
	var made []string
	for _, rule := range keys {
		if rule.Issuer == "" || rule.Role != api.RoleAdmin {
			continue
		}
		dependents, err := client.KeyDependents(ctx, access.PersonKey(rule.ID, person))
		if err != nil {
			return nil, err
		}
		made = append(made, describeKeys(dependents.Keys)...)
	}
	return made, nil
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
			e.Say("their work in the team %s continues (tasks: %d, batches: %d) unless it is listed above; "+
				"to end it, repeat this with --stop", cli.Cell(p.Team), p.Tasks, p.Batches)
		}
	}
	for _, r := range before.Rules {
		isOtherName := !slices.Contains([]string{"email", "repository", "project_path"}, r.PersonClaim)
		if strings.Contains(person, "@") && isOtherName {
			e.Say("the rule %s names people by the claim %s; if this person has used it, block that name too, which "+
				"the audit log has beside the address", cli.Cell(r.Name), cli.Cell(r.PersonClaim))
		}
	}
}

func accessUnblock(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "unblock PERSON", Args: cli.ExactlyOne("a person"),
		Short: "Let a blocked person log in again",
		Long: "Let a blocked person log in again. Their schedules continue.\n\n" +
			"Their tasks and batches from before the block still get no stored secrets, identity tokens or stored\n" +
			"registry credentials. `ecsctl fork` and `ecsctl batch retry` continue such work.",
		Example: "  ecsctl access unblock maria@example.com"}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		if err := client.UnblockPerson(ctx, args[0]); err != nil {
			return fmt.Errorf("unblock %s: %w", args[0], err)
		}
		_, err := fmt.Fprintf(e.Stdout, "%s may log in again, and their schedules continue\n", cli.Cell(args[0]))
		return err
	})
}
