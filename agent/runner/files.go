package runner

import (
	"bytes"
	"context"
	"errors"
	"os"
	"time"

	"ecs/agent/files"
	"ecs/agent/runtime"
	"ecs/internal/task"
)

// awaitFiles stores the task's input files on the node, if the task has any. The files are either part of the task's
// request, or the client uploads them separately. In the second case, awaitFiles waits for that upload.
func (l *launcher) awaitFiles() (err error) {
	switch {
	case l.tar.Path != "":
		return nil
	case len(l.Spec.FilesTar) > 0:
		l.tar, err = l.storeTar()
		return err
	case l.arrival == nil:
		return nil
	}
	defer l.stall.pause()()
	l.resumeBackground()
	l.tar, err = l.arrival.Await(l.life.work)
	if err != nil {
		return err
	}
	return l.life.check()
}

// storeTar writes the tar of input files from the task's request to the node's disk.
func (l *launcher) storeTar() (files.Tar, error) {
	space := files.Space{Disk: l.cfg.Disk, Owner: l.Owner, Task: l.ID.Task}
	tar, err := files.Receive(l.life.work, l.cfg.FilesDir, bytes.NewReader(l.Spec.FilesTar), files.InputLimits(), space)
	if refused, ok := errors.AsType[*files.Refused](err); ok {
		return files.Tar{}, &runtime.Failure{Outcome: task.StartFailed, Cause: runtime.InTask,
			Reason: "the files of the request (files_tar) can't be used: " + refused.Reason}
	}
	return tar, err
}

// errFilesDamaged means that the node's copy of a task's input files is damaged. That is the node's fault, so the task
// is retried. The text names no path on the node, because users see it.
var errFilesDamaged = errors.New("the files that were sent for the task are damaged on its node")

// verifyFiles checks that the tar of input files on the node's disk is undamaged. The check is needed because the tar
// can sit on the disk for a long time while the container is being created and started.
func (l *launcher) verifyFiles() error {
	if l.tar.Path == "" {
		return nil
	}
	defer l.stall.pause()()
	err := files.Verify(l.life.work, l.tar.Path)
	if stopped := context.Cause(l.life.work); stopped != nil {
		return stopped
	}
	if err != nil {
		l.log.Error("the files that were sent are damaged", "file", l.tar.Path, "err", err)
		return errFilesDamaged
	}
	return nil
}

// dropFiles deletes the tar of input files from the node's disk, and refuses any further upload of input files.
func (l *launcher) dropFiles() {
	if l.arrival != nil {
		l.tar = l.arrival.Close()
	}
	if l.tar.Path == "" {
		return
	}
	if err := l.tar.Remove(); err != nil {
		l.log.Warn("could not remove the files that were sent", "err", err)
	}
}

// unpackTime returns how much to add to the timeout for starting the task, to allow for unpacking its input files.
func (l *launcher) unpackTime() time.Duration {
	if l.tar.Path == "" {
		return 0
	}
	info, err := os.Stat(l.tar.Path)
	if err != nil {
		return 0 // The archive of input files is unreadable, so the task will fail to start anyway.
	}
	return time.Duration(info.Size()/unpackRate) * time.Second
}
