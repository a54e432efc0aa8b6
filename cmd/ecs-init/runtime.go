package main

import (
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"
	"unsafe"
)

// spareThreads is how many threads are created before the program runs: for the loop, the
// reaper, signals, the garbage collector, and a reserve. If the Go runtime can't create a
// thread that it needs, it ends the process.
const spareThreads = 6

// tuneRuntime reduces the Go runtime's memory.
func tuneRuntime() {
	runtime.GOMAXPROCS(1)
	// The heap is tiny, and the collector's minimum shrinks with it, to 0.8 MiB. With
	// half of that, collections were observed at the end of short programs.
	debug.SetGCPercent(20)
}

// forwardSignals forwards the signals that PID 1 gets from outside to the program, as
// `docker stop` expects. It also handles signals that would end a Go process.
//
// A program that runs as root can send PID 1 any signal through F_SETOWN and F_SETSIG,
// even without capabilities. Go's runtime would take signals such as SIGSEGV for real
// faults and end. So they are ignored, which the kernel disregards for real faults. The
// default action would not do: the kernel spares the first process of a namespace only while
// the thread that is addressed has not blocked the signal, as it has in every handler.
//
// SIGCHLD needs no handler, which would only wake a thread: the reaper waits anyway.
//
// Further signals that are to be forwarded can be added to the returned channel.
func forwardSignals(send func(syscall.Signal)) chan<- os.Signal {
	incoming := make(chan os.Signal, 16)
	signal.Notify(incoming, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGABRT, syscall.SIGALRM)
	for _, s := range []syscall.Signal{syscall.SIGILL, syscall.SIGTRAP, syscall.SIGBUS, syscall.SIGFPE, syscall.SIGSEGV,
		syscall.SIGSTKFLT, syscall.SIGSYS, syscall.SIGIO, syscall.SIGURG, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU, sigCancel, sigSyncCall} {
		setAction(s, ignore)
	}
	setAction(syscall.SIGCHLD, byDefault)
	// This goroutine ends with the process, like the reaper.
	go func() {
		for s := range incoming {
			if number := s.(syscall.Signal); number != syscall.SIGABRT && number != syscall.SIGALRM {
				send(number)
			}
		}
	}()
	return incoming
}

// Go has no handlers for these signals, which it leaves to glibc and musl.
const sigCancel, sigSyncCall = 32, 34

// setAction replaces the Go runtime's handler of a signal.
func setAction(s syscall.Signal, handler uint64) {
	action := [4]uint64{handler} // no flags, nothing masked
	_, _, _ = syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(&action)), 0, 8, 0, 0)
}
