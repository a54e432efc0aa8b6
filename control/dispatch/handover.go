package dispatch

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	// An order asks one agent to copy one output. ordersAtOnce limits the orders of one
	// handover that are in progress and not overdue. ordersPerAgent limits those to one agent.
	ordersAtOnce   = 8
	ordersPerAgent = 2
	// maxTries is how often copying one output may fail. A busy or disconnected agent is
	// not counted as a failure.
	maxTries = 6
	// An order is overdue after orderWithin, plus one second for every minRate bytes.
	// Other agents are then asked too, but its answer is still accepted.
	orderWithin = 15 * time.Second
	minRate     = 1 << 20
	// An agent that could not copy an output gets its next order after minBackoff, which
	// doubles with every failure up to maxBackoff.
	minBackoff = time.Second
	maxBackoff = 15 * time.Second
	// readyWithin is how long an agent with a new session may take to report whether it
	// accepts the output of others.
	readyWithin = 5 * time.Second
	// lookAhead is how many outputs of the queue are considered when the first ones have
	// no receiver yet.
	lookAhead = 32
	// maxMoves is how many moved outputs one log entry records. maxOutputs is how many
	// outputs of one leaving agent are moved, which is as many as its spool can hold.
	maxMoves   = 500
	maxOutputs = 16 << 10
)

// outputMove is the output of one result that is to be copied to another agent.
type outputMove struct {
	move       state.MovedOutput // To is set once an agent has a copy
	attemptID  task.AttemptID
	take       *ecsv1.Take
	size       int64
	openOrders int
	asked      map[task.NodeID]bool // agents that were ordered to copy it and have not refused
	failed     map[task.NodeID]int  // failed orders by agent
	failures   int                  // see maxTries
	missing    bool                 // the leaving agent does not have the output
	queued     bool
}

// handover copies the output on an agent that leaves the cluster to others. All fields
// belong to the goroutine of run, except answers.
type handover struct {
	cfg           *Config
	lead          *leadership
	from          *session      // of the agent that leaves
	queue         []*outputMove // waiting for an order
	open          map[task.AttemptID]*outputMove
	seen          map[task.AttemptID]bool
	orders        map[orderKey]*order
	ordersInTime  int // orders in progress that are not overdue
	assignedBytes map[task.NodeID]int64
	ordersOf      map[task.NodeID]int     // in progress
	backoffs      map[task.NodeID]backoff // before the next order
	full          map[spoolShare]spoolFull
	taken         []*outputMove // copied, but not yet recorded in the replicated state
	moving        bool          // a command that records copies is being committed
	progress      *ecsv1.HandedOn
	reported      *ecsv1.HandedOn // the progress that the leaving agent knows
	reviewAt      time.Time       // when something becomes due without an event
	commits       chan func()     // functions to call after a commit

	answerReady chan struct{}             // one slot: there are answers
	answers     map[orderKey]*ecsv1.Taken // the newest of each; guarded by leadership.mu
	group       sync.WaitGroup            // commits
}

// handOver runs one handover until no remaining output can be copied, or ctx ends. It can
// be repeated: outputs that were moved before no longer belong to this agent.
func (s *session) handOver(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	h := newHandover(s)
	defer h.finish()
	defer h.group.Wait()
	defer cancel()
	if err := h.run(ctx); err != nil {
		return fmt.Errorf("hand over the output of node %s: %w", s.node, err)
	}
	s.cfg.Logger.Info("output handed over", "node", s.node, "results", h.progress.GetTotal(), "moved", h.progress.GetMoved(),
		"lost", h.progress.GetLost(), "bytes", h.progress.GetMovedBytes(), "term", s.lead.term)
	return nil
}

// finish ends a handover. Copies that its orders made, but that are not recorded in the
// replicated state, are treated as if their agents reported them now.
func (h *handover) finish() {
	h.unregister()
	copies := make(map[orderKey]bool)
	for _, p := range h.open {
		if p.move.To != "" {
			copies[orderKey{p.move.To, p.attemptID}] = true
		}
	}
	h.lead.mu.Lock()
	for key, answer := range h.answers {
		if answer.GetProblem() == "" {
			copies[key] = true
		}
	}
	h.lead.mu.Unlock()
	if len(copies) == 0 {
		return
	}
	h.lead.active.Go(func() { // this session is still counted, so Wait has not returned
		for key := range copies {
			h.lead.mu.Lock()
			s := h.lead.mu.sessions[key.node]
			h.lead.mu.Unlock()
			if s == nil {
				continue // the copy is deleted when it gets old
			}
			if err := s.settleCopy(h.lead.ctx, key.attemptID); err != nil && h.lead.ctx.Err() == nil {
				h.cfg.Logger.Warn("could not decide whether copies made by an interrupted handover are needed", "err", err)
			}
		}
	})
}

func newHandover(s *session) *handover {
	return &handover{cfg: s.cfg, lead: s.lead, from: s,
		open: map[task.AttemptID]*outputMove{}, seen: map[task.AttemptID]bool{}, orders: map[orderKey]*order{},
		assignedBytes: map[task.NodeID]int64{}, ordersOf: map[task.NodeID]int{}, backoffs: map[task.NodeID]backoff{}, full: map[spoolShare]spoolFull{},
		progress: &ecsv1.HandedOn{}, commits: make(chan func()), answerReady: make(chan struct{}, 1), answers: map[orderKey]*ecsv1.Taken{}}
}

func (h *handover) run(ctx context.Context) error {
	h.findOutputs()
	if err := h.reportProgress(ctx); err != nil {
		return err
	}
	var failed error
	for {
		// Get the channel before reading the sessions, so that no change is missed.
		changed := h.lead.sessionsChanged()
		h.reviewAt = time.Time{}
		h.handleAnswers()
		h.review()
		if err := h.sendOrders(ctx); err != nil {
			return err
		}
		h.commit(ctx, &failed)
		// Search again at the end: in the meantime this agent may have become the
		// recorded holder of output that it copied from another leaving agent.
		if len(h.open) == 0 && !h.moving {
			if h.findOutputs() {
				continue
			}
			h.progress.Over = true
			return h.reportProgress(ctx)
		}
		if err := h.reportProgress(ctx); err != nil {
			return err
		}
		if err := h.wait(ctx, changed); err != nil {
			return err
		}
		if failed != nil {
			return failed
		}
	}
}

// wait waits until there may be something to do.
func (h *handover) wait(ctx context.Context, changed <-chan struct{}) error {
	var due <-chan time.Time
	if !h.reviewAt.IsZero() {
		due = time.After(time.Until(h.reviewAt))
	}
	select {
	case act := <-h.commits:
		act()
	case <-h.answerReady:
	case <-changed:
	case <-due:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// reviewBy makes run review the orders at the given time or earlier.
func (h *handover) reviewBy(at time.Time) {
	if h.reviewAt.IsZero() || at.Before(h.reviewAt) {
		h.reviewAt = at
	}
}

// findOutputs queues the agent's outputs that were not seen before. The owners take turns, each
// with its last finished output first. So an owner with many outputs uses up neither the time of
// the handover nor maxOutputs before the others have had their turn. The output of earlier attempts comes last.
func (h *handover) findOutputs() (found bool) {
	sn := h.cfg.Snapshot()
	n := sn.Node(h.from.node)
	if n == nil {
		return false
	}
	var rounds [][]*task.Task // each has at most one task of each owner
	var earlier []*task.Task
	turns := map[string]int{}
	for t := range sn.Spooled() {
		r, turn := t.Result, turns[t.Owner]
		if r.OutputAddr == "" || r.Holder() != h.from.node || r.UsesStore() && len(r.OnlyOnAgent()) == 0 || t.Attempt(r.Attempt) == nil {
			continue
		}
		if t.IsEarlier() {
			earlier = append(earlier, t)
			continue
		}
		if turn == len(rounds) {
			rounds = append(rounds, nil)
		}
		rounds[turn], turns[t.Owner] = append(rounds[turn], t), turn+1
	}
	for _, t := range append(slices.Concat(rounds...), earlier...) {
		if len(h.seen) >= maxOutputs {
			break
		}
		p := newOutputMove(t, n.OutputAddr)
		if h.seen[p.attemptID] || p.size == 0 {
			continue
		}
		p.take.Retention = int64(outputRetention(sn, t, t.FinishedAt))
		h.seen[p.attemptID], found = true, true
		h.register(p)
		h.enqueue(p)
		h.progress.Total++
		h.progress.Bytes += p.size
	}
	return found
}

func newOutputMove(t *task.Task, addr string) *outputMove {
	r, attempt := t.Result, t.Attempt(t.Result.Attempt).AttemptID(t.ID)
	p := &outputMove{attemptID: attempt, asked: map[task.NodeID]bool{}, failed: map[task.NodeID]int{},
		move: state.MovedOutput{Task: t.ID, Attempt: r.Attempt, From: r.Holder(), FromAddr: r.OutputAddr},
		take: &ecsv1.Take{Token: wire.FromAttemptID(attempt), Addr: addr, Owner: t.Owner, FinishedAt: wire.FromTime(t.FinishedAt),
			Stdout: streamInfo(&r.Stdout), Stderr: streamInfo(&r.Stderr)}}
	if r.Outputs != nil && r.Outputs.Lost == "" {
		p.take.Outputs = streamInfo(r.Outputs.Stream())
	}
	p.size = p.take.Stdout.GetKept() + p.take.Stderr.GetKept() + p.take.Outputs.GetKept()
	return p
}

// streamInfo describes what an agent has to copy of a stream.
func streamInfo(s *task.Stream) *ecsv1.Held {
	if s.Stored != "" {
		return &ecsv1.Held{Sha256: s.SHA256[:]} // the proof of an order must not change when the leader stores the stream
	}
	return &ecsv1.Held{Bytes: s.Bytes, Kept: s.Kept, Sha256: s.SHA256[:]}
}

// enqueue queues an output that no agent has copied yet, unless too many orders have
// failed. Orders in progress may still succeed.
func (h *handover) enqueue(p *outputMove) {
	switch {
	case p.queued || p.move.To != "" || h.open[p.attemptID] != p:
	case !p.missing && p.failures < maxTries:
		p.queued = true
		h.queue = append(h.queue, p)
	default:
		h.giveUp(p)
	}
}

// giveUp counts an output as lost, unless an order for it is in progress.
func (h *handover) giveUp(p *outputMove) {
	if p.openOrders > 0 {
		return
	}
	h.release(p)
	h.progress.Lost++
}

// commit records the copies in the replicated state, one command at a time.
func (h *handover) commit(ctx context.Context, failed *error) {
	if h.moving || len(h.taken) == 0 {
		return
	}
	h.moving = true
	batch := slices.Clone(h.taken[:min(len(h.taken), maxMoves)])
	h.taken = h.taken[len(batch):]
	var cmd state.MoveOutputs
	for _, p := range batch {
		cmd.Moves = append(cmd.Moves, p.move)
	}
	h.group.Go(func() {
		_, err := h.cfg.Log.Propose(ctx, cmd)
		act := func() {
			h.moving = false
			if *failed = err; err == nil {
				h.committed(batch)
			}
		}
		_ = wait.Send(ctx, h.commits, act)
	})
}

// committed handles the result of a command that recorded copies.
func (h *handover) committed(batch []*outputMove) {
	sn := h.cfg.Snapshot()
	for _, p := range batch {
		if t := outputOf(sn, p.attemptID); t != nil && t.Result.Holder() == h.from.node && t.Result.OutputAddr != "" {
			h.assignedBytes[p.move.To] -= p.size
			p.failed[p.move.To]++
			p.move.To = "" // that agent no longer accepts tasks
			h.enqueue(p)
			continue
		}
		h.release(p)
		h.progress.Moved++
		h.progress.MovedBytes += p.size
		// Commands proposed before this one are applied too. Other agents that were asked
		// can no longer become the holder through this handover.
		for node := range p.asked {
			if node != p.move.To {
				h.lead.dropCopy(node, p.attemptID)
			}
		}
	}
}

// reportProgress sends the progress to the leaving agent, if it has changed.
func (h *handover) reportProgress(ctx context.Context) error {
	if proto.Equal(h.progress, h.reported) {
		return nil
	}
	h.reported = proto.CloneOf(h.progress)
	return h.from.send(ctx, &ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_HandedOn{HandedOn: h.reported}})
}
