package tasks

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// ExitStatus returns the exit status of `run` for a finished task.
func ExitStatus(t *api.Task) int {
	switch t.Outcome {
	case api.OutcomeExited:
		if t.ExitCode != nil {
			return *t.ExitCode
		}
		return cli.ExitService
	case api.OutcomeOOMKilled:
		if t.ExitCode != nil && *t.ExitCode != 0 {
			return *t.ExitCode
		}
		return cli.ExitKilled
	case api.OutcomeTimedOut, api.OutcomeDeadlineExceeded, api.OutcomeQueueExpired, api.OutcomePullTimedOut:
		return cli.ExitTimeout
	case api.OutcomeCancelled:
		return cli.ExitCancelled
	case api.OutcomeStartFailed:
		return startFailedStatus(t.Reason)
	}
	return cli.ExitService
}

// startFailedStatus distinguishes a missing command from one that can't be executed by
// the engine's message, like docker run.
func startFailedStatus(reason string) int {
	reason = strings.ToLower(reason)
	says := func(words string) bool { return strings.Contains(reason, words) }
	switch {
	case strings.HasPrefix(reason, `unpack "`), strings.HasPrefix(reason, "the files "): // the task's files have failed, not its command
		return cli.ExitService
	case says("no such command"), says("executable file not found"), says("no such file or directory"):
		return cli.ExitNoCommand
	case says("permission denied"), says("is a directory"), says("exec format error"), says("can't be executed"):
		return cli.ExitNotExecutable
	}
	return cli.ExitService
}

// Verdict returns the lines that say how a task ended and what might help. There are none if the
// exit status says it all.
func Verdict(ctx context.Context, client *api.Client, t *api.Task, stderr string) []string {
	var lines []string
	if t.Outcome != api.OutcomeExited || t.Exceeded != "" {
		line := t.Outcome
		if t.Exceeded != "" {
			line = "out of " + t.Exceeded
		}
		if t.Reason != "" {
			line += ": " + hint.WithoutFields(t.Reason)
		}
		lines = append(lines, fmt.Sprintf("%s (task %s)", line, t.ID))
	}
	if t.Warning != "" {
		lines = append(lines, "warning: "+t.Warning)
	}
	hints := hint.For(t, []byte(stderr))
	for _, lack := range hint.ForRefusals(t.RefusedHosts) { // also if the program has done without them
		if !slices.Contains(hints, lack.Hint) {
			hints = append(hints, lack.Hint)
		}
	}
	for _, h := range hints {
		lines = append(lines, h.Why+": try "+h.Flag)
	}
	if name, advice := StoredInstead(ctx, client, t); name != "" {
		lines = append(lines, advice)
	}
	return lines
}

// succeeded reports whether a task has done what it should: its program exited with code 0.
func succeeded(t api.Task) bool {
	return t.Outcome == api.OutcomeExited && t.ExitCode != nil && *t.ExitCode == 0
}
