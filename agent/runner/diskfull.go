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

// blameDisk changes result.Blame from BlameNode to BlameDisk if an attempt failed to start while the node lacked disk
// space. err is the error with which the start failed.
//
// After a BlameNode failure, the leader keeps similar tasks of the same owner off this node. After BlameDisk it does
// not. That is fairer, because another owner may have filled the disk.
func blameDisk(ctx context.Context, manager *disk.Manager, began time.Time, err error, result *task.Result) {
	if result.Blame != task.BlameNode || result.Outcome != task.Interrupted {
		return
	}
	spaceWasRefused := errors.Is(err, disk.ErrNoSpace) || errors.Is(err, files.ErrDiskFull)
	if spaceWasRefused || manager.WasShortSince(ctx, began) {
		result.Blame = task.BlameDisk
	}
}

// explainByDisk updates the result of a task that failed while the disk was full. "Failed" means that the program
// exited with a nonzero code, or that its output files did not fit on the disk.
//
// explainByDisk names the full disk in result.Reason. It also changes the outcome to task.Interrupted, so that the task
// is retried, except in two cases:
//   - The task itself, or other tasks of its owner, filled the disk.
//   - The task does not allow retries.
func explainByDisk(ctx context.Context, manager *disk.Manager, a *Assignment,
	failure disk.Failure, result *task.Result) {
	lostOutputs := result.Outputs != nil && result.Outputs.Lost == diskFullReason
	failed := result.ExitCode != 0 || lostOutputs
	if result.Outcome != task.Exited || result.Exceeded != "" || !failed || a.Spec.Idle {
		return
	}
	failure.SaysNoSpace = lostOutputs || saysNoSpace(result)
	cause, lacking := manager.Explain(ctx, a.ID, failure)
	// Continue if output files were lost, even if the disk that holds the containers had space. In that case, the full
	// disk was a different one, on which the agent keeps output files. The program cannot write to that disk, so the
	// code below does not blame the task.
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
	if !a.Spec.RetriesAfterLoss() {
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
