package runner

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"ecs/agent/disk"
	"ecs/internal/task"
)

// noSpaceMessages are the usual ways in which programs report a full disk, in lower case.
var noSpaceMessages = []string{"no space left", "enospc", "disk is full", "disk full", "enough free space"}

// blameDisk changes the blame for a failed start from BlameNode to BlameDisk if the disk was short of space during the
// start. BlameNode would make the leader keep the owner's similar tasks off this node. A full disk does not call for
// that, because the node already refuses all tasks until it has space again.
func blameDisk(ctx context.Context, manager *disk.Manager, began time.Time, result *task.Result) {
	if result.Blame == task.BlameNode && result.Outcome == task.Interrupted && manager.WasShortSince(ctx, began) {
		result.Blame = task.BlameDisk
	}
}

// explainByDisk changes the result of a program that has failed while the disk was full:
//
//   - If the task or its owner had filled the disk, or if the task cannot be retried, it only sets result.Reason.
//   - In all other cases, it also changes the outcome to task.Interrupted, so that the task is retried.
func explainByDisk(ctx context.Context, manager *disk.Manager, a *Assignment, began time.Time, result *task.Result) {
	failedByItself := result.Outcome == task.Exited && result.ExitCode != 0 && result.Exceeded == ""
	if !failedByItself || a.Spec.Idle {
		return
	}
	failure := disk.Failure{StartedAt: began, SaysNoSpace: saysNoSpace(result)}
	cause, lacking := manager.Explain(ctx, a.ID, failure)
	if cause == disk.NotTheDisk {
		return
	}
	reason := "the disk of its node was full"
	if lacking == disk.Inodes {
		reason = "the disk of its node had no inodes left"
	}
	if cause == disk.OwnFiles {
		result.Reason = reason + ", mostly because of this task's files and those of its key or team"
		return
	}
	result.Reason = reason + ", mostly because of files that this task had not written"
	if a.Spec.Delivery == task.AtMostOnce || a.Spec.InfrastructureRetries == 0 {
		return
	}
	result.Reason = fmt.Sprintf("the program exited with %d, and %s", result.ExitCode, result.Reason)
	result.Outcome = task.Interrupted
	result.HasExit = false
	result.ExitCode = 0
	result.Signal = ""
}

// saysNoSpace reports whether the program has printed a message about a full disk. It searches only the beginning and
// the end of stdout and stderr, because a Result does not hold the middle of a long output.
func saysNoSpace(result *task.Result) bool {
	for _, part := range [][]byte{result.Stderr.Head, result.Stderr.Tail, result.Stdout.Head, result.Stdout.Tail} {
		part = bytes.ToLower(part)
		for _, message := range noSpaceMessages {
			if bytes.Contains(part, []byte(message)) {
				return true
			}
		}
	}
	return false
}
