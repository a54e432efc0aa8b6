package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// errInterrupted is the cause of a context that a signal cancelled.
var errInterrupted = errors.New("interrupted")

// sameSignal is the time within which a second signal is treated as the same one, because
// timeout(1) and similar programs signal both the process and its group.
const sameSignal = 250 * time.Millisecond

// interrupts handles the signals that ask a command to end. The first one cancels the
// command's context, and a later one kills the process, unless the command has diverted them.
type interrupts struct {
	mu       sync.Mutex
	received syscall.Signal // the first one
	diverted chan os.Signal
}

// watch handles signals until stop is called, which returns the first one, or 0.
func (i *interrupts) watch(signals <-chan os.Signal, cancel context.CancelCauseFunc, unguard func()) (stop func() syscall.Signal) {
	ended := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		var settled <-chan time.Time
		for {
			select {
			case s := <-signals:
				if i.handle(s, cancel) && settled == nil {
					settled = time.After(sameSignal)
				}
			case <-settled:
				unguard()
			case <-ended:
				return
			}
		}
	})
	return func() syscall.Signal {
		close(ended)
		watching.Wait()
		select {
		case s := <-signals:
			i.handle(s, cancel)
		default:
		}
		return i.received
	}
}

// handle reports whether the signal has cancelled the command.
func (i *interrupts) handle(s os.Signal, cancel context.CancelCauseFunc) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.received == 0 {
		i.received, _ = s.(syscall.Signal)
	}
	if i.diverted == nil {
		cancel(errInterrupted) // under the lock, so that the caller of divert sees it
		return true
	}
	select {
	case i.diverted <- s:
	default: // the command is behind
	}
	return false
}

// divert sends signals to a channel instead of cancelling the command; nil ends that.
func (i *interrupts) divert(to chan os.Signal) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.diverted = to
}

// forget has the command end as if there had been no signal so far.
func (i *interrupts) forget() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.received = 0
}

// holdSIGPIPE makes a write to a pipe without a reader fail instead of killing the process, so
// that the command can clean up first.
func holdSIGPIPE() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// dieOf ends the process by a signal. It returns only if that fails.
func dieOf(s syscall.Signal) {
	signal.Reset(s)
	if s != syscall.SIGPIPE {
		if syscall.Kill(os.Getpid(), s) == nil {
			time.Sleep(time.Second) // another thread may get the signal
		}
		return
	}
	// The Go runtime dies of SIGPIPE only in a write to stdout or stderr.
	r, w, err := os.Pipe()
	if err == nil && r.Close() == nil && syscall.Dup3(int(w.Fd()), syscall.Stdout, 0) == nil {
		_, _ = os.Stdout.WriteString("\n")
	}
}
