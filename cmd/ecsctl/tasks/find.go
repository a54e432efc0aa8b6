package tasks

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/terminal"
	"ecs/internal/lazy"
	"ecs/proto/api"
)

var (
	// likeID matches what may stand for a task in the path of a request.
	likeID = lazy.Regexp(`^[0-9A-Za-z]+(-[0-9]+)?$`)
	// idBeginning matches the beginnings of a task's id. That is a ULID, or for an item of a batch the
	// beginning of a ULID, a dash and the item's index.
	idBeginning = lazy.Regexp(`^[0-7][0-9a-hjkmnp-tv-z]{0,25}(-[0-9]*)?$`)
)

// Finder returns the ids of the tasks that the arguments of a command stand for.
type Finder func(ctx context.Context, client *api.Client, args []string) ([]string, error)

// TakesTasks makes a command take tasks as arguments: by id, by the unique beginning of one,
// by the name that run --name gave, or with --last the newest.
func TakesTasks(e *cli.Env, c *cobra.Command, purpose Purpose, onlyOne bool) Finder {
	last := c.Flags().Bool("last", false, "the latest task that your key has started, not counting schedules, instead of an id")
	c.Args = func(c *cobra.Command, args []string) error {
		switch {
		case *last && len(args) > 0:
			return cli.Usagef("--last takes the place of an id: leave out %q", args[0])
		case *last:
			return nil
		case onlyOne:
			return cli.ExactlyOne("a task's id")(c, args)
		}
		return cli.AtLeastOne("a task's id")(c, args)
	}
	c.ValidArgsFunction = func(c *cobra.Command, _ []string, beginning string) ([]string, cobra.ShellCompDirective) {
		return completeTasks(e, c, beginning)
	}
	return func(ctx context.Context, client *api.Client, refs []string) (ids []string, err error) {
		if *last {
			t, err := findLast(ctx, client)
			if err != nil {
				return nil, err
			}
			// In a script, stderr may be meant to have only the task's own stderr.
			if terminal.Columns(cli.FileOf(e.Stderr)) > 0 {
				e.Say("--last is task %s", cli.Cell(t.ID))
			}
			return []string{t.ID}, nil
		}
		for _, ref := range refs {
			id, err := find(ctx, e.Console, client, ref, purpose)
			if err != nil {
				return nil, err
			}
			ids = append(ids, id)
		}
		return ids, nil
	}
}

// findLast returns the newest task that the client's own key has started, and not a colleague or a schedule.
func findLast(ctx context.Context, client *api.Client) (*api.Task, error) {
	var lookupErr error
	scheduled := map[string]bool{"": false} // by batch
	counts := func(t *api.Task) bool {
		if !isOwn(t, client) {
			return false
		}
		if _, known := scheduled[t.Batch]; !known {
			b, err := client.Batch(ctx, t.Batch, 0)
			// A batch that is gone may have been scheduled, because such batches make room for others first.
			if scheduled[t.Batch] = err != nil || b.Scheduled; !errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
				lookupErr = errors.Join(lookupErr, err)
			}
		}
		return !scheduled[t.Batch]
	}
	q := taskQuery{ListOptions: api.ListOptions{Limit: 1}}
	newest, err := q.list(ctx, client)
	if err == nil && len(newest.Tasks) > 0 && !counts(&newest.Tasks[0]) { // only a search needs whole pages
		q.keep = counts
		newest, err = q.list(ctx, client)
	}
	if err := errors.Join(err, lookupErr); err != nil {
		return nil, fmt.Errorf("look for your latest task: %w", err)
	}
	if len(newest.Tasks) == 0 {
		return nil, errors.New("you have no task yet: --last leaves out those of other keys and of schedules, so give an id from `ecsctl ps -a`")
	}
	return &newest.Tasks[0], nil
}

// takesGroups is TakesTasks for a command that also takes all tasks with some labels, newest
// first. states limits them, and which describes them. A group may be empty.
func takesGroups(e *cli.Env, c *cobra.Command, purpose Purpose, which string, states []string) Finder {
	byRef := TakesTasks(e, c, purpose, false)
	checkRefs := c.Args
	labels := c.Flags().StringArrayP("label", "l", nil, which+" with the label `NAME` or NAME=value, instead of ids; if repeated, with all of them")
	c.Args = func(c *cobra.Command, args []string) error {
		switch {
		case len(*labels) == 0:
			return checkRefs(c, args)
		case len(args) > 0 || c.Flags().Changed("last"):
			return cli.Usagef("--label takes the place of ids and of --last: use only one of them")
		}
		return checkLabels(*labels)
	}
	return func(ctx context.Context, client *api.Client, refs []string) (ids []string, err error) {
		if len(*labels) == 0 {
			return byRef(ctx, client, refs)
		}
		group, err := taskQuery{ListOptions: api.ListOptions{Labels: *labels, States: states, Limit: noLimit}}.list(ctx, client)
		if err != nil {
			return nil, fmt.Errorf("look for the tasks with the label %s: %w", strings.Join(*labels, " and "), err)
		}
		for _, t := range group.Tasks {
			ids = append(ids, t.ID)
		}
		return ids, nil
	}
}

// Find returns the id of a task that a command enters, changes or ends.
func Find(ctx context.Context, console *cli.Console, client *api.Client, ref string) (string, error) {
	return find(ctx, console, client, ref, ToUse)
}

// find returns the id of a task. It tries ref as an id, then as a name, then as the beginning
// of an id. If nothing is found it returns ref, so that the next request reports the error.
func find(ctx context.Context, console *cli.Console, client *api.Client, ref string, purpose Purpose) (string, error) {
	if ref == "" {
		return "", cli.Usagef("a task's id is empty")
	}
	if likeID().MatchString(ref) {
		if _, err := client.Get(ctx, ref); !errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
			return ref, err
		}
	}
	if id, err := findByName(ctx, console, client, ref, purpose); id != "" || err != nil {
		return id, err
	}
	beginning := strings.ToLower(ref)
	if !idBeginning().MatchString(beginning) {
		return ref, nil
	}
	found, err := taskQuery{
		ListOptions: api.ListOptions{Limit: 2},
		keep:        func(t *api.Task) bool { return strings.HasPrefix(t.ID, beginning) },
		// Ids begin with the time, and the newest tasks are listed first. The id of an item has the
		// time of its batch, which may be much earlier than the task.
		enough: func(t *api.Task) bool { return t.Batch == "" && t.ID < beginning },
	}.list(ctx, client)
	switch {
	case err != nil:
		return "", fmt.Errorf("look for task %s: %w", ref, err)
	case len(found.Tasks) == 0:
		return ref, nil
	case len(found.Tasks) > 1 && found.Tasks[0].Batch == found.Tasks[1].Batch && strings.HasPrefix(found.Tasks[0].Batch, beginning):
		return "", cli.Usagef("%s is a batch: use `ecsctl batch show %s` or `ecsctl batch results %[2]s`, or name the task of one item, such as %s",
			ref, found.Tasks[0].Batch, found.Tasks[0].ID)
	case len(found.Tasks) > 1:
		return "", cli.Usagef("%s is the beginning of several ids, such as %s and %s: add characters", ref, found.Tasks[0].ID, found.Tasks[1].ID)
	}
	return found.Tasks[0].ID, nil
}

// Completion in a shell offers up to maxOffered tasks, as many as are found within offerWithin.
const (
	maxOffered  = 100
	offerWithin = 2 * time.Second
)

// CompleteFirst makes a shell offer tasks for the first argument of a command.
func CompleteFirst(e *cli.Env) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, beginning string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return completeTasks(e, c, beginning)
	}
}

// completeTasks offers the ids and names of the latest tasks to a shell that completes a command.
func completeTasks(e *cli.Env, c *cobra.Command, beginning string) ([]string, cobra.ShellCompDirective) {
	client, err := e.Target.Client()
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer client.Close()
	completion := func(t *api.Task) string {
		for _, word := range []string{t.ID, t.Spec.Labels[api.NameLabel]} {
			if strings.HasPrefix(word, beginning) {
				return word
			}
		}
		return ""
	}
	q := taskQuery{ListOptions: api.ListOptions{Limit: maxOffered}}
	if beginning != "" {
		q.keep = func(t *api.Task) bool { return completion(t) != "" }
	}
	ctx, stop := context.WithTimeout(c.Context(), offerWithin)
	defer stop()
	list, _ := q.list(ctx, client) // what was found so far is better than nothing
	var offers []string
	for _, t := range list.Tasks {
		offers = append(offers, cli.Cell(completion(&t))+"\t"+cli.Cell(t.Status()+" "+t.Spec.Image+" "+cli.Shorten(strings.Join(t.Spec.Command, " "), 40)))
	}
	return offers, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveKeepOrder
}
