package run

import (
	"context"
	"os"
	"sync"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
)

// canceller turns the signals that run gets into requests for its task: the first one cancels
// the task, the second kills it, and the third ends the command without waiting for that.
type canceller struct {
	session    *session
	interrupts *cli.Interrupts
	leave      context.CancelFunc // ends the command
	accepted   chan string        // the task's id, once it is known
	passOn     bool               // the first Ctrl-C is sent to the program
	sent       bool               // that Ctrl-C has been sent
	signals    chan os.Signal
}

// watch handles the signals until stop is called. It is safe to call stop more than once.
func (c *canceller) watch(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	c.signals = make(chan os.Signal, 2)
	c.interrupts.Divert(c.signals)
	var watching sync.WaitGroup
	watching.Go(func() { c.obey(ctx) })
	return func() {
		c.interrupts.Divert(nil)
		cancel()
		watching.Wait()
		if len(c.signals) > 0 {
			c.session.asked.Store(true)
		}
	}
}

// passed reports, after watching has stopped, whether the only signal went to the program.
func (c *canceller) passed() bool { return c.sent && !c.session.asked.Load() }

func (c *canceller) obey(ctx context.Context) {
	s := c.session
	for asked := false; !asked; {
		select {
		case signal := <-c.signals:
			asked = !c.pass(signal)
		case <-ctx.Done():
			return
		}
	}
	s.asked.Store(true)
	var asking sync.WaitGroup
	defer asking.Wait()
	kill := make(chan struct{})
	s.Say("cancelling the task; press Ctrl-C again to kill it")
	asking.Go(func() { c.ask(ctx, kill) })
	if !c.anotherSignal(ctx) {
		return
	}
	s.Say("killing the task; press Ctrl-C again to exit without waiting")
	close(kill)
	if c.anotherSignal(ctx) {
		s.left.Store(true)
		c.leave()
		c.interrupts.Divert(nil) // the command may be blocked in a write
	}
}

// ask cancels the task once it is accepted, and kills it when kill is closed.
func (c *canceller) ask(ctx context.Context, kill <-chan struct{}) {
	var id string
	select {
	case id = <-c.accepted:
		c.session.cancel(ctx, id)
	case <-ctx.Done():
		return
	}
	select {
	case <-kill:
		if _, err := c.session.client.Stop(ctx, id, 0); err != nil && ctx.Err() == nil {
			c.session.Say("can't kill the task: %s", cli.Printable(err.Error()))
		}
	case <-ctx.Done():
	}
}

// anotherSignal waits for a further signal. It ignores an immediate repetition of the last one.
func (c *canceller) anotherSignal(ctx context.Context) bool {
	for last := time.Now(); ; {
		select {
		case <-c.signals:
			if time.Since(last) > cli.SameSignal {
				return true
			}
		case <-ctx.Done():
			return false
		}
	}
}

// pass sends the first Ctrl-C to the program.
func (c *canceller) pass(signal os.Signal) bool {
	typing := c.session.typing.Load()
	if !c.passOn || c.sent || signal != os.Interrupt || typing == nil {
		return false
	}
	c.sent = true
	typing.Signal("INT")
	c.session.Say("sent to the program; press Ctrl-C again to cancel the task")
	return true
}
