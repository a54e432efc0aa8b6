package fake

import (
	"context"
	"fmt"
	"io"
	"sync"

	"ecs/agent/runtime"
)

const (
	// heldBytes is how much of a stream is kept while there is no agent. After that the
	// program's writes block.
	heldBytes = 256 << 10
	// unknownBytes is how much output an agent may have received without having
	// acknowledged it.
	unknownBytes = 64 << 10
)

// stream is one output stream of a program.
type stream struct {
	mu    sync.Mutex
	to    io.Writer     // nil: no agent is connected
	base  int64         // the offset of held
	held  []byte        // the newest bytes; an agent may have received some of them
	space chan struct{} // closed when an agent attaches
}

func newStream(to io.Writer) *stream { return &stream{to: to, space: make(chan struct{})} }

// write passes p on. Without an agent it keeps p, and blocks when heldBytes are kept.
func (s *stream) write(ctx context.Context, p []byte) (int, error) {
	for rest := p; ; {
		n, space, err := s.store(rest)
		if rest = rest[n:]; err != nil || len(rest) == 0 {
			return len(p) - len(rest), err
		}
		select {
		case <-space:
		case <-ctx.Done():
			return len(p) - len(rest), ctx.Err()
		}
	}
}

func (s *stream) store(p []byte) (n int, space <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.to == nil {
		n = min(len(p), heldBytes-len(s.held))
		s.held = append(s.held, p[:n]...)
		return n, s.space, nil
	}
	if n, err = s.to.Write(p); err != nil {
		return n, nil, err
	}
	if over := len(s.held) + len(p) - unknownBytes; over > 0 {
		s.base += int64(over)
		kept := min(over, len(s.held))
		s.held = append(s.held[:0], s.held[kept:]...)
		p = p[over-kept:]
	}
	s.held = append(s.held, p...)
	return n, nil, nil
}

// detach keeps further output for the next agent.
func (s *stream) detach() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.to = nil
}

// attach sends all output from the offset on to an agent.
func (s *stream) attach(to io.Writer, from int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if end := s.base + int64(len(s.held)); from < 0 || from > end {
		return fmt.Errorf("output was requested from offset %d, but ends at %d", from, end)
	}
	if from < s.base {
		if skipper, ok := to.(runtime.Skipper); ok {
			skipper.Skip(s.base - from)
		}
		from = s.base
	}
	if _, err := to.Write(s.held[from-s.base:]); err != nil {
		return err
	}
	s.held = append(s.held[:0], s.held[from-s.base:]...) // drops what the agent has stored
	s.base = from
	s.to = to
	close(s.space)
	s.space = make(chan struct{})
	return nil
}

// contextWriter writes to a stream until ctx ends.
type contextWriter struct {
	ctx context.Context
	*stream
}

func (u contextWriter) Write(p []byte) (int, error) { return u.write(u.ctx, p) }
