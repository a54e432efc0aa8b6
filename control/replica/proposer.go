package replica

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/armon/go-metrics"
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
	// inFlight is how many entries are being committed at once. More would keep the disk busy
	// while answers travel. But the entries would be smaller, and each has a fixed cost on
	// every node: on two cores, 2 gives a lower task rate and a higher latency than 1.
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

// placementSpace is by how many bytes a Submit may grow when Config.Compose adds a node to
// it. A placement that needs more is dropped.
const placementSpace = 128

func (p *proposal) cost() int64 { return int64(max(p.size, minCost)) }

type answer struct {
	outcome state.Outcome
	err     error
}

// proposer queues proposals, combines them into log entries, and answers each proposal when
// its entry has been applied.
type proposer struct {
	store    *state.Store
	complete func([]state.Command) func([]state.Outcome) // Config.Compose
	metrics  *metrics.Metrics
	stopped  <-chan struct{} // closes when no more proposals will be answered

	space    *semaphore.Weighted // the bytes that more proposals may use
	queue    chan *proposal      // never full, because space limits the number of proposals
	leftover *proposal           // did not fit into the last entry; used only by run
}

func newProposer(store *state.Store, compose func([]state.Command) func([]state.Outcome), m *metrics.Metrics, stopped <-chan struct{}) *proposer {
	return &proposer{store: store, complete: compose, metrics: m, stopped: stopped,
		space: semaphore.NewWeighted(maxWaiting), queue: make(chan *proposal, maxWaiting/minCost)}
}

// enqueue adds a command to the queue. After an error nothing was written.
func (q *proposer) enqueue(ctx context.Context, cmd state.Command) (*proposal, error) {
	start := time.Now()
	p := &proposal{plain: cmd, command: state.ToWire(cmd, start), start: start, done: make(chan answer, 1)}
	size := proto.Size(p.command)
	p.size = protowire.SizeTag(1) + protowire.SizeBytes(size)
	if p.size > maxEntry {
		return nil, fmt.Errorf("%w: it has %d bytes, at most %d are allowed", ErrTooBig, size, maxEntry)
	}
	if _, grows := cmd.(state.Submit); grows {
		p.size += placementSpace
	}
	if err := q.space.Acquire(ctx, p.cost()); err != nil {
		return nil, fmt.Errorf("%w: too many proposals are waiting: %w", ErrNotLeader, err)
	}
	q.queue <- p
	return p, nil
}

// await waits for the result of a proposal.
func (q *proposer) await(ctx context.Context, p *proposal) (state.Outcome, error) {
	select {
	case a := <-p.done:
		a.outcome.Committed = time.Since(p.start)
		return a.outcome, a.err
	case <-ctx.Done():
		return state.Outcome{}, fmt.Errorf("%w: %w", ErrUnknown, ctx.Err())
	case <-q.stopped:
	}
	select {
	case a := <-p.done:
		return a.outcome, a.err
	default:
		return state.Outcome{}, fmt.Errorf("%w: this node has stopped", ErrUnknown)
	}
}

// run makes log entries of the queued proposals. Each entry contains everything
// that was queued while the previous one was being committed. spawn starts the goroutines
// that wait for Raft.
func (q *proposer) run(ctx context.Context, r *raft.Raft, spawn func(func())) {
	slots := make(chan struct{}, inFlight)
	defer q.refuseWaiting()
	for {
		first := q.next(ctx)
		if first == nil {
			return
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			q.answer([]*proposal{first}, nil, ErrNotLeader)
			return
		}
		// Let goroutines that are about to propose run first, so that they share this
		// entry.
		runtime.Gosched()
		batch := q.gather(first)
		applied := q.compose(batch)
		sent := time.Now()
		future, err := q.send(r, batch)
		if err != nil {
			applied(nil)
			q.answer(batch, nil, err)
			<-slots
			continue
		}
		spawn(func() {
			outcomes, err := awaitEntry(future)
			q.metrics.MeasureSince([]string{"replica", "commit"}, sent)
			applied(outcomes)
			q.answer(batch, outcomes, err)
			<-slots
		})
	}
}

// next waits for a proposal. It returns nil when ctx ends.
func (q *proposer) next(ctx context.Context) *proposal {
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
func (q *proposer) gather(first *proposal) []*proposal {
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
func (q *proposer) compose(batch []*proposal) (done func([]state.Outcome)) {
	if q.complete == nil {
		return func([]state.Outcome) {}
	}
	commands := make([]state.Command, len(batch))
	for i, p := range batch {
		commands[i] = p.plain
	}
	done = q.complete(commands)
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

// send stamps a batch with the time and the log version, and proposes it to Raft.
func (q *proposer) send(r *raft.Raft, batch []*proposal) (raft.ApplyFuture, error) {
	now, logVersion := wire.FromTime(time.Now()), q.store.Snapshot().LogVersion()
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
	q.metrics.AddSample([]string{"replica", "batch", "commands"}, float32(len(batch)))
	q.metrics.AddSample([]string{"replica", "batch", "bytes"}, float32(len(data)))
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
func (q *proposer) answer(batch []*proposal, outcomes []state.Outcome, err error) {
	if err == nil && len(outcomes) != len(batch) {
		err = fmt.Errorf("%w: %d commands have %d outcomes", ErrUnknown, len(batch), len(outcomes))
	}
	for i, p := range batch {
		a := answer{err: err}
		if err == nil {
			a.outcome = outcomes[i]
		}
		p.done <- a
		q.space.Release(p.cost())
	}
}

// refuseWaiting answers the proposals that are still queued when the node stops.
func (q *proposer) refuseWaiting() {
	if p := q.leftover; p != nil {
		q.leftover = nil
		q.answer([]*proposal{p}, nil, ErrNotLeader)
	}
	for {
		select {
		case p := <-q.queue:
			q.answer([]*proposal{p}, nil, ErrNotLeader)
		default:
			return
		}
	}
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
	return n.proposer.await(ctx, p)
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
			results[i].Outcome, results[i].Err = n.proposer.await(ctx, p)
		}
	}
	return results
}

func (n *Node) enqueue(ctx context.Context, cmd state.Command) (*proposal, error) {
	if _, leading, _ := n.Leadership(); !leading {
		return nil, ErrNotLeader
	}
	return n.proposer.enqueue(ctx, cmd)
}
