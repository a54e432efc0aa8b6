// Package handover moves the output of finished tasks to other agents when a node leaves for good.
// The leader chooses an agent for each output, and that agent fetches it from the leaving node.
//
// The owners take turns, each beginning with its newest output. The receiving agents check lengths and hashes, and one
// log entry records the new locations.
package handover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"ecs/agent/spool"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	// silenceTimeout is how long a Sender waits for the leader's first report of progress,
	// which covers an election. Leaders of earlier versions don't send any.
	silenceTimeout = 15 * time.Second
	// grantTimeout is how long a read may arrive before the leader's message that
	// permits it, because they use different connections.
	grantTimeout = 5 * time.Second
)

// errNotGranted means that no leader has assigned the output to the other agent.
var errNotGranted = errors.New("the leader has not permitted it")

// Progress is the progress of moving a leaving node's output to other agents.
type Progress struct {
	Within         time.Duration // the time limit; 0: not started
	Total, Moved   int           // results whose output is not all in the task's record
	Lost           int           // results for which no agent had space
	Bytes, ByBytes int64         // the size of all, and of those moved
	Over           bool          // it is finished
}

// String implements fmt.Stringer.
func (h Progress) String() string {
	return fmt.Sprintf("%d of %d outputs moved to other agents, %d of %d KiB", h.Moved, h.Total, h.ByBytes>>10, h.Bytes>>10)
}

// Sender is the leaving node's side of a handover. Its methods are safe for concurrent use.
type Sender struct {
	spool *spool.Spool
	log   *slog.Logger
	asked chan struct{} // see Started
	heard chan struct{} // closed with the leader's first message
	over  chan struct{} // closed with its last message

	mu struct {
		sync.Mutex
		now     Progress
		grants  map[readGrant]bool
		granted chan struct{} // closed and replaced at every grant
	}
}

// readGrant permits an agent to read an output. Several agents can have one for the same
// output, as the leader asks another agent if the first is slow.
type readGrant struct {
	attemptID task.AttemptID
	node      string
}

// NewSender returns a Sender for the output in s.
func NewSender(s *spool.Spool, log *slog.Logger) *Sender {
	h := &Sender{spool: s, log: log, asked: make(chan struct{}), heard: make(chan struct{}), over: make(chan struct{})}
	h.mu.grants, h.mu.granted = map[readGrant]bool{}, make(chan struct{})
	return h
}

// Started is closed when the handover begins. Every session then asks its leader to organise it.
func (h *Sender) Started() <-chan struct{} { return h.asked }

// Run waits until other agents have fetched this node's output. The rest is lost
// after the time limit.
func (h *Sender) Run(ctx context.Context, within time.Duration) {
	if _, disk := h.spool.Usage(); disk == 0 || within <= 0 {
		return
	}
	h.mu.Lock()
	h.mu.now.Within = within
	h.mu.Unlock()
	close(h.asked)
	h.log.Info("other agents now fetch this node's output", "within", within)
	limit, silence := time.NewTimer(within), time.NewTimer(silenceTimeout)
	defer limit.Stop()
	defer silence.Stop()
	heard := h.heard
	for {
		select {
		case <-heard:
			heard = nil
			silence.Stop()
			continue
		case <-h.over:
			now := h.Progress()
			h.log.Info("other agents have fetched this node's output", "results", now.Total, "moved", now.Moved, "lost", now.Lost, "bytes", now.ByBytes)
			return
		case <-silence.C:
			h.log.Warn("output is lost: the leader did not respond to the request to move it", "waited", silenceTimeout)
		case <-limit.C:
			h.log.Warn("output is lost in part: the time limit was reached", "within", within, "state", h.Progress())
		case <-ctx.Done():
		}
		return
	}
}

// Progress returns what the leader has reported last.
func (h *Sender) Progress() Progress {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.now
}

// Update stores the progress reported by the leader. A new leader counts again from 0,
// without the output that was moved before.
func (h *Sender) Update(m *ecsv1.HandedOn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.now = Progress{Within: h.mu.now.Within, Total: int(m.GetTotal()), Moved: int(m.GetMoved()), Lost: int(m.GetLost()),
		Bytes: m.GetBytes(), ByBytes: m.GetMovedBytes(), Over: m.GetOver()}
	if !wait.IsClosed(h.heard) {
		close(h.heard)
	}
	if m.GetOver() && !wait.IsClosed(h.over) {
		close(h.over)
	}
}

// Grant permits another agent to read an output.
func (h *Sender) Grant(m *ecsv1.Grant) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.grants[readGrant{wire.ToAttemptID(m.GetToken()), m.GetNode()}] = true
	close(h.mu.granted)
	h.mu.granted = make(chan struct{})
}

// MayRead implements server.Grants. It waits a short time for the leader's grant.
func (h *Sender) MayRead(ctx context.Context, node string, id task.AttemptID) error {
	if wait.IsClosed(h.asked) && h.awaitGrant(ctx, node, id) {
		return nil
	}
	return fmt.Errorf("agent %s reads attempt %d of task %s: %w", node, id.Attempt, id.Task, errNotGranted)
}

func (h *Sender) awaitGrant(ctx context.Context, node string, id task.AttemptID) bool {
	ctx, cancel := context.WithTimeout(ctx, grantTimeout)
	defer cancel()
	for {
		h.mu.Lock()
		may, more := h.mu.grants[readGrant{id, node}], h.mu.granted
		h.mu.Unlock()
		if may {
			return true
		}
		if wait.Signal(ctx, more) != nil {
			return false
		}
	}
}
