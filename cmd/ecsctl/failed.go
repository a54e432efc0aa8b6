package main

import (
	"strconv"
	"strings"
	"time"

	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// succeeded reports whether a task has done what it should: its program exited with code 0.
func succeeded(t api.Task) bool {
	return t.Outcome == api.OutcomeExited && t.ExitCode != nil && *t.ExitCode == 0
}

// printTasks prints a table of tasks, or of the reasons why they have failed.
func (a *app) printTasks(tasks []api.Task, failed bool) error {
	if !failed {
		return taskTable(tasks, time.Now()).print(a.stdout)
	}
	t := &table{header: []string{"ID", "NAME", "OUTCOME", "EXIT", "AGE", "NODE", "COMMAND", "REASON"}}
	for _, k := range tasks {
		reason := hint.WithoutFields(k.Reason)
		if reason == "" {
			reason = "see: ecsctl logs " + k.ID
		}
		t.add(k.ID, k.Spec.Labels[nameLabel], k.Outcome, exitText(&k), age(k.SubmittedAt, time.Now()), k.Node,
			shorten(strings.Join(k.Spec.Command, " "), 30), reason)
	}
	return t.print(a.stdout)
}

func exitText(t *api.Task) string {
	if t.ExitCode == nil {
		return ""
	}
	return strconv.Itoa(*t.ExitCode)
}
