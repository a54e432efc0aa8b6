// Package handover moves the output of finished tasks to other agents when a node leaves permanently. The leader
// chooses an agent for each task's output, and that agent fetches the output from the leaving node.
//
// The handover has a time limit. So that a single owner cannot use up the time, the leader goes through the owners in
// turn, and picks each owner's newest remaining output. The receiving agents verify the length and the hash of each
// output. The leader records the new locations in the Raft log, several at a time.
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
	// firstReportTimeout is how long a Sender waits for the leader to respond to its request to move this node's output
	// to other agents. The leader responds with progress reports, but a leader that runs an earlier version never does.
	// The timeout is long enough for the cluster to elect a new leader.
	firstReportTimeout = 15 * time.Second
	// grantTimeout is how long MayRead waits for the leader to confirm that another agent may copy a task's output from
	// this node. The other agent's request can arrive before the leader's confirmation, because they travel over
	// different connections.
	grantTimeout = 5 * time.Second
)

// errNotGranted means that another agent has asked to read a task's output from this node, but the leader has not
// permitted that agent to read it.
var errNotGranted = errors.New("the leader has not permitted it")

// Progress is the progress of moving a leaving node's output to other agents.
type Progress struct {
	// Within is the time limit of the handover. It is 0 if the handover has not started.
	Within time.Duration
	// Total is the number of task outputs that have to be moved, and Moved is the number moved so far. A small output
	// is not counted, because it is stored in the task's record and needs no move.
	Total, Moved int
	// Lost counts the outputs that could not be moved, for example because no agent had space for them.
	Lost int
	// Bytes is the size of all the output. MovedBytes is the size of the output that has been moved.
	Bytes, MovedBytes int64
	// Over means that the handover has finished.
	Over bool
}

// String implements fmt.Stringer.
func (h Progress) String() string {
	return fmt.Sprintf("%d of %d outputs moved to other agents, %d of %d KiB",
		h.Moved, h.Total, h.MovedBytes>>10, h.Bytes>>10)
}

// Sender runs on a node that is leaving the cluster, and lets other agents fetch the node's task output. Its methods
// are safe for concurrent use.
type Sender struct {
	spool       *spool.Spool
	log         *slog.Logger
	started     chan struct{} // started is closed when the handover begins.
	firstReport chan struct{} // firstReport is closed when the leader's first progress report arrives.
	lastReport  chan struct{} // lastReport is closed when the leader's last progress report arrives.

	mu struct {
		sync.Mutex
		progress Progress
		grants   map[readGrant]bool
		// grantAdded wakes the reads that wait for permission. Each call of Grant closes this channel and replaces it.
		grantAdded chan struct{}
	}
}

// readGrant permits an agent to read an output. Several agents can have a grant for the same output, because the leader
// asks another agent if the first is slow.
type readGrant struct {
	attemptID task.AttemptID
	node      string
}

// NewSender returns a Sender for the output in s.
func NewSender(s *spool.Spool, log *slog.Logger) *Sender {
	h := &Sender{spool: s, log: log, started: make(chan struct{}),
		firstReport: make(chan struct{}), lastReport: make(chan struct{})}
	h.mu.grants, h.mu.grantAdded = map[readGrant]bool{}, make(chan struct{})
	return h
}

// Started returns a channel that is closed when this node begins to hand its task output over to other agents. From
// then on, whenever the agent connects to a leader, it asks that leader to move the output.
func (h *Sender) Started() <-chan struct{} { return h.started }

// Run asks for this node's task output to be moved to other agents, and waits until they have fetched it. It waits at
// most for the given duration. Output that has not been fetched by then is lost.
func (h *Sender) Run(ctx context.Context, within time.Duration) {
	if _, disk := h.spool.Usage(); disk == 0 || within <= 0 {
		return
	}
	h.mu.Lock()
	h.mu.progress.Within = within
	h.mu.Unlock()
	close(h.started)
	h.log.Info("other agents now fetch this node's output", "within", within)
	limit, noReport := time.NewTimer(within), time.NewTimer(firstReportTimeout)
	defer limit.Stop()
	defer noReport.Stop()
	firstReport := h.firstReport
	for {
		select {
		case <-firstReport:
			firstReport = nil
			noReport.Stop()
			continue
		case <-h.lastReport:
			progress := h.Progress()
			h.log.Info("other agents have fetched this node's output",
				"results", progress.Total, "moved", progress.Moved, "lost", progress.Lost, "bytes", progress.MovedBytes)
			return
		case <-noReport.C:
			h.log.Warn("output is lost: the leader did not respond to the request to move it",
				"waited", firstReportTimeout)
		case <-limit.C:
			h.log.Warn("output is lost in part: the time limit was reached", "within", within, "state", h.Progress())
		case <-ctx.Done():
		}
		return
	}
}

// Progress returns the progress of the handover, as the leader last reported it.
func (h *Sender) Progress() Progress {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.progress
}

// Update stores the progress that the leader has reported. The numbers can go down after a change of leader, because
// the new leader counts only the output that has not been moved yet.
func (h *Sender) Update(m *ecsv1.HandedOn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.progress = Progress{Within: h.mu.progress.Within, Total: int(m.GetTotal()), Moved: int(m.GetMoved()),
		Lost: int(m.GetLost()), Bytes: m.GetBytes(), MovedBytes: m.GetMovedBytes(), Over: m.GetOver()}
	if !wait.IsClosed(h.firstReport) {
		close(h.firstReport)
	}
	if m.GetOver() && !wait.IsClosed(h.lastReport) {
		close(h.lastReport)
	}
}

// Grant permits another agent to read an output.
func (h *Sender) Grant(m *ecsv1.Grant) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.grants[readGrant{wire.ToAttemptID(m.GetToken()), m.GetNode()}] = true
	close(h.mu.grantAdded)
	h.mu.grantAdded = make(chan struct{})
}

// MayRead implements server.Grants. It returns nil if the leader permits node to read the attempt's output. It waits up
// to grantTimeout for that permission to arrive, but fails at once if the handover has not started.
func (h *Sender) MayRead(ctx context.Context, node string, id task.AttemptID) error {
	if wait.IsClosed(h.started) && h.awaitGrant(ctx, node, id) {
		return nil
	}
	return fmt.Errorf("agent %s reads attempt %d of task %s: %w", node, id.Attempt, id.Task, errNotGranted)
}

func (h *Sender) awaitGrant(ctx context.Context, node string, id task.AttemptID) bool {
	ctx, cancel := context.WithTimeout(ctx, grantTimeout)
	defer cancel()
	for {
		h.mu.Lock()
		may, more := h.mu.grants[readGrant{id, node}], h.mu.grantAdded
		h.mu.Unlock()
		if may {
			return true
		}
		if wait.Signal(ctx, more) != nil {
			return false
		}
	}
}
