package tasks

import (
	"strconv"
	"strings"
	"time"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// succeeded reports whether a task has done what it should: its program exited with code 0.
func succeeded(t api.Task) bool {
	return t.Outcome == api.OutcomeExited && t.ExitCode != nil && *t.ExitCode == 0
}

// printTasks prints a table of tasks, or of the reasons why they have failed.
func printTasks(e *cli.Env, tasks []api.Task, failed bool) error {
	if !failed {
		return taskTable(tasks, time.Now()).Print(e.Stdout)
	}
	t := cli.NewTable("ID", "NAME", "OUTCOME", "EXIT", "AGE", "NODE", "COMMAND", "REASON")
	for _, k := range tasks {
		reason := hint.WithoutFields(k.Reason)
		if reason == "" {
			reason = "see: ecsctl logs " + k.ID
		}
		t.Add(k.ID, k.Spec.Labels[NameLabel], k.Outcome, exitText(&k), cli.Age(k.SubmittedAt, time.Now()), k.Node,
			cli.Shorten(strings.Join(k.Spec.Command, " "), 30), reason)
	}
	return t.Print(e.Stdout)
}

func exitText(t *api.Task) string {
	if t.ExitCode == nil {
		return ""
	}
	return strconv.Itoa(*t.ExitCode)
}
