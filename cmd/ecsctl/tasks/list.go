package tasks

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// noLimit is the limit of a list that has all tasks.
const noLimit = math.MaxInt

var unfinished = []string{api.StatePending, api.StateAssigned, api.StateRunning}

// taskQuery selects tasks.
type taskQuery struct {
	api.ListOptions                      // what the service selects by; Limit is that of the whole list
	keep            func(*api.Task) bool // a further condition; may be nil
	// enough reports that no task after this one can match; may be nil.
	enough func(*api.Task) bool
}

// list reads pages until it has reached the limit or the end. A page may be short or empty
// and still have a next one, so every search for tasks goes through here. After an error it
// returns what it has found so far.
func (q taskQuery) list(ctx context.Context, client *api.Client) (*api.TaskList, error) {
	list := &api.TaskList{Tasks: []api.Task{}}
	o := q.ListOptions
	for o.Limit = 0; ; {
		wanted := q.Limit - len(list.Tasks)
		if q.keep == nil {
			o.Limit = min(wanted, api.MaxList)
		}
		o.Limit = cmp.Or(o.Limit, api.MaxList)
		page, err := client.List(ctx, o)
		if err != nil {
			return list, err
		}
		found, read := q.pick(page.Tasks, wanted)
		if read < min(len(page.Tasks), o.Limit) {
			o.Limit = read // ask for no more than fits, so that the cursor follows the last task
			continue
		}
		list.Tasks = append(list.Tasks, found...)
		list.Next, o.Cursor, o.Limit = page.Next, page.Next, 0
		if page.Next == "" || len(found) == wanted || q.enough != nil && read > 0 && q.enough(&page.Tasks[read-1]) {
			return list, nil
		}
	}
}

// pick returns the first n tasks that are to be kept, and the index of the next such task, or len(tasks).
func (q taskQuery) pick(tasks []api.Task, n int) (found []api.Task, read int) {
	for i := range tasks {
		if q.keep != nil && !q.keep(&tasks[i]) {
			continue
		}
		if len(found) == n {
			return found, i
		}
		found = append(found, tasks[i])
	}
	return found, len(tasks)
}

// listFlags are the flags that ps and tasks ls have in common.
type listFlags struct {
	labels, filters []string
	format          string
	limit           int
	quiet, failed   bool
}

func (f *listFlags) declare(c *cobra.Command, limit int, limitUsage string) {
	flags := c.Flags()
	flags.StringArrayVarP(&f.labels, "label", "l", nil, "only tasks with the label `NAME` or NAME=value")
	flags.StringArrayVarP(&f.filters, "filter", "f", nil, "only tasks that match `KEY=value`, with the key "+filterKeys)
	flags.BoolVar(&f.failed, "failed", false, "only tasks that have failed, with the reason")
	flags.BoolVarP(&f.quiet, "quiet", "q", false, "print only the ids")
	flags.StringVar(&f.format, "format", "", formatUsage)
	flags.IntVarP(&f.limit, "limit", "n", limit, limitUsage)
}

// forScript reports whether a program reads the list, which would not notice a limit.
func (f *listFlags) forScript() bool { return f.quiet || f.format != "" }

// query returns the query for the flags. states are those that the command has chosen.
func (f *listFlags) query(states []string, limit int) (taskQuery, error) {
	filter, err := parseFilters(f.filters)
	if err != nil {
		return taskQuery{}, err
	}
	if limit < 1 {
		return taskQuery{}, cli.Usagef("--limit must be at least 1")
	}
	if f.failed {
		states, filter.states = nil, []string{api.StateFinished}
		filter.add("failed", func(t *api.Task) bool { return t.Finished() && !succeeded(*t) })
	}
	if len(states) == 0 {
		states = filter.states // the filter checks this too, but the cluster then sends fewer tasks
	}
	q := taskQuery{ListOptions: api.ListOptions{States: states, Labels: append(filter.labels, f.labels...), Limit: limit}}
	if len(filter.tests) > 0 {
		q.keep = filter.matches
	}
	return q, checkLabels(q.Labels)
}

// list prints the tasks of a query. With asJSON it prints them as the service would.
func (f *listFlags) list(ctx context.Context, e *cli.Env, q taskQuery, asJSON bool) error {
	var format *taskFormat
	var err error
	switch {
	case f.quiet && f.format != "":
		err = cli.Usagef("--quiet and --format can't be used together")
	case asJSON && f.forScript():
		err = cli.Usagef("--json can't be used with --quiet or --format")
	case f.forScript() && f.format != "table":
		format, err = parseFormat(cmp.Or(f.format, "{{.ID}}"), false)
	}
	if err != nil {
		return err
	}
	client, err := e.Target.Client()
	if err != nil {
		return err
	}
	defer client.Close()
	list, err := q.list(ctx, client)
	switch {
	case err != nil:
		return err
	case asJSON:
		return cli.PrintJSON(e.Stdout, list)
	case format != nil:
		return format.print(e.Stdout, list.Tasks)
	}
	nameNodes(list.Tasks)
	table := taskTable
	if f.failed {
		table = failureTable
	}
	if err := table(list.Tasks, time.Now()).Print(e.Stdout); err != nil {
		return err
	}
	if list.Next != "" && !f.forScript() {
		e.Say("there are more tasks: use --limit, or `ecsctl tasks ls --all`")
	}
	return nil
}

func tasksList(e *cli.Env) *cobra.Command {
	var f listFlags
	c := &cobra.Command{Use: "ls", Short: "List your tasks, newest first", Args: cli.NoArgs, Example: "  ecsctl tasks ls --state running --label job=nightly\n  ecsctl tasks ls --all --json"}
	f.declare(c, 20, "list at most `N` tasks; --quiet and --format list all unless this is set")
	json := cli.JSONFlag(c)
	states := c.Flags().StringArray("state", nil, "only tasks in `STATE`: pending (which includes paused), assigned, running, paused or finished")
	owner := c.Flags().String("owner", "", "only tasks of another `KEY`, of team:NAME, or of all keys with '*'; requires the role operate")
	since := c.Flags().String("since", "",
		"only tasks that had not finished before `TIME`, such as 2026-03-01T03:00:00Z, or 8h for 8 hours ago")
	until := c.Flags().String("until", "", "only tasks that were submitted before `TIME`, written as for --since")
	all := c.Flags().BoolP("all", "a", false, "list all tasks")
	c.RunE = func(c *cobra.Command, _ []string) error {
		limit := f.limit
		switch {
		case *all || f.forScript() && !c.Flags().Changed("limit"):
			limit = noLimit
		case limit < 1: // as in the API
			limit = api.DefaultList
		}
		q, err := f.query(*states, limit)
		if err != nil {
			return err
		}
		if q.Since, err = parseTime("--since", *since); err != nil {
			return err
		}
		if q.Until, err = parseTime("--until", *until); err != nil {
			return err
		}
		q.Owner = *owner
		return f.list(c.Context(), e, q, *json)
	}
	return c
}

// parseTime parses the value of a flag as a time, or as a duration before now. An empty value gives the zero time.
func parseTime(flag, text string) (time.Time, error) {
	if ago, err := api.ParseDuration(text); err == nil && ago >= 0 {
		return time.Now().Add(-ago), nil
	}
	at, err := time.Parse(time.RFC3339, text)
	if text != "" && err != nil {
		return at, cli.Usagef("%s must be a time such as 2026-03-01T03:00:00Z, or a duration such as 8h", flag)
	}
	return at, nil
}

// psFinished is how many tasks the table of ps has at most if it includes finished tasks.
const psFinished = 100

// PS is `ecsctl ps`.
func PS(e *cli.Env) *cobra.Command {
	var f listFlags
	c := &cobra.Command{Use: "ps", Short: "List your tasks that have not finished", Args: cli.NoArgs,
		Example: "  ecsctl ps --all\n  ecsctl ps --quiet --filter label=job=nightly\n  ecsctl ps --format 'table {{.ID}}\\t{{.Name}}\\t{{.Status}}'"}
	f.declare(c, 0, "list at most `N` tasks (default: all, but 100 in a table with finished tasks and no filter)")
	all := c.Flags().BoolP("all", "a", false, "also the finished ones")
	c.RunE = func(c *cobra.Command, _ []string) error {
		states, limit := unfinished, noLimit
		if *all || f.failed || slices.ContainsFunc(f.filters, isAboutState) {
			if states = nil; !f.forScript() && len(f.filters)+len(f.labels) == 0 {
				limit = psFinished
			}
		}
		if c.Flags().Changed("limit") {
			limit = f.limit
		}
		q, err := f.query(states, limit)
		if err != nil {
			return err
		}
		return f.list(c.Context(), e, q, false)
	}
	return c
}
