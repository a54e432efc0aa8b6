package control

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	// forwardTimeout limits one call to the leader, so that a leader that hangs is given
	// up.
	forwardTimeout = 5 * time.Second
	// answerEarly is how long before the end of a call the leader returns the results
	// that it has.
	answerEarly = 500 * time.Millisecond
	// maxForwards is the number of concurrent calls to the leader: one whose commands are
	// being committed, one for the next entry, and one that is being sent, so that the
	// leader never has to wait.
	maxForwards = 3
	// forwardBytes and forwardCommands limit one call, except that a single command may
	// be larger.
	forwardBytes    = 512 << 10
	forwardCommands = 1000
	// forwardRoom limits the bytes of unanswered commands; each counts as at least
	// forwardCost. At the limit, callers wait.
	forwardRoom = 64 << 20
	forwardCost = 4 << 10
)

// forwarder sends commands to the leader. Commands that arrive while calls are in
// progress share the next call, because a call costs both sides more than its commands.
type forwarder struct {
	call     func(ctx context.Context, commands []*ecsv1.Command) ([]*ecsv1.Forwarded, error)
	room     *semaphore.Weighted
	queue    chan *forwarded // never full, because room limits it
	leftover *forwarded      // did not fit into the last call; used only by run
	stopped  chan struct{}   // closed when run has ended
}

type forwarded struct {
	ctx   context.Context // of the caller
	plain state.Command
	wire  *ecsv1.Command
	size  int
	done  chan forwardAnswer // one slot
}

type forwardAnswer struct {
	decision
	err error
}

func newForwarder(call func(context.Context, []*ecsv1.Command) ([]*ecsv1.Forwarded, error)) *forwarder {
	return &forwarder{call: call, room: semaphore.NewWeighted(forwardRoom),
		queue: make(chan *forwarded, forwardRoom/forwardCost), stopped: make(chan struct{})}
}

func (c *forwarded) cost() int64 { return int64(max(c.size, forwardCost)) }

func (f *forwarder) answer(c *forwarded, d decision, err error) {
	c.done <- forwardAnswer{d, err}
	f.room.Release(c.cost())
}

// forward commits a command through the leader, once. errNoLeader means that nothing was
// written. If ctx ends, only the wait ends.
func (f *forwarder) forward(ctx context.Context, cmd state.Command) (decision, error) {
	select {
	case <-f.stopped:
		return decision{}, errNoLeader
	default:
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	c := &forwarded{ctx: ctx, plain: cmd, wire: state.ToWire(cmd, time.Time{}), done: make(chan forwardAnswer, 1)}
	c.size = proto.Size(c.wire)
	if err := f.room.Acquire(ctx, c.cost()); err != nil {
		return decision{}, errNoLeader // the queue is full
	}
	f.queue <- c
	select {
	case a := <-c.done:
		return a.decision, a.err
	case <-ctx.Done():
		return decision{}, fmt.Errorf("forward to the leader: %w", ctx.Err())
	case <-f.stopped:
	}
	select {
	case a := <-c.done:
		return a.decision, a.err
	default:
		return decision{}, errNoLeader // it was queued too late, and will not be sent
	}
}

// run sends the queued commands until ctx ends. When it returns, all of them are
// answered.
func (f *forwarder) run(ctx context.Context) error {
	slots := make(chan struct{}, maxForwards)
	var calls sync.WaitGroup
	defer close(f.stopped)
	defer f.refuseWaiting()
	defer calls.Wait()
	for {
		first := f.next(ctx)
		if first == nil {
			return ctx.Err()
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			f.answer(first, decision{}, errNoLeader)
			return ctx.Err()
		}
		runtime.Gosched() // let goroutines that are about to forward a command share the call
		batch := f.gather(first)
		calls.Go(func() {
			f.send(ctx, batch)
			<-slots
		})
	}
}

func (f *forwarder) next(ctx context.Context) *forwarded {
	if c := f.leftover; c != nil {
		f.leftover = nil
		if f.stillWanted(c) {
			return c
		}
	}
	for {
		select {
		case c := <-f.queue:
			if f.stillWanted(c) {
				return c
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// stillWanted reports whether the caller still waits for a command. Otherwise it is not
// sent, because the caller will repeat it.
func (f *forwarder) stillWanted(c *forwarded) bool {
	if c.ctx.Err() == nil {
		return true
	}
	f.answer(c, decision{}, errNoLeader)
	return false
}

// gather returns first and the commands queued after it, as many as fit into one call.
func (f *forwarder) gather(first *forwarded) []*forwarded {
	batch, size := []*forwarded{first}, first.size
	for len(batch) < forwardCommands {
		select {
		case c := <-f.queue:
			if !f.stillWanted(c) {
				continue
			}
			if size+c.size > forwardBytes {
				f.leftover = c
				return batch
			}
			batch, size = append(batch, c), size+c.size
		default:
			return batch
		}
	}
	return batch
}

// send makes one call and answers all its commands.
func (f *forwarder) send(ctx context.Context, batch []*forwarded) {
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	commands := make([]*ecsv1.Command, len(batch))
	for i, c := range batch {
		commands[i] = c.wire
	}
	results, err := f.call(ctx, commands)
	if err == nil && len(results) != len(batch) {
		err = fmt.Errorf("%d forwarded commands have %d answers", len(batch), len(results))
	}
	for i, c := range batch {
		if err != nil {
			f.answer(c, decision{}, err)
			continue
		}
		d, err := toDecision(c.plain, results[i])
		f.answer(c, d, err)
	}
}

// forwardToLeader is the call of the forwarder. It ends when the leader changes, because
// an old leader that hangs or is unreachable would delay the commands for the new one.
func (s *Server) forwardToLeader(ctx context.Context, commands []*ecsv1.Command) ([]*ecsv1.Forwarded, error) {
	leader, _ := s.replica.Leader()
	client, err := s.leaderClient()
	if err != nil {
		return nil, err
	}
	ctx, stop := s.withLeader(ctx, leader)
	defer stop()
	answer, err := client.Forward(ctx, &ecsv1.ForwardRequest{Commands: commands})
	if err != nil {
		return nil, fmt.Errorf("forward to the leader: %w", err)
	}
	return answer.GetForwarded(), nil
}

// withLeader returns a context that ends when the leader changes. stop must be called.
func (s *Server) withLeader(ctx context.Context, leader string) (under context.Context, stop func()) {
	under, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		defer cancel()
		s.awaitLeaderChange(under, leader)
	})
	return under, func() { cancel(); watching.Wait() }
}

// awaitLeaderChange returns when the leader is no longer the given node, or when ctx
// ends.
func (s *Server) awaitLeaderChange(ctx context.Context, leader string) {
	for {
		changed := s.replica.LeaderChanged()
		if now, _ := s.replica.Leader(); now != leader {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// refuseWaiting answers the commands that were never sent.
func (f *forwarder) refuseWaiting() {
	if c := f.leftover; c != nil {
		f.leftover = nil
		f.answer(c, decision{}, errNoLeader)
	}
	for {
		select {
		case c := <-f.queue:
			f.answer(c, decision{}, errNoLeader)
		default:
			return
		}
	}
}

// toDecision converts the leader's answer to a command.
func toDecision(cmd state.Command, p *ecsv1.Forwarded) (decision, error) {
	refusal := wire.ToError(p.GetRefusal())
	if refusal != nil {
		switch refusal.Code {
		case task.CodeNoLeader:
			return decision{}, errNoLeader
		case task.CodeUnknown:
			return decision{}, errUnknown
		case task.CodeTooLarge:
			return decision{}, refusal
		}
	}
	d := decision{Outcome: state.Outcome{Index: p.GetIndex(), Existed: p.GetExisted(), Committed: time.Duration(p.GetCommitted())}}
	if m := p.GetMade(); m != nil {
		d.Task = wire.ToTask(m)
		if own, ok := cmd.(state.Submit); ok {
			d.Task.Spec = own.Task.Spec
		}
	}
	d.taskID = task.ID(p.GetTask())
	if p.GetNode() != nil {
		d.Node = wire.ToNode(p.GetNode())
	}
	if refusal != nil {
		d.Err = refusal
	}
	return d, nil
}

// withTask adds the task to a decision that has only its ID, from this node's own state.
// The leader's answers do not contain existing tasks, because those can be very large.
func (s *Server) withTask(ctx context.Context, d decision) (decision, error) {
	if d.taskID == "" || d.Err != nil {
		return d, nil
	}
	// The command was committed, so an error here must not make the caller repeat it.
	if err := s.applied(ctx, d); err != nil {
		d.Err = errUnknown
	} else if d.Task = s.store.Snapshot().Task(d.taskID); d.Task == nil {
		d.Err = &task.Error{Code: task.CodeNotFound, Message: fmt.Sprintf("task %s has finished and was removed in the meantime", d.taskID)}
	}
	return d, nil
}

// Forward commits commands that another control node forwards.
func (p *peerServer) Forward(ctx context.Context, req *ecsv1.ForwardRequest) (*ecsv1.ForwardAnswer, error) {
	if err := p.authorize(ctx); err != nil {
		return nil, err
	}
	if n := len(req.GetCommands()); n > forwardCommands {
		return nil, fmt.Errorf("%d forwarded commands, at most %d are allowed", n, forwardCommands)
	}
	commands := make([]state.Command, len(req.GetCommands()))
	for i, m := range req.GetCommands() {
		var err error
		if commands[i], _, err = state.FromWire(m); err != nil {
			return nil, fmt.Errorf("forwarded command: %w", err)
		}
	}
	// Return before the caller's deadline, so that it gets the results that are known.
	if end, limited := ctx.Deadline(); limited {
		earlier, cancel := context.WithDeadline(ctx, end.Add(-answerEarly))
		defer cancel()
		ctx = earlier
	}
	answer := &ecsv1.ForwardAnswer{Forwarded: make([]*ecsv1.Forwarded, len(commands))}
	for i, fate := range p.s.replica.ProposeAll(ctx, commands) {
		answer.Forwarded[i] = fromProposed(commands[i], fate)
	}
	return answer, nil
}

// fromProposed converts the result of a command to a message.
func fromProposed(cmd state.Command, fate replica.Proposed) *ecsv1.Forwarded {
	switch {
	case fate.Err == nil:
	case errors.Is(fate.Err, replica.ErrNotLeader):
		return &ecsv1.Forwarded{Refusal: wire.FromError(errNoLeader)}
	case errors.Is(fate.Err, replica.ErrTooBig):
		return &ecsv1.Forwarded{Refusal: wire.FromError(tooLarge(fate.Err))}
	default:
		return &ecsv1.Forwarded{Refusal: wire.FromError(errUnknown)}
	}
	m := &ecsv1.Forwarded{Index: fate.Index, Existed: fate.Existed, Committed: int64(fate.Committed)}
	if t := fate.Task; t != nil {
		if _, ok := cmd.(state.Submit); ok && !fate.Existed {
			made := *t
			made.Spec = task.Spec{} // the caller has it
			m.Made = wire.FromTask(&made)
		} else {
			m.Task = string(t.ID)
		}
	}
	if fate.Node != nil {
		m.Node = wire.FromNode(fate.Node)
	}
	var refusal *task.Error
	if errors.As(fate.Outcome.Err, &refusal) {
		m.Refusal = wire.FromError(refusal)
	}
	return m
}
