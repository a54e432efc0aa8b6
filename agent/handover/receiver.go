package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"ecs/agent/spool"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

const (
	// maxTransfers is how many outputs are received from leaving agents at the same time,
	// and maxWaitingTransfers how many more may wait.
	maxTransfers        = 2
	maxWaitingTransfers = 32
	// A transfer is cancelled after transferTimeout, plus one second for every
	// transferRate bytes, before the leader asks another agent.
	transferTimeout = 10 * time.Second
	transferRate    = 1 << 20
)

// Receiver receives the output of agents that leave, as the leader requests. Its methods
// are safe for concurrent use.
type Receiver struct {
	spool    *spool.Spool
	dial     func(addr string) (*grpc.ClientConn, error) // nil: this agent receives no output
	log      *slog.Logger
	requests chan *ecsv1.Take
	ready    chan struct{} // one slot: there are results to send

	mu struct {
		sync.Mutex
		active  map[task.AttemptID]*transfer
		answers []*ecsv1.Taken
		cancel  context.CancelFunc // ends Run
		leaving bool
	}
}

// transfer is a request that is not answered yet.
type transfer struct {
	cancelled bool               // if set, its data has to be removed
	cancel    context.CancelFunc // cancels the work; nil while it waits
}

var errCalledOff = errors.New("the leader has cancelled the transfer")

// NewReceiver returns a Receiver that stores output in s. With a nil dial it refuses all output.
func NewReceiver(s *spool.Spool, dial func(addr string) (*grpc.ClientConn, error), log *slog.Logger) *Receiver {
	t := &Receiver{spool: s, dial: dial, log: log, requests: make(chan *ecsv1.Take, maxWaitingTransfers), ready: make(chan struct{}, 1)}
	t.mu.active = map[task.AttemptID]*transfer{}
	return t
}

// Run receives output until ctx ends or the node leaves.
func (t *Receiver) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t.mu.Lock()
	t.mu.cancel = cancel
	if t.mu.leaving {
		cancel()
	}
	t.mu.Unlock()
	var workers sync.WaitGroup
	for range maxTransfers {
		workers.Go(func() { t.work(ctx) })
	}
	workers.Wait()
	for {
		select {
		case m := <-t.requests:
			t.mu.Lock()
			delete(t.mu.active, wire.ToAttemptID(m.GetToken()))
			t.answerLocked(m, &ecsv1.Taken{Problem: "this agent is leaving too", Busy: true})
			t.mu.Unlock()
		default:
			return
		}
	}
}

// Leave prevents further transfers, because this node's own output will be moved.
func (t *Receiver) Leave() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.leaving = true
	if t.mu.cancel != nil {
		t.mu.cancel()
	}
}

// Start begins a transfer. If there is one for the attempt already, it is answered once,
// to the leader that asked last.
func (t *Receiver) Start(m *ecsv1.Take) {
	id := wire.ToAttemptID(m.GetToken())
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.mu.active[id] != nil:
		return
	case t.dial == nil:
		t.answerLocked(m, &ecsv1.Taken{Problem: "this agent does not accept output"})
		return
	case t.mu.leaving:
		t.answerLocked(m, &ecsv1.Taken{Problem: "this agent is leaving too", Busy: true})
		return
	}
	select {
	case t.requests <- m:
		t.mu.active[id] = &transfer{}
	default:
		t.answerLocked(m, &ecsv1.Taken{Problem: "too many other transfers are waiting", Busy: true})
	}
}

// Cancel cancels a transfer, or removes the output that was received, because another
// agent has it according to the replicated state.
func (t *Receiver) Cancel(id task.AttemptID) {
	t.mu.Lock()
	u := t.mu.active[id]
	if u != nil {
		u.cancelled = true
		if u.cancel != nil {
			u.cancel()
		}
	}
	t.mu.Unlock()
	if u == nil {
		t.log.Info("removed output that another agent has", "task", id.Task, "attempt", id.Attempt)
		t.spool.Release(id)
	}
}

func (t *Receiver) answerLocked(m *ecsv1.Take, a *ecsv1.Taken) {
	a.Token, a.Proof = m.GetToken(), wire.TakeProof(m)
	t.mu.answers = append(t.mu.answers, a)
	wait.Notify(t.ready)
}

// ResultsReady receives a signal when SendResults has something to send.
func (t *Receiver) ResultsReady() <-chan struct{} { return t.ready }

// SendResults sends the results of transfers, the oldest first, until there are none or
// sending fails; the next session continues then. If a session breaks, results that were
// sent on it can be lost, and the leader asks again.
func (t *Receiver) SendResults(send func(*ecsv1.Taken) error) error {
	for {
		t.mu.Lock()
		if len(t.mu.answers) == 0 {
			t.mu.Unlock()
			return nil
		}
		a := t.mu.answers[0]
		t.mu.Unlock()
		if err := send(a); err != nil {
			wait.Notify(t.ready)
			return err
		}
		t.mu.Lock()
		t.mu.answers = t.mu.answers[1:] // only one session sends at a time
		t.mu.Unlock()
	}
}

// work handles one transfer after the other, and keeps the connection while there are
// more.
func (t *Receiver) work(ctx context.Context) {
	var from source
	defer from.close()
	for {
		var m *ecsv1.Take
		select {
		case m = <-t.requests:
		default:
			from.close()
			select {
			case m = <-t.requests:
			case <-ctx.Done():
				return
			}
		}
		t.runTransfer(ctx, &from, m)
	}
}

// runTransfer receives one output and stores the result.
func (t *Receiver) runTransfer(ctx context.Context, from *source, m *ecsv1.Take) {
	id := wire.ToAttemptID(m.GetToken())
	size := m.GetStdout().GetKept() + m.GetStderr().GetKept() + m.GetOutputs().GetKept()
	ctx, cancel := context.WithTimeout(ctx, transferTimeout+time.Duration(size/transferRate)*time.Second)
	defer cancel()
	t.mu.Lock()
	u := t.mu.active[id]
	u.cancel = cancel
	off := u.cancelled
	t.mu.Unlock()
	err := errCalledOff
	if !off {
		err = t.receive(ctx, from, m)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if u.cancelled {
		t.mu.Unlock()
		t.spool.Release(id) // a request that arrives meanwhile gets this one's answer
		t.mu.Lock()
		err = errCalledOff
	}
	delete(t.mu.active, id)
	t.answerLocked(m, resultFor(err))
	log := t.log.With("task", id.Task, "attempt", id.Attempt, "from", m.GetAddr())
	if err == nil {
		log.Info("received the output of another agent", "bytes", size)
	} else {
		log.Warn("could not receive the output of another agent", "err", err)
	}
}

// resultFor converts an error to the result of a transfer.
func resultFor(err error) *ecsv1.Taken {
	if err == nil {
		return &ecsv1.Taken{}
	}
	code := grpcstatus.Code(err) // damaged output counts as gone, because no other agent could fetch it either
	return &ecsv1.Taken{Problem: err.Error(), Full: errors.Is(err, spool.ErrFull), Gone: code == codes.NotFound || code == codes.DataLoss,
		Busy: errors.Is(err, spool.ErrBusy) || errors.Is(err, errCalledOff)}
}

func (t *Receiver) receive(ctx context.Context, from *source, m *ecsv1.Take) error {
	taking, err := t.spool.Receive(wire.ToAttemptID(m.GetToken()), m.GetOwner(), wire.ToTime(m.GetFinishedAt()),
		toHeld(m.GetStdout()), toHeld(m.GetStderr()), toHeld(m.GetOutputs()))
	if err != nil || taking == nil {
		return err
	}
	taking.KeepFor(cmp.Or(time.Duration(m.GetRetention()), task.MaxRetention))
	client, err := from.client(t.dial, m.GetAddr())
	if err != nil {
		taking.Drop()
		return err
	}
	for _, part := range []struct {
		name string
		held *ecsv1.Held
	}{{spool.Stdout, m.GetStdout()}, {spool.Stderr, m.GetStderr()}, {spool.Outputs, m.GetOutputs()}} {
		if part.held.GetKept() == 0 {
			continue
		}
		if err := fetch(ctx, client, m.GetToken(), part.name, taking); err != nil {
			taking.Drop()
			return fmt.Errorf("fetch %s: %w", part.name, err)
		}
	}
	if err := taking.Keep(); err != nil {
		taking.Drop()
		return err
	}
	return nil
}

// fetch reads a whole stream.
func fetch(ctx context.Context, client rpc.OutputClient, id *ecsv1.Token, stream string, into *spool.Transfer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the call on the other side after an error
	chunks, err := client.Read(ctx, &ecsv1.OutputRequest{Token: id, Stream: stream})
	if err != nil {
		return err
	}
	for next := int64(0); ; {
		c, err := chunks.Recv()
		if errors.Is(err, io.EOF) {
			return nil // Keep checks whether it is complete
		}
		if err != nil {
			return err
		}
		if c.GetOffset() != next {
			return fmt.Errorf("received data at offset %d instead of %d", c.GetOffset(), next)
		}
		if err := into.Write(stream, c.GetData()); err != nil {
			return err
		}
		next += int64(len(c.GetData()))
	}
}

func toHeld(m *ecsv1.Held) spool.Held {
	h := spool.Held{Bytes: m.GetBytes(), Kept: m.GetKept()}
	copy(h.SHA256[:], m.GetSha256())
	return h
}

// source is the connection to an agent that leaves.
type source struct {
	addr string
	conn *grpc.ClientConn
}

func (g *source) client(dial func(string) (*grpc.ClientConn, error), addr string) (rpc.OutputClient, error) {
	if g.conn == nil || g.addr != addr {
		g.close()
		conn, err := dial(addr)
		if err != nil {
			return nil, fmt.Errorf("dial %s: %w", addr, err)
		}
		g.addr, g.conn = addr, conn
	}
	return rpc.NewOutputClient(g.conn), nil
}

func (g *source) close() {
	if g.conn != nil {
		_ = g.conn.Close() // fails only if it was closed before
		g.conn = nil
	}
}
