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
	// ForResult is for commands that read a result. A name stands for its newest task.
	ForResult
	// ToDelete is like ForResult, but refuses every name that may mean another task than its newest one.
	ToDelete
)

const (
	// maxListed is how many tasks the refusal of a name lists.
	maxListed = 10
	// maxNamesakes is how many of a name's newest tasks are searched for one of the caller's own.
	maxNamesakes = 100
	// namesakeDelay is how long the search for another task of a name may delay a start.
	namesakeDelay = 100 * time.Millisecond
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
		if err := refuseSeveral(ctx, client, name, purpose, open); err != nil {
			return "", err
		}
	}
	t := newest[0]
	if purpose == ToUse && len(open) == 1 {
		t = open[0]
	}
	from, err := originOf(ctx, client, &t)
	if err != nil {
		return "", err
	}
	if len(open) == 1 && open[0].ID != t.ID && open[0].Batch == "" && isOwn(&open[0], client) && from.isRunOf(name) {
		why := fmt.Sprintf("both a schedule's run and an unfinished task of yours have the name %s", name)
		return "", refuseName(why, []api.Task{t, open[0]})
	}
	id, err := taskOfName(ctx, client, name, &t, from)
	byHand := t.Batch == "" || from.first != nil && !from.first.Scheduled
	// Somebody who ends a task, or waits for one that they have just started, does not mean a schedule's result.
	meansOpen := !t.Finished() && (purpose == ToUse || byHand && isOwn(&t, client))
	switch {
	case id != t.ID && (meansOpen || purpose == ToDelete):
		why := fmt.Sprintf("the name %s stands for the newest run of its schedule, and not for this task", name)
		return "", refuseName(why, []api.Task{t})
	case id != t.ID && byHand && t.Finished():
		console.Say("%s stands for the newest run of its schedule, and not for the task %s", name, cli.Cell(t.ID))
		return id, err
	case err != nil || id != t.ID || isOwn(&t, client):
		return id, err
	case !byHand && !meansOpen && purpose != ToDelete: // the results of a schedule are the whole team's
		return id, nil
	}
	return id, refuseOthers(ctx, client, name, purpose, t)
}

// refuseSeveral refuses a name with several unfinished tasks, unless the caller reads the newest of overlapping runs.
func refuseSeveral(ctx context.Context, client *api.Client, name string, purpose Purpose, open []api.Task) error {
	if purpose == ForResult {
		if overlap, err := areScheduledRuns(ctx, client, name, open); overlap || err != nil {
			return err
		}
	}
	refusal := refuseName("several unfinished tasks have the name "+name, open)
	return fmt.Errorf("%w\n(if one of them is forgotten, `ecsctl kill ID` ends it and deletes its files)", refusal)
}

// LookForNamesake begins to look for an unfinished task of a name, which may be empty. Call the result with the id of
// the task that was started meanwhile. It warns if there is another one, and says nothing if the search fails.
func LookForNamesake(ctx context.Context, console *cli.Console, client *api.Client, name string) (warn func(id string)) {
	if name == "" {
		return func(string) {}
	}
	found := make(chan []api.Task, 1)
	go func() {
		open, _ := namesakes(ctx, client, name, unfinished, 2)
		found <- open
	}()
	return func(id string) {
		var open []api.Task
		select {
		case open = <-found:
		case <-time.After(namesakeDelay):
		}
		i := slices.IndexFunc(open, func(t api.Task) bool { return t.ID != id })
		if i < 0 {
			return
		}
		other := &open[i]
		text := fmt.Sprintf("the %s task %s of the key %s has the name %s too, so commands need an id instead",
			other.Status(), other.ID, keyOf(other), name)
		if isOwn(other, client) {
			text += fmt.Sprintf("; if it is forgotten, `ecsctl kill %s` ends it and deletes its files", other.ID)
		}
		console.SayWarning(text)
	}
}

// isOwn reports whether the client's key has started a task.
func isOwn(t *api.Task, client *api.Client) bool {
	return t.SubmittedBy == "" || access.SameHolder(t.SubmittedBy, client.KeyID())
}

// refuseOthers refuses a team-mate's task if the caller has started a task of the same name too.
func refuseOthers(ctx context.Context, client *api.Client, name string, purpose Purpose, others api.Task) error {
	limit := maxNamesakes
	if purpose == ToDelete {
		limit = noLimit
	}
	all, err := namesakes(ctx, client, name, nil, limit)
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
