// Command refill runs in a test's container, and takes every process id as soon as it is free. It prints a line
// when it is refused for the first time. A shell cannot do this, because it exits when it cannot fork.
package main

import (
	"runtime/debug"
	"syscall"

	"ecs/agent/runtime/container/privilege"
)

func main() {
	debug.SetGCPercent(-1)
	privilege.MakeThreads(4) // Go would end the process if it needed one later
	for told := false; ; {
		pid, _, errno := syscall.RawSyscall6(syscall.SYS_CLONE, uintptr(syscall.SIGCHLD), 0, 0, 0, 0, 0)
		for errno == 0 && pid == 0 {
			_, _, _ = syscall.RawSyscall6(syscall.SYS_PPOLL, 0, 0, 0, 0, 0, 0) // the child waits for ever
		}
		if errno != 0 && !told {
			told = true
			_, _ = syscall.Write(1, []byte("full\n"))
		}
		if errno != 0 {
			_ = syscall.Nanosleep(&syscall.Timespec{Nsec: 100_000}, nil)
		}
	}
}
