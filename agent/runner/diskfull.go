package runner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"ecs/agent/disk"
	"ecs/agent/files"
	"ecs/internal/task"
)

// diskFullReason tells users why a task has failed or has lost its output files.
const diskFullReason = "the disk of its node was full"

// noSpaceMessages are the usual ways in which programs report a full disk, in lower case.
var noSpaceMessages = []string{"no space left", "enospc", "disk is full", "disk full", "enough free space"}

// blameDisk changes the blame for a failed start from BlameNode to BlameDisk if the node lacked disk space. err is the
// error of the start. BlameNode would make the leader keep the owner's similar tasks off this node, although another
// owner may have filled the disk.
func blameDisk(ctx context.Context, manager *disk.Manager, began time.Time, err error, result *task.Result) {
	if result.Blame != task.BlameNode || result.Outcome != task.Interrupted {
		return
	}
	spaceWasRefused := errors.Is(err, disk.ErrNoSpace) || errors.Is(err, files.ErrDiskFull)
	if spaceWasRefused || manager.WasShortSince(ctx, began) {
		result.Blame = task.BlameDisk
	}
}

// explainByDisk changes the result of a task that has failed while the disk was full. A task has failed if its program
// has exited with an error, or if its output files did not fit on the disk.
//
//   - If the task or its owner had filled the disk, or if the task cannot be retried, it only sets result.Reason.
//   - In all other cases, it also changes the outcome to task.Interrupted, so that the task is retried.
func explainByDisk(ctx context.Context, manager *disk.Manager, a *Assignment,
	failure disk.Failure, result *task.Result) {
	lostOutputs := result.Outputs != nil && result.Outputs.Lost == diskFullReason
	failed := result.ExitCode != 0 || lostOutputs
	if result.Outcome != task.Exited || result.Exceeded != "" || !failed || a.Spec.Idle {
		return
	}
	failure.SaysNoSpace = lostOutputs || saysNoSpace(result)
	cause, lacking := manager.Explain(ctx, a.ID, failure)
	// If the outputs are lost although the containers' disk had space, the agent stores them on a separate disk. The
	// program cannot write to that disk, so the loss is treated as the fault of others.
	if cause == disk.NotTheDisk && !lostOutputs {
		return
	}
	reason := diskFullReason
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
	if result.ExitCode == 0 {
		result.Reason = "its output files were lost, and " + result.Reason
	} else {
		result.Reason = fmt.Sprintf("the program exited with %d, and %s", result.ExitCode, result.Reason)
	}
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
