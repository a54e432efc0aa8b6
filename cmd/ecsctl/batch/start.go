package batch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// start submits a batch, and sends it the files. Without detach it then prints the
// results until the batch has finished. The first signal cancels the batch, and the second one ends
// the command.
func start(ctx context.Context, e *cli.Env, client *api.Client, how *printing, detach bool, key string, files uploads,
	submit func(context.Context) (*api.Batch, error)) error {
	if err := how.copier.folders.Create(); err != nil {
		return err
	}
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	s := newSession(e, client, how)
	s.abandons = key == "" // with a key, the user expects that a repeated command continues
	accepted := make(chan string, 1)
	stopCancelling := s.cancelOnSignal(ctx, e.Interrupts, accepted, leave)
	defer stopCancelling()
	if ctx.Err() != nil { // interrupted before there was a batch
		return context.Cause(ctx)
	}
	b, err := submit(ctx)
	if err != nil && ctx.Err() != nil {
		return errors.New("interrupted before the cluster responded; if `ecsctl batch ls` shows the batch, `ecsctl batch cancel ID` ends it")
	} else if err != nil {
		return err
	}
	accepted <- b.ID
	if err := how.copier.folders.Begin(b.ID, key); err != nil { // only now, so that a refused batch deletes nothing
		return s.brokeOff(ctx, b, err)
	}
	if b.Warning != "" {
		s.screen.say("warning: %s", cli.Printable(b.Warning))
	}
	if files.shared != nil && !b.FilesStored && b.State == api.BatchUploading { // a repeated command may find them stored
		if err := s.sendFiles(ctx, b.ID, files.shared); err != nil {
			return err
		}
	}
	if !detach {
		if n := ended(b.Counts); n > 0 {
			s.screen.say("batch %s has %s, of which %d have ended; the output begins with the first", b.ID, items(b.Counts.Items), n)
		} else {
			s.screen.say("batch %s has %s", b.ID, items(b.Counts.Items))
		}
		if files.own != nil {
			return s.followAndSend(ctx, b, files.own)
		}
		return s.follow(ctx, b)
	}
	if files.own != nil {
		if err := s.sendItemFiles(ctx, b, files.own); err != nil {
			return err
		}
	}
	if stopCancelling() {
		s.cancel(ctx, b.ID) // the first request may have been given up
		return errors.New(s.fate(b.ID))
	}
	if _, err := fmt.Fprintln(e.Stdout, b.ID); err != nil {
		s.screen.say("batch %s was started, but its id was not printed", b.ID)
		return err
	}
	return nil
}

// cancelOnSignal handles signals until stop is called, which reports whether there was one. It is safe
// to call stop more than once. accepted gets the batch's id, and leave ends the command.
func (s *session) cancelOnSignal(ctx context.Context, interrupts *cli.Interrupts, accepted <-chan string, leave func()) (stop func() (asked bool)) {
	ctx, cancel := context.WithCancel(ctx)
	signals, asked := make(chan os.Signal, 2), false
	interrupts.Divert(signals)
	var parts sync.WaitGroup
	parts.Go(func() {
		if asked = nextSignal(ctx, signals, time.Time{}); !asked {
			return
		}
		// Each of these may have to wait, and neither must delay the second signal.
		parts.Go(func() { s.screen.say("cancelling the batch; press Ctrl-C again to exit without waiting") })
		parts.Go(func() {
			select {
			case id := <-accepted:
				s.cancel(ctx, id)
			case <-ctx.Done():
			}
		})
		if nextSignal(ctx, signals, time.Now().Add(cli.SameSignal)) {
			leave()
			interrupts.Divert(nil) // the command may be blocked in a write
		}
	})
	return func() bool {
		interrupts.Divert(nil)
		cancel()
		parts.Wait()
		return asked || len(signals) > 0
	}
}

// nextSignal waits for a signal that arrives after a time. It returns false if ctx ends first.
func nextSignal(ctx context.Context, signals <-chan os.Signal, after time.Time) bool {
	for {
		select {
		case <-signals:
			if time.Now().After(after) {
				return true
			}
		case <-ctx.Done():
			return false
		}
	}
}
