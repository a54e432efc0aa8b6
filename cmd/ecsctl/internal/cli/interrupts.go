package cli

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// ErrInterrupted is the cause of a context that a signal cancelled.
var ErrInterrupted = errors.New("interrupted")

// SameSignal is the time within which a second signal is treated as the same one, because
// timeout(1) and similar programs signal both the process and its group.
const SameSignal = 250 * time.Millisecond

// Interrupts handles the signals that ask a command to end. The first one cancels the
// command's context, and a later one kills the process, unless the command has diverted them.
type Interrupts struct {
	signals <-chan os.Signal
	unguard func()

	mu       sync.Mutex
	received syscall.Signal // the first one
	diverted chan os.Signal
}

// NewInterrupts returns the handler for the signals that arrive on a channel: Ctrl-C, SIGTERM and
// SIGHUP. It calls unguard when further signals are to kill the process.
func NewInterrupts(signals <-chan os.Signal, unguard func()) *Interrupts {
	return &Interrupts{signals: signals, unguard: unguard}
}

// watch handles signals until the returned function is called. That function returns the first signal received, or 0.
func (i *Interrupts) watch(cancel context.CancelCauseFunc) (stop func() syscall.Signal) {
	ended := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		var settled <-chan time.Time
		for {
			select {
			case s := <-i.signals:
				if i.handle(s, cancel) && settled == nil {
					settled = time.After(SameSignal)
				}
			case <-settled:
				i.unguard()
			case <-ended:
				return
			}
		}
	})
	return func() syscall.Signal {
		close(ended)
		watching.Wait()
		select {
		case s := <-i.signals:
			i.handle(s, cancel)
		default:
		}
		return i.received
	}
}

// handle reports whether the signal has cancelled the command.
func (i *Interrupts) handle(s os.Signal, cancel context.CancelCauseFunc) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.received == 0 {
		i.received, _ = s.(syscall.Signal)
	}
	if i.diverted == nil {
		cancel(ErrInterrupted) // under the lock, so that the caller of Divert sees the cancellation
		return true
	}
	select {
	case i.diverted <- s:
	default: // the command has not yet handled the earlier ones
	}
	return false
}

// Divert sends signals to a channel instead of cancelling the command. Divert(nil) restores the default.
func (i *Interrupts) Divert(to chan os.Signal) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.diverted = to
}

// Forget discards the signals received so far, so that they do not affect the exit status.
func (i *Interrupts) Forget() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.received = 0
}

// HoldSIGPIPE makes a write to a pipe without a reader fail instead of killing the process, so
// that the command can clean up first.
func HoldSIGPIPE() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }
