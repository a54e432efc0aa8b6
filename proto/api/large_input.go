package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

const (
	// maxHeldInput is how many bytes of ExecRequest.Stdin a container holds for its command. With more, the service
	// responds to the start only when the command has read them.
	maxHeldInput = 256 << 10
	// inputPiece is how many bytes of a larger input one request carries.
	inputPiece = 1 << 20
)

// takeLargeInput changes a request so that its input can be sent after the start, and returns that input. It returns
// nil for most requests. A command with AwaitReader stops reading while its output is unread, so its caller must be
// able to call Follow before all input has arrived.
func takeLargeInput(r *ExecRequest) []byte {
	if !r.AwaitReader || r.OpenStdin || r.Stdin == nil {
		return nil
	}
	input, err := decode(r.Stdin.Encoding, r.Stdin.Data)
	if err != nil || len(input) <= maxHeldInput { // The service explains an invalid encoding.
		return nil
	}
	r.Stdin = nil
	r.OpenStdin = true
	return input
}

// feedKey names the command of a feed.
type feedKey struct{ task, command string }

// feed is the sending of a large input to one command.
type feed struct {
	done chan struct{}
	err  error // is set before done is closed
}

// startFeed sends input to a command in the background, until the command has taken it or has ended. If that fails, it
// kills the command, which would otherwise wait for the rest. Follow waits for the feed, and reports its error.
func (s *Sandbox) startFeed(ctx context.Context, name string, input []byte) {
	key := feedKey{s.id, name}
	f := &feed{done: make(chan struct{})}
	if _, running := s.client.feeds.LoadOrStore(key, f); running {
		return
	}
	ctx = context.WithoutCancel(ctx)
	go func() {
		defer close(f.done)
		if err := s.sendAll(ctx, name, input); err != nil {
			f.err = fmt.Errorf("the command %s did not get all of its input: %w", name, err)
			_ = s.Signal(ctx, name, "KILL") // At worst, the command ends with its task.
			return
		}
		s.client.feeds.Delete(key)
	}()
}

// sendAll sends input and closes it. A command need not read its input, so the command's end is no error.
func (s *Sandbox) sendAll(ctx context.Context, name string, input []byte) error {
	sent := 0
	for piece := range slices.Chunk(input, inputPiece) {
		err := s.Input(ctx, name, int64(sent), piece, sent+len(piece) == len(input))
		ended := []Code{CodeInputClosed, CodeNotFound, CodeNotRunning, CodePaused, CodeRestarted}
		if p, ok := errors.AsType[*Problem](err); ok && slices.Contains(ended, p.Code) {
			return nil
		}
		if err != nil {
			return err
		}
		sent += len(piece)
	}
	return nil
}

// awaitFeed returns the error of the feed of a command that has ended, if it had one.
func (s *Sandbox) awaitFeed(ctx context.Context, name string) error {
	found, ok := s.client.feeds.LoadAndDelete(feedKey{s.id, name})
	if !ok {
		return nil
	}
	f := found.(*feed)
	select {
	case <-f.done:
		return f.err
	case <-ctx.Done():
		return ctx.Err()
	}
}
