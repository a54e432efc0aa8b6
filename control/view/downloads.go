package view

import (
	"context"
	"maps"
	"sync"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// askAfter is how long after its placement a task may be starting before its agent is asked why. A task whose image is
	// present has usually started by then.
	askAfter = 750 * time.Millisecond
	// askTimeout limits how long the read of a task waits for an agent.
	askTimeout = 200 * time.Millisecond
	// An agent is asked again after askEvery, or after retryEvery if it has not answered.
	askEvery, retryEvery = 500 * time.Millisecond, 2 * time.Second
	// staleAfter is how long the last answer stands in for those that a busy agent has not given in time.
	staleAfter = 5 * time.Second
)

// Downloads finds out from agents how far the images of their tasks have come. That changes too often for the Raft log,
// and matters only while somebody looks. All readers share one question to each agent.
type Downloads struct {
	ask func(context.Context, *task.Node) (map[task.AttemptID]task.Download, error)

	mu     sync.Mutex
	agents map[task.NodeID]*agentDownloads
	swept  time.Time
}

// agentDownloads is what is known of one agent. Downloads.mu guards it.
type agentDownloads struct {
	answer   map[task.AttemptID]task.Download
	answered time.Time
	next     time.Time     // when the agent may be asked again
	asking   chan struct{} // closed when the current question has ended; nil if there is none
	silent   bool          // the last question has failed
}

// NewDownloads returns a Downloads that calls ask; see relay.Relay.Downloads.
func NewDownloads(ask func(context.Context, *task.Node) (map[task.AttemptID]task.Download, error)) *Downloads {
	return &Downloads{ask: ask, agents: make(map[task.NodeID]*agentDownloads)}
}

// ImageProgress returns how much of a task's image its node has received. It returns nil if the task does not wait for a
// download, or if its agent does not tell within askTimeout.
func (v *View) ImageProgress(ctx context.Context, t *task.Task) *api.ImageProgress {
	if v.Downloads == nil || t.State != task.Assigned || time.Since(t.Live().PlacedAt).Abs() < askAfter { // PlacedAt is from the leader's clock
		return nil
	}
	n := v.Snapshot().Node(t.Live().Node)
	if n == nil {
		return nil
	}
	d, waits := v.Downloads.of(ctx, n)[t.Live().AttemptID(t.ID)]
	if !waits {
		return nil
	}
	return &api.ImageProgress{DoneBytes: d.Done, TotalBytes: d.Total}
}

// of returns an agent's recent answer, or nil. Only the caller who asks waits for an agent that was silent the last time.
func (d *Downloads) of(ctx context.Context, n *task.Node) map[task.AttemptID]task.Download {
	d.mu.Lock()
	a := d.agentLocked(n.ID)
	due := a.asking == nil && !time.Now().Before(a.next)
	if due {
		a.asking = make(chan struct{})
	}
	asking, silent := a.asking, a.silent
	d.mu.Unlock()

	if due {
		d.refresh(ctx, n, a)
	} else if asking != nil && !silent {
		<-asking
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(a.answered) > staleAfter {
		return nil
	}
	return a.answer
}

// refresh asks the agent. The end of ctx does not cancel the question, because other callers share it.
func (d *Downloads) refresh(ctx context.Context, n *task.Node, a *agentDownloads) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), askTimeout)
	defer cancel()
	answer, err := d.ask(ctx, n)

	d.mu.Lock()
	defer d.mu.Unlock()
	close(a.asking)
	if a.asking, a.silent = nil, err != nil; a.silent {
		a.next = time.Now().Add(retryEvery)
		return
	}
	a.answer, a.answered, a.next = answer, time.Now(), time.Now().Add(askEvery)
}

// agentLocked returns the entry of an agent, and forgets those that nobody has asked for lately.
func (d *Downloads) agentLocked(id task.NodeID) *agentDownloads {
	if time.Since(d.swept) > staleAfter {
		d.swept = time.Now()
		maps.DeleteFunc(d.agents, func(_ task.NodeID, a *agentDownloads) bool { return a.asking == nil && time.Since(a.next) > staleAfter })
	}
	if d.agents[id] == nil {
		d.agents[id] = new(agentDownloads)
	}
	return d.agents[id]
}
