package tasks

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/access"
	"ecs/proto/api"
)

// Purpose says what a command does with a task. It decides which task a name stands for.
type Purpose int

const (
	// ToUse is for commands that enter, change or end a task. A name stands for its unfinished task, if it has one.
	ToUse Purpose = iota
	// ForResult is for commands that read or delete a result. A name stands for its newest task.
	ForResult
)

const (
	// maxListed is how many tasks the refusal of a name lists.
	maxListed = 10
	// maxNamesakes is how many of a name's newest tasks are searched for one of the caller's own.
	maxNamesakes = 100
)

// namesakes returns the newest tasks of a name that are in one of the states, or in any state if there are none.
func namesakes(ctx context.Context, client *api.Client, name string, states []string, limit int) ([]api.Task, error) {
	options := api.ListOptions{Labels: []string{api.NameLabel + "=" + name}, States: states, Limit: limit}
	found, err := taskQuery{ListOptions: options}.list(ctx, client)
	if err != nil {
		return nil, fmt.Errorf("look for task %s: %w", name, err)
	}
	return found.Tasks, nil
}

// findByName returns the id of the task that a name stands for, or "" if no task has the name. It refuses a name by
// which the caller may mean another task.
func findByName(ctx context.Context, console *cli.Console, client *api.Client, name string, purpose Purpose) (string, error) {
	newest, err := namesakes(ctx, client, name, nil, 1)
	if err != nil || len(newest) == 0 {
		return "", err
	}
	open, err := namesakes(ctx, client, name, unfinished, maxListed+1)
	if err != nil {
		return "", err
	}
	if len(open) > 1 {
		return "", refuseName("several unfinished tasks have the name "+name, open)
	}
	t := newest[0]
	if purpose == ToUse && len(open) == 1 {
		t = open[0]
	}
	id, err := taskOfName(ctx, console, client, name, &t)
	// Somebody who ends a task, or waits for one that they have just started, does not mean a schedule's result.
	meansOpen := !t.Finished() && (purpose == ToUse || t.Batch == "" && isOwn(&t, client))
	switch {
	case id != t.ID && meansOpen:
		why := fmt.Sprintf("the name %s stands for the newest run of its schedule, and not for this task", name)
		return "", refuseName(why, []api.Task{t})
	case err != nil || id != t.ID || isOwn(&t, client):
		return id, err
	case t.Batch != "" && !meansOpen: // the results of a schedule are the whole team's
		return id, nil
	}
	return id, refuseOthers(ctx, client, name, t)
}

// isOwn reports whether the client's key has started a task.
func isOwn(t *api.Task, client *api.Client) bool {
	return t.SubmittedBy == "" || access.SameHolder(t.SubmittedBy, client.KeyID())
}

// refuseOthers refuses a team-mate's task if the caller has started a task of the same name too.
func refuseOthers(ctx context.Context, client *api.Client, name string, others api.Task) error {
	all, err := namesakes(ctx, client, name, nil, maxNamesakes)
	own := slices.IndexFunc(all, func(t api.Task) bool { return isOwn(&t, client) })
	if own < 0 {
		return err
	}
	return refuseName("both you and another key have a task with the name "+name, []api.Task{all[own], others})
}

// refuseName returns an error that lists the tasks which a name may stand for.
func refuseName(why string, tasks []api.Task) error {
	table := cli.NewTable("ID", "KEY", "AGE", "STATE")
	for _, t := range tasks[:min(len(tasks), maxListed)] {
		table.Add(t.ID, keyOf(&t), cli.Age(t.SubmittedAt, time.Now()), t.Status())
	}
	var list strings.Builder
	_ = table.Print(&list) // a Builder never fails
	if len(tasks) > maxListed {
		list.WriteString("and more, which `ecsctl ps` lists")
	}
	return fmt.Errorf("%s, so give an id instead:\n%s", why, strings.TrimSpace(list.String()))
}

// keyOf names the key that has submitted a task.
func keyOf(t *api.Task) string {
	if t.SubmittedBy == "" {
		return access.KeyLabel(t.Owner, t.KeyName)
	}
	return access.KeyLabel(t.SubmittedBy, t.KeyName)
}
