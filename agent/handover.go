package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	// DefaultHandOver is how long a node that leaves for good waits at most for other
	// agents to fetch its output.
	DefaultHandOver = 2 * time.Minute
	// handOverSilence is how long it waits for the leader's first message about that,
	// which covers an election. Leaders of earlier versions don't send any.
	handOverSilence = 15 * time.Second
	// grantTimeout is how long a read may arrive before the leader's message that
	// permits it, as they take different ways.
	grantTimeout = 5 * time.Second
)

// ErrForGood, as the cause of the end of Run's context, means that the node leaves its
// cluster for good: other agents fetch its output first.
var ErrForGood = errors.New("the node leaves for good")

// errNotGranted means that no leader has assigned the output to the other agent.
var errNotGranted = errors.New("the leader has not permitted it")

// Handover is the progress of moving a leaving node's output to other agents.
type Handover struct {
	Within         time.Duration // the time limit; 0: not started
	Total, Moved   int           // results whose output is not all in the task's record
	Lost           int           // for which no agent had room
	Bytes, ByBytes int64         // the size of all, and of those moved
	Over           bool          // it is finished
}

func (h Handover) String() string {
	return fmt.Sprintf("%d of %d outputs moved to other agents, %d of %d KiB", h.Moved, h.Total, h.ByBytes>>10, h.Bytes>>10)
}

// handover is the leaving node's side. Its methods are safe for concurrent use.
type handover struct {
	asked   chan struct{} // closed at the start: every session then asks its leader
	started chan struct{} // closed with the leader's first message
	over    chan struct{} // closed with its last message

	mu struct {
		sync.Mutex
		now     Handover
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

func newHandover() *handover {
	h := &handover{asked: make(chan struct{}), started: make(chan struct{}), over: make(chan struct{})}
	h.mu.grants, h.mu.granted = map[readGrant]bool{}, make(chan struct{})
	return h
}

// handOver waits until other agents have fetched this node's output. The rest is lost
// after the time limit.
func (a *Agent) handOver(ctx context.Context, within time.Duration) {
	if _, disk := a.cfg.Spool.Usage(); disk == 0 || within <= 0 {
		return
	}
	h := a.handover
	h.mu.Lock()
	h.mu.now.Within = within
	h.mu.Unlock()
	close(h.asked)
	a.cfg.Log.Info("other agents now fetch this node's output", "within", within)
	limit, silence := time.NewTimer(within), time.NewTimer(handOverSilence)
	defer limit.Stop()
	defer silence.Stop()
	heard := h.started
	for {
		select {
		case <-heard:
			heard = nil
			silence.Stop()
			continue
		case <-h.over:
			now := h.status()
			a.cfg.Log.Info("other agents have fetched this node's output", "results", now.Total, "moved", now.Moved, "lost", now.Lost, "bytes", now.ByBytes)
			return
		case <-silence.C:
			a.cfg.Log.Warn("output is lost: the leader did not answer the request to move it", "waited", handOverSilence)
		case <-limit.C:
			a.cfg.Log.Warn("output is lost in part: the time limit was reached", "within", within, "state", h.status())
		case <-ctx.Done():
		}
		return
	}
}

func (h *handover) status() Handover {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.now
}

// update stores the progress reported by the leader. A new leader counts again from 0,
// without the output that was moved before.
func (h *handover) update(m *ecsv1.HandedOn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.now = Handover{Within: h.mu.now.Within, Total: int(m.GetTotal()), Moved: int(m.GetMoved()), Lost: int(m.GetLost()),
		Bytes: m.GetBytes(), ByBytes: m.GetMovedBytes(), Over: m.GetOver()}
	if !isClosed(h.started) {
		close(h.started)
	}
	if m.GetOver() && !isClosed(h.over) {
		close(h.over)
	}
}

// grant permits another agent to read an output.
func (h *handover) grant(m *ecsv1.Grant) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.grants[readGrant{wire.ToAttemptID(m.GetToken()), m.GetNode()}] = true
	close(h.mu.granted)
	h.mu.granted = make(chan struct{})
}

// MayRead implements output.Grants. It waits a short time for the leader's message.
func (a *Agent) MayRead(ctx context.Context, node string, tok task.AttemptID) error {
	if isClosed(a.handover.asked) {
		limited, cancel := context.WithTimeout(ctx, grantTimeout)
		defer cancel()
		if a.handover.await(limited, node, tok) {
			return nil
		}
	}
	return fmt.Errorf("agent %s reads attempt %d of task %s: %w", node, tok.Attempt, tok.Task, errNotGranted)
}

func (h *handover) await(ctx context.Context, node string, tok task.AttemptID) bool {
	for {
		h.mu.Lock()
		may, more := h.mu.grants[readGrant{tok, node}], h.mu.granted
		h.mu.Unlock()
		if may {
			return true
		}
		select {
		case <-more:
		case <-ctx.Done():
			return false
		}
	}
}
