// Package tasks is the commands for tasks that exist already: `ecsctl tasks`, and the same commands
// under Docker's names, such as ps, logs, stop and cp.
package tasks

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ecs/internal/task/hint"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// Command is `ecsctl tasks`.
func Command(e *cli.Env) *cobra.Command {
	return cli.Group("tasks", "List, show, cancel and delete tasks, and get their output",
		tasksList(e), tasksShow(e), tasksLogs(e), Copy(e), tasksDeadline(e), stopCommand(e, false), tasksRemove(e))
}

// nameNodes replaces the ids of nodes with their names, also in reasons. Unknown nodes keep their id.
func nameNodes(tasks []api.Task) {
	for i := range tasks {
		t := &tasks[i]
		t.Node = cmp.Or(t.NodeName, t.Node)
		for j := range t.Attempts {
			at := &t.Attempts[j]
			name := cmp.Or(at.NodeName, at.Node)
			t.Reason = strings.ReplaceAll(t.Reason, "node "+at.Node, "node "+name)
			at.Reason = strings.ReplaceAll(at.Reason, "node "+at.Node, "node "+name)
			at.Node = name
		}
	}
}

// taskTable lists tasks. The columns of names and notes are left out if no task has one.
func taskTable(tasks []api.Task, now time.Time) *cli.Table {
	t := cli.NewTable("ID", "STATE", "OUTCOME", "EXIT", "AGE", "RUN", "NODE", "ZONE", "IMAGE", "COMMAND")
	named := slices.ContainsFunc(tasks, func(k api.Task) bool { return k.Spec.Labels[api.NameLabel] != "" })
	if named {
		t.Header = slices.Insert(t.Header, 1, "NAME")
	}
	noted := slices.ContainsFunc(tasks, func(k api.Task) bool { return taskNote(k, now) != "" })
	if noted {
		t.Header = append(t.Header, "NOTE")
	}
	for _, k := range tasks {
		run := ""
		if k.Times != nil && k.Times.Run != nil && k.Finished() {
			run = millis(*k.Times.Run)
		}
		row := []string{k.ID, k.Status(), k.Outcome, codeText(k.ExitCode), cli.Age(k.SubmittedAt, now), run, k.Node, k.Zone, k.Spec.Image,
			cli.Shorten(strings.Join(k.Spec.Command, " "), 40)}
		if named {
			row = slices.Insert(row, 1, k.Spec.Labels[api.NameLabel])
		}
		if noted {
			row = append(row, taskNote(k, now))
		}
		t.Add(row...)
	}
	return t
}

// millis formats milliseconds for people.
func millis(ms float64) string {
	if ms < 1000 {
		return strconv.FormatFloat(ms, 'f', 1, 64) + "ms"
	}
	return cli.Span(time.Duration(ms * float64(time.Millisecond)))
}

// failureTable lists tasks with the reasons why they have failed.
func failureTable(tasks []api.Task, now time.Time) *cli.Table {
	t := cli.NewTable("ID", "NAME", "OUTCOME", "EXIT", "AGE", "NODE", "COMMAND", "REASON")
	for _, k := range tasks {
		t.Add(k.ID, k.Spec.Labels[api.NameLabel], k.Outcome, codeText(k.ExitCode), cli.Age(k.SubmittedAt, now), k.Node,
			cli.Shorten(strings.Join(k.Spec.Command, " "), 30), cmp.Or(hint.WithoutFields(k.Reason), "see: ecsctl logs "+k.ID))
	}
	return t
}

// codeText formats an exit code, which may be missing.
func codeText(code *int) string {
	if code == nil {
		return ""
	}
	return strconv.Itoa(*code)
}
