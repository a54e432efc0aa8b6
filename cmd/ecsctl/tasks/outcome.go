package tasks

import (
	"fmt"
	"strings"

	"ecs/cmd/ecsctl/cli"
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
	switch {
	case strings.HasPrefix(reason, `unpack "`), strings.HasPrefix(reason, "the files "): // the fault is not the command's
		return cli.ExitService
	case containsAny(reason, "no such command", "executable file not found", "no such file or directory"):
		return cli.ExitNoCommand
	case containsAny(reason, "permission denied", "is a directory", "exec format error", "can't be executed"):
		return cli.ExitNotExecutable
	}
	return cli.ExitService
}

// Verdict describes how a task ended, unless the exit status is enough, and what might
// help.
func Verdict(t *api.Task, stderr string) []string {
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
	for _, h := range hint.For(t, []byte(stderr)) {
		lines = append(lines, h.Why+": try "+h.Flag)
	}
	return lines
}

func containsAny(s string, words ...string) bool {
	for _, w := range words {
		if strings.Contains(s, w) {
			return true
		}
	}
	return false
}
