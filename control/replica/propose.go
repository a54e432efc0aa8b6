package replica

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	// maxEntry is the largest size of an entry in bytes that Raft recommends: larger ones
	// delay heartbeats.
	maxEntry = raft.SuggestedMaxDataSize
	// maxCommands limits the commands of an entry: beyond 8,192 changes in one
	// transaction, go-immutable-radix also wakes unrelated watchers.
	maxCommands = 1000
	// inFlight is how many entries are being committed at once. With more, the disk is
	// busy while answers travel, but entries are smaller, and each has a fixed cost on
	// every node. With a whole cluster on two cores, 1 gave 3,140 tasks a second and 2
	// gave 2,750; at 1,500 a second the median was 16 to 25 ms with 1 and 22 to 35 ms
	// with 2.
	inFlight = 1
	// enqueueWithin is how long Raft may take to accept an entry.
	enqueueWithin = 2 * time.Second

	// maxWaiting limits the bytes of unanswered proposals. At the limit Propose waits.
	maxWaiting = 64 << 20
	// minCost is the least that a proposal counts towards maxWaiting, which also limits
	// the number of proposals.
	minCost = 4 << 10
)

type proposal struct {
	plain   state.Command
	command *ecsv1.Command // plain as a message
	size    int            // the most bytes that it can add to an entry
	start   time.Time
	done    chan answer
}

// placementRoom is by how many bytes a Submit may grow when Config.Compose adds a node to
// it. A placement that needs more is dropped.
const placementRoom = 128

func (p *proposal) cost() int64 { return int64(max(p.size, minCost)) }

type answer struct {
	outcome state.Outcome
	err     error
}

// proposals is the queue of proposals that are not in an entry yet.
type proposals struct {
	room     *semaphore.Weighted
	queue    chan *proposal // never full, because room limits the proposals
	leftover *proposal      // did not fit into the last entry; used only by runProposer
}

func (q *proposals) init() {
	q.room = semaphore.NewWeighted(maxWaiting)
	q.queue = make(chan *proposal, maxWaiting/minCost)
}

// Propose commits cmd and returns the outcome of applying it, which may be a refusal
// (Outcome.Err). Commands proposed at the same time share an entry of the log, and are
// stamped with the time at which the entry is made.
//
// After ErrNotLeader and ErrTooBig nothing was written. After ErrUnknown the command may
// have been written, or may still be. If ctx ends, only the wait ends.
func (n *Node) Propose(ctx context.Context, cmd state.Command) (state.Outcome, error) {
	p, err := n.enqueue(ctx, cmd)
	if err != nil {
		return state.Outcome{}, err
	}
	return n.await(ctx, p)
}

// Proposed is the result of one command of ProposeAll, as from Propose.
type Proposed struct {
	state.Outcome
	Err error
}

// ProposeAll is Propose for commands that do not depend on each other. It returns when
// all results are known, in the order of the commands.
func (n *Node) ProposeAll(ctx context.Context, commands []state.Command) []Proposed {
	waiting := make([]*proposal, len(commands))
	results := make([]Proposed, len(commands))
	for i, cmd := range commands {
		waiting[i], results[i].Err = n.enqueue(ctx, cmd)
	}
	for i, p := range waiting {
		if p != nil {
			results[i].Outcome, results[i].Err = n.await(ctx, p)
		}
	}
	return results
}

// enqueue adds a command to the queue. After an error nothing was written.
func (n *Node) enqueue(ctx context.Context, cmd state.Command) (*proposal, error) {
	if _, leading, _ := n.Leadership(); !leading {
		return nil, ErrNotLeader
	}
	start := time.Now()
	p := &proposal{plain: cmd, command: state.ToWire(cmd, start), start: start, done: make(chan answer, 1)}
	size := proto.Size(p.command)
	p.size = protowire.SizeTag(1) + protowire.SizeBytes(size)
	if p.size > maxEntry {
		return nil, fmt.Errorf("%w: it has %d bytes, at most %d are allowed", ErrTooBig, size, maxEntry)
	}
	if _, grows := cmd.(state.Submit); grows {
		p.size += placementRoom
	}
	if err := n.proposals.room.Acquire(ctx, p.cost()); err != nil {
		return nil, fmt.Errorf("%w: too many proposals are waiting: %w", ErrNotLeader, err)
	}
	n.proposals.queue <- p
	return p, nil
}

// await waits for the result of a proposal.
func (n *Node) await(ctx context.Context, p *proposal) (state.Outcome, error) {
	select {
	case a := <-p.done:
		a.outcome.Committed = time.Since(p.start)
		return a.outcome, a.err
	case <-ctx.Done():
		return state.Outcome{}, fmt.Errorf("%w: %w", ErrUnknown, ctx.Err())
	case <-n.stopped:
	}
	select {
	case a := <-p.done:
		return a.outcome, a.err
	default:
		return state.Outcome{}, fmt.Errorf("%w: this node has stopped", ErrUnknown)
	}
}

// runProposer makes log entries of the queued proposals. Each entry contains everything
// that was queued while the previous one was being committed.
func (n *Node) runProposer(ctx context.Context, r *raft.Raft) {
	slots := make(chan struct{}, inFlight)
	defer n.refuseWaiting()
	for {
		first := n.proposals.next(ctx)
		if first == nil {
			return
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			n.answer([]*proposal{first}, nil, ErrNotLeader)
			return
		}
		// Let goroutines that are about to propose run first, so that they share this
		// entry.
		runtime.Gosched()
		batch := n.proposals.gather(first)
		applied := n.compose(batch)
		sent := time.Now()
		future, err := n.send(r, batch)
		if err != nil {
			applied(nil)
			n.answer(batch, nil, err)
			<-slots
			continue
		}
		n.futures.Go(func() {
			outcomes, err := awaitEntry(future)
			n.cfg.Metrics.MeasureSince([]string{"replica", "commit"}, sent)
			applied(outcomes)
			n.answer(batch, outcomes, err)
			<-slots
		})
	}
}

// next waits for a proposal. It returns nil when ctx ends.
func (q *proposals) next(ctx context.Context) *proposal {
	if p := q.leftover; p != nil {
		q.leftover = nil
		return p
	}
	select {
	case p := <-q.queue:
		return p
	case <-ctx.Done():
		return nil
	}
}

// gather returns first and the proposals queued after it, as many as fit into one entry.
func (q *proposals) gather(first *proposal) []*proposal {
	batch, size := []*proposal{first}, first.size
	for len(batch) < maxCommands {
		select {
		case p := <-q.queue:
			if size+p.size > maxEntry {
				q.leftover = p
				return batch
			}
			batch, size = append(batch, p), size+p.size
		default:
			return batch
		}
	}
	return batch
}

// compose lets Config.Compose complete a batch, and returns the function to call with the
// outcomes.
func (n *Node) compose(batch []*proposal) (done func([]state.Outcome)) {
	if n.cfg.Compose == nil {
		return func([]state.Outcome) {}
	}
	commands := make([]state.Command, len(batch))
	for i, p := range batch {
		commands[i] = p.plain
	}
	done = n.cfg.Compose(commands)
	for i, p := range batch {
		c, ok := commands[i].(state.Submit)
		if !ok || c.Node == "" {
			continue
		}
		// Only node and epoch can have changed, so the task is not marshalled again.
		m := p.command.GetSubmit()
		m.Node, m.Epoch = string(c.Node), c.Epoch
		if protowire.SizeTag(1)+protowire.SizeBytes(proto.Size(p.command)) > p.size {
			m.Node, m.Epoch = "", 0
		}
	}
	return done
}

// send stamps a batch with time and rules, and proposes it to Raft.
func (n *Node) send(r *raft.Raft, batch []*proposal) (raft.ApplyFuture, error) {
	now, logVersion := wire.FromTime(time.Now()), n.cfg.Store.Snapshot().LogVersion()
	entry := &ecsv1.Entry{Commands: make([]*ecsv1.Command, len(batch))}
	for i, p := range batch {
		p.command.Now = now
		state.Stamp(p.command, logVersion)
		entry.Commands[i] = p.command
	}
	data, err := proto.Marshal(entry)
	if err != nil {
		return nil, fmt.Errorf("%w: encode an entry: %w", ErrNotLeader, err)
	}
	n.cfg.Metrics.AddSample([]string{"replica", "batch", "commands"}, float32(len(batch)))
	n.cfg.Metrics.AddSample([]string{"replica", "batch", "bytes"}, float32(len(data)))
	return r.Apply(data, enqueueWithin), nil
}

// awaitEntry waits until an entry is applied or has failed.
func awaitEntry(future raft.ApplyFuture) ([]state.Outcome, error) {
	switch err := future.Error(); {
	case err == nil:
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress):
		// Raft returns these errors only if it did not write the entry.
		return nil, fmt.Errorf("%w: %w", ErrNotLeader, err)
	default:
		return nil, fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	switch r := future.Response().(type) {
	case []state.Outcome:
		return r, nil
	case error:
		return nil, fmt.Errorf("%w: %w", ErrUnknown, r)
	default:
		return nil, fmt.Errorf("%w: unexpected result %T of applying the entry", ErrUnknown, r)
	}
}

// answer gives each proposal of a batch its result.
func (n *Node) answer(batch []*proposal, outcomes []state.Outcome, err error) {
	if err == nil && len(outcomes) != len(batch) {
		err = fmt.Errorf("%w: %d commands have %d outcomes", ErrUnknown, len(batch), len(outcomes))
	}
	for i, p := range batch {
		a := answer{err: err}
		if err == nil {
			a.outcome = outcomes[i]
		}
		p.done <- a
		n.proposals.room.Release(p.cost())
	}
}

// refuseWaiting answers the proposals that are still queued when the node stops.
func (n *Node) refuseWaiting() {
	if p := n.proposals.leftover; p != nil {
		n.proposals.leftover = nil
		n.answer([]*proposal{p}, nil, ErrNotLeader)
	}
	for {
		select {
		case p := <-n.proposals.queue:
			n.answer([]*proposal{p}, nil, ErrNotLeader)
		default:
			return
		}
	}
}
