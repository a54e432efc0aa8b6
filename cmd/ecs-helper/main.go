// Command ecs-helper runs in the container of a task that accepts commands. It starts commands, keeps
// their output, reads and writes files and connects to ports, as package sandbox describes.
//
// The second stage of ecs-init starts it as root, beside the task's program or in its place. It changes to
// the reserved user of PID 1 and makes itself untraceable, because it keeps the container's
// capabilities for the commands that it starts. It never opens a file of the container itself: a
// file call is served by another process of this program, which has only the rights of the call's user.
//
// Like PID 1, it must not need a new thread later, because the task may have used up its limit of
// processes. So all waiting goes through Go's poller. Its goroutines end with the process.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/container/privilege"
	"ecs/cmd/ecs-helper/commands"
	"ecs/cmd/ecs-helper/files"
	"ecs/cmd/ecs-helper/process"
	"ecs/internal/sandbox"
)

const (
	// filesArgument makes the process serve one file call. The task's working directory follows it.
	filesArgument = "files"
	// spareThreads are for the poller, signals, a fork, the garbage collector, and a reserve.
	spareThreads = 6
	// The exit codes are those of ecs-init.
	exitRefuse, exitFault = 64, 70
)

func main() {
	switch {
	case len(os.Args) == 2 && os.Args[0] == initwire.HelperPath && os.Args[1] == initwire.Detach:
		_, err := syscall.ForkExec(initwire.HelperPath, []string{initwire.HelperPath, initwire.Serve},
			&syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setsid: true}})
		exitOn(err)
	case len(os.Args) == 2 && os.Args[0] == initwire.HelperPath && os.Args[1] == initwire.Serve:
		s, err := setUp()
		exitOn(err)
		s.run()
	case len(os.Args) == 3 && os.Args[1] == filesArgument:
		stdio := struct {
			io.Reader
			io.Writer
		}{os.Stdin, os.Stdout}
		files.Serve(sandbox.NewConn(stdio), os.Args[2], os.Getenv("HOME"))
	default:
		fmt.Fprintln(os.Stderr, "ecs-helper only runs in a task's container, where ecs-init starts it as "+initwire.HelperPath)
		os.Exit(exitRefuse)
	}
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "ecs-helper:", err)
		os.Exit(exitFault)
	}
}

// setUp reads the task's start request from standard input, and protects the process. It then closes
// its standard streams, which tells the second stage that the program may start.
func setUp() (*server, error) {
	text, err := io.ReadAll(os.Stdin)
	if err != nil {
		return nil, fmt.Errorf("read the start request: %w", err)
	}
	task, err := initwire.ParseStartRequest(text)
	if err != nil || task.Helper == nil {
		return nil, errors.Join(errors.New("standard input has no start request for a helper"), err)
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	if err := protect(); err != nil {
		return nil, err
	}
	debug.SetGCPercent(25) // the heap counts as the task's memory
	starter := process.NewStarter(task, null)
	go starter.Reap()
	replaced := []int{0, 1} // an idle task shows a crash of the helper in its standard error
	if !task.Helper.Idle {
		replaced = append(replaced, 2)
		signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP) // as from `kill -1` in a script
	}
	privilege.MakeThreads(spareThreads)
	for _, fd := range replaced {
		if err := unix.Dup3(int(null.Fd()), fd, 0); err != nil {
			return nil, err
		}
	}
	return &server{nonce: task.Helper.Nonce, starter: starter, commands: commands.New(starter, task.Helper.Output),
		fileCalls: make(chan struct{}, maxFileCalls)}, nil
}

// protect changes to the reserved user. Only the capabilities for starting and signalling commands
// stay effective.
func protect() error {
	all, err := privilege.BecomeReserved()
	if err != nil {
		return err
	}
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("forbid tracing: %w", err)
	}
	const needed = 1<<unix.CAP_KILL | 1<<unix.CAP_SETUID | 1<<unix.CAP_SETGID
	if err := (privilege.Caps{Effective: needed, Permitted: all}).SetEverywhere(); err != nil {
		return fmt.Errorf("drop capabilities: %w", err)
	}
	return nil
}
