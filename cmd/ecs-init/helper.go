package main

import (
	"errors"
	"io"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
)

func helperEnv() []string {
	return []string{"GOMAXPROCS=1", initwire.GVisorEnv + "=" + os.Getenv(initwire.GVisorEnv)}
}

// helperSettings returns the helper's standard input, which is the start request without its data.
func helperSettings(o initwire.StartRequest) (fd int, err error) {
	o.Files, o.Input = nil, nil
	if fd, err = unix.MemfdCreate("settings", unix.MFD_CLOEXEC); err != nil {
		return -1, err
	}
	if err := writeAll(fd, initwire.AppendStartRequest(nil, o)); err != nil {
		return -1, err
	}
	_, err = syscall.Seek(fd, 0, io.SeekStart)
	return fd, err
}

// startHelper starts ecs-helper as root, and waits until it has protected itself. The program must not
// find a child that it has not started, so a process in between starts the helper and ends, and PID 1
// inherits the helper. CLONE_PARENT would do the same, but gVisor ignores it.
func startHelper(o *initwire.StartRequest) error {
	settings, err := helperSettings(*o)
	var ready [2]int // the helper closes this pipe when it is ready, or writes why it is not
	if err == nil {
		err = unix.Pipe2(ready[:], unix.O_CLOEXEC)
	}
	var between int
	if err == nil {
		between, err = syscall.ForkExec(initwire.HelperPath, []string{initwire.HelperPath, initwire.Detach}, &syscall.ProcAttr{Dir: "/", Env: helperEnv(),
			Files: []uintptr{uintptr(settings), uintptr(ready[1]), uintptr(ready[1])}})
		unix.Close(ready[1])
	}
	if err == nil {
		complaint, _ := io.ReadAll(descriptor(ready[0]))
		for err = syscall.EINTR; err == syscall.EINTR; {
			_, err = syscall.Wait4(between, nil, 0, nil)
		}
		if len(complaint) > 0 {
			err = errors.New(strings.TrimSpace(string(complaint)))
		}
	}
	if err != nil {
		return &failure{initwire.BadOther, "start the helper for commands", err}
	}
	return nil
}

// becomeHelper executes ecs-helper as the program of an idle task. It returns only if that fails.
func becomeHelper(o *initwire.StartRequest, known preparation, up *stageConn) error {
	settings, err := helperSettings(*o)
	if err == nil {
		err = errors.Join(syscall.Dup3(settings, 0, 0), syscall.Chdir("/"))
	}
	if err == nil {
		_, err = syscall.Setsid()
	}
	if err != nil {
		return &failure{initwire.BadOther, "start the helper for commands", err}
	}
	return execute([]string{initwire.HelperPath, initwire.Serve}, helperEnv(), known.ignored, up)
}
